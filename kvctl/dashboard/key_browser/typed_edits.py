"""Editing a counter or a set as text: a total, or one element per line.

An edit is sent as the difference from the version that was displayed. The key therefore keeps its
type and its expiry, and concurrent updates are not overwritten.
"""

from kvctl.client import GetResult, KeyValueClient, PutResult
from kvctl_node.advice import Advice
from kvctl_node.causality.crdt import parse_integer
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError

HELP = {
    "counter": "Counter: saving adds the difference from the total that was shown.",
    "set": "Set: one element per line. Only the changes are saved.",
}


def editable_content(result: GetResult) -> bytes:
    """Return the text of a counter or a set. Raise `InvalidRequestError` if it has no such form."""
    if result.type == "counter":
        return b"%d" % result.total
    if any(not element or b"\n" in element for element in result.elements):
        raise InvalidRequestError(
            "cannot edit a set with an empty or multi-line element",
            hint=Advice(
                "run {} or {} in a shell",
                ("set", "add", "KEY", "ELEMENT"),
                ("set", "rm", "KEY", "ELEMENT"),
            ),
        )
    return b"\n".join(result.elements)


def parse_total(text: bytes) -> int:
    """Return an edited total. Raise `InvalidRequestError` if it is not an integer."""
    if (total := parse_integer(text.strip())) is None:
        raise InvalidRequestError("a counter's total must be an integer")
    return total


def apply_edit(client: KeyValueClient, seen: GetResult, text: bytes) -> PutResult | None:
    """Send the updates that turn `seen` into `text`. Return the last result, or None if none."""
    if seen.type == "counter":
        by = parse_total(text) - seen.total
        return client.increment(seen.key, by) if by else None
    before, after = set(seen.elements), set(text.split(b"\n")) - {b""}
    # Add first: a set that became empty in between would be deleted, and lose its expiry.
    added = client.set_add(seen.key, *sorted(after - before)) if after - before else None
    try:
        return client.set_remove(seen.key, *sorted(before - after)) if before - after else added
    except StoreError as error:
        if added is None:
            raise
        raise IndeterminateError(
            f"added the new elements, but removing the others failed: {error.message}",
            hint="press r to reload",
        ) from error
