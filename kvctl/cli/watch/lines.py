"""The lines and warnings that `kvctl watch` prints."""

import time
from collections.abc import Sequence
from typing import NamedTuple

from kvctl.cli.render.siblings import format_content
from kvctl.cli.watch.values import Outcome, lacks_write
from kvctl.client.results import GetResult, Version
from kvctl.terminal.output import Output, escape_line
from kvctl_node.errors import StoreError
from kvctl_node.protocol.events import KeyWritten


class Change(NamedTuple):
    """A `key_written` event, its position in the feed, and the writes missed just before it."""

    event: KeyWritten
    position: str

    @property
    def key(self) -> str:
        return self.event.key


def show_initial(out: Output, result: GetResult, *, keys_only: bool) -> None:
    """Print an existing key as a put. It has no position, because a scan cannot be resumed."""
    siblings = result.siblings
    if not out.is_json:
        _print_text(out, "put", result.text, "" if keys_only else _format_values(out, siblings))
        return
    out.json_line(
        {
            "at": int(time.time() * 1000),
            "node": "",
            "key": result.text,
            "op": "put",
            "dot": siblings[0].dot,
            **({"revision": result.revision} if result.revision else {}),
            "sure": True,
            "now": None if keys_only else [sibling.to_json() for sibling in siblings],
            "position": "",
            "initial": True,
        }
    )


def show_change(out: Output, change: Change, outcome: Outcome | None) -> None:
    """Print a change with the outcome of reading its key, which is None with `--keys-only`."""
    key = change.key
    current = outcome if isinstance(outcome, GetResult) else None
    is_stale = current is not None and lacks_write(current, change.event)
    if isinstance(outcome, StoreError):
        out.warn(f"{key} changed, but its value could not be read: {outcome.message}")
    elif current is not None and is_stale:
        cause = "may be stale" if current.found else "is stale, or the key has since been deleted"
        out.warn(f"{key} changed, but a read does not include that write; the read {cause}")
    elif current is not None and change.event.op == "del" and _has_tombstone(current):
        out.warn(f"{key} still exists, because a write was concurrent with its deletion")
    if out.is_json:
        _print_json(out, change, current)
    elif change.event.op == "del":
        _print_text(out, "del", key)  # Any current value has a line of its own.
    elif outcome is None:
        _print_text(out, "put", key)
    elif current is None or (is_stale and not current.found):
        _print_text(out, "unknown", key)
    elif out.is_terminal and not is_stale and _is_overwritten(change.event, current):
        _print_text(out, "put", key, "(already overwritten)")
    else:
        _print_text(out, "put", key, _format_values(out, current.siblings))


def expects_later_line(change: Change, outcome: Outcome | None) -> bool:
    """Return True if the read contradicts the change's `op`, and `show_change` gives no warning."""
    if not isinstance(outcome, GetResult) or outcome.found == (change.event.op == "put"):
        return False
    return not (lacks_write(outcome, change.event) or _has_tombstone(outcome))


def _print_json(out: Output, change: Change, current: GetResult | None) -> None:
    event = change.event
    out.json_line(
        {
            "at": event.at_ms,
            "node": event.node,
            "key": change.key,
            "op": event.op,
            "dot": event.dot,
            **({"revision": event.dot[1]} if event.how == "paxos" else {}),
            "sure": event.sure,
            "now": None if current is None else [item.to_json() for item in current.siblings],
            "position": change.position,
        }
    )


def _print_text(out: Output, op: str, key: str, values: str = "") -> None:
    out.line(f"{op}\t{escape_line(key.encode())}\t{values}")


def _format_values(out: Output, siblings: Sequence[Version]) -> str:
    return "\t".join(
        format_content(out, sibling, terminal=False) for sibling in siblings if not sibling.deleted
    )


def _has_tombstone(current: GetResult) -> bool:
    return any(sibling.deleted for sibling in current.siblings)


def _is_overwritten(event: KeyWritten, current: GetResult) -> bool:
    # An update is combined with later ones, and a counter or a set has no single dot.
    return event.how != "update" and all(
        sibling.type == "value" and sibling.dot != event.dot for sibling in current.siblings
    )
