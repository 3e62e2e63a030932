"""`kvctl watch`: stream key changes from the event logs of all nodes.

A watch starts in this order, which leaves no gap (see `kvctl_node.runtime.watched_prefixes`):

1. It registers its prefix, and the nodes confirm it. Every write that they acknowledge from then on
   has an event. A node that confirms late, or never, counts the writes that it skips.
2. It opens the event logs at their ends.
3. With `--initial`, it scans the prefix, and so finds the writes that were acknowledged earlier.
   Like a backup, the scan assumes that they used at least the cluster's default write quorum.

A value is read after its event, and after the values of all earlier lines or together with them.
If reads see every acknowledged write, `now` in a key's last line is therefore its final state. The
line's `op` is not, because a concurrent put survives a delete.
"""

from __future__ import annotations

import math
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.options import Prefix
from kvctl.cli.parameters import Between, Seconds
from kvctl.cli.registration import command
from kvctl.cli.watch.feed import ChangeFeed, parse_position
from kvctl.cli.watch.lines import Change, show_change, show_initial
from kvctl.cli.watch.registration import notify_nodes, registered
from kvctl.cli.watch.values import Outcome, read_values
from kvctl.client import Client
from kvctl.client.scans import pages_of
from kvctl.engine.capabilities import Capability
from kvctl.errors import HomeError, MissedChangesError, WaitTimeoutError
from kvctl.terminal.output import Output
from kvctl.terminal.streams import sleep_while_stdout_open
from kvctl.text.plural import pluralize
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.events import NodeEvent

POLL_INTERVAL_S = 0.1
CONFIRM_TIMEOUT_S = 2.0
START_DELAY_MAX_S = 0.5
"""How long an unresponsive node may delay the start, unless a scan will cover that time."""
WARNING_INTERVAL_S = 1.0
"""Minimum time between warnings about missed writes."""
_MISSED_HINT = (
    "nodes sample writes until they learn of a watch, and always before release 0.16.0; "
    "start a new watch with --initial to read all keys again"
)


@command("watch", needs=Capability.KEY_HISTORY)
def watch(
    run: Invocation,
    prefix: Prefix = b"",
    *,
    initial: Annotated[
        bool, "Print the existing keys first, as puts that do not count toward --limit."
    ] = False,
    after: Annotated[
        str | None,
        "POSITION",
        "Position to resume after, taken from the `position` field of an earlier "
        "`kvctl watch -o jsonl`.",
    ] = None,
    limit: Annotated[int | None, "Exit after this many changes.", Between(1)] = None,
    for_: Annotated[
        Seconds | None, "Time after which to exit, with code 124 if --limit was not reached."
    ] = None,
    keys_only: Annotated[bool, "Print changed keys without reading their values."] = False,
) -> None:
    """Stream changes to keys as they happen.

    Every write that is acknowledged while the watch runs is reported. The value is read a moment
    later, so two writes in quick succession may both show the newer value. On a terminal, a value
    that has already been overwritten is marked as such. A failed or stale read causes a warning.
    If it yields no value, the text line starts with `unknown` instead of `put`. An update of a
    counter or a set is reported as a put, with the current total or elements.

    Repair, expiry and writes with an unknown outcome can change a key without a line. Writes can
    also be missed if a node is unresponsive when the watch starts or runs an older release, or if
    --after spans a time without a watch. Their number appears in a warning and in the `missed`
    field of the next JSON line. A watch fails if it falls so far behind that its events are gone.

    --initial leaves no gap before the changes, but may print a key twice. It fails if the scan is
    incomplete. Without it, the command waits for a stopped cluster to start. With --for, all
    changes from before the deadline are printed, even if that takes longer.

    Examples:
      kvctl watch                            print changes until Ctrl-C
      kvctl watch user: --initial -o jsonl   print the keys, then their changes
      kvctl watch job:1 --limit 1 --for 1m   wait up to a minute for a change
    """
    if initial and after is not None:
        raise InvalidRequestError(
            "--initial and --after cannot be used together",
            hint="use --after to resume a watch, or --initial to start over",
        )
    start = None if after is None else parse_position(after)
    directory, config = run.builtin().open()
    run.warn_if_pattern("watch", prefix)
    if run.options.timeout is not None and for_ is None:
        run.out.note("--timeout limits each read of a value; use --for DURATION to end the watch")
    text = prefix.decode("utf-8", "replace")
    with ExitStack() as stack:
        try:
            stack.enter_context(registered(directory, text))
        except HomeError as error:
            run.out.warn(f"writes may be missed under heavy load: {error.message}")
        timeout_s = CONFIRM_TIMEOUT_S if initial else START_DELAY_MAX_S
        confirmed = notify_nodes(directory, text, timeout_s)
        feed = stack.enter_context(closing(ChangeFeed(directory, start, for_, run.out.warn)))
        gaps = stack.enter_context(closing(_MissedWrites(run.out, text)))
        if config.limits.writes_told_per_s:
            _warn_if_running(run, [name for name in config.names if name not in confirmed])
        client = stack.enter_context(run.connect_builtin())
        if initial:
            _print_initial(run.out, client, text, keys_only=keys_only)
        elif confirmed:
            run.out.note_if_table("watching for changes; press Ctrl-C to stop")
        else:
            run.note_if_stopped()
        count = _follow(run.out, None if keys_only else client, feed, gaps, limit)
    run.out.end_items()
    if for_ is not None and limit is not None and count < limit:
        raise WaitTimeoutError(
            f"timed out after {for_:g}s with {count} of {pluralize(limit, 'change')}",
            hint="increase --for to wait longer",
        )


def _warn_if_running(run: Invocation, unconfirmed: Sequence[str]) -> None:
    """Warn about nodes that may still sample. A stopped node finds the watch when it starts."""
    running = run.builtin().running_nodes() if unconfirmed else ()
    if names := [name for name in unconfirmed if name in running]:
        run.out.warn(
            f"{', '.join(names)} did not confirm the watch, so writes may be missed",
            "run `kvctl status` to check for nodes that are unresponsive or run an older release",
        )


def _print_initial(out: Output, client: Client, prefix: str, *, keys_only: bool) -> None:
    for page in pages_of(client.scan(prefix, keys_only=keys_only, complete=True)):
        with out.batched():
            for result in page:
                show_initial(out, result, keys_only=keys_only)


def _follow(
    out: Output, client: Client | None, feed: ChangeFeed, gaps: _MissedWrites, limit: int | None
) -> int:
    """Print changes until the feed ends or `limit` is reached, and return their number."""
    count = 0
    while True:
        changes: list[Change] = []
        try:
            for change in _poll_changes(feed, gaps):
                changes.append(change)
                count += 1
                if count == limit:
                    break
        except MissedChangesError:
            _print_changes(out, client, changes)
            raise
        _print_changes(out, client, changes)
        gaps.warn_if_due()
        if count == limit or (feed.is_idle and feed.is_ending):
            return count
        sleep_while_stdout_open(POLL_INTERVAL_S if feed.is_idle else 0)


def _poll_changes(feed: ChangeFeed, gaps: _MissedWrites) -> Iterator[Change]:
    for event in feed.poll():
        if event.kind == "writes_skipped":
            gaps.add(event)
        elif event.kind == "key_written" and str(event.fields.get("key")).startswith(gaps.prefix):
            yield Change(event, feed.position, gaps.take())


def _print_changes(out: Output, client: Client | None, changes: Sequence[Change]) -> None:
    """Print the changes in order, with their values unless `client` is None."""
    keys = [change.key for change in changes]
    groups: Iterable[Sequence[Outcome | None]]
    groups = [[None] * len(keys)] if client is None else read_values(client, keys)
    unprinted = iter(changes)
    for outcomes in groups:
        with out.batched():
            for outcome in outcomes:
                show_change(out, next(unprinted), outcome)


class _MissedWrites:
    """A counter of skipped writes, reported on stderr and in the next output record."""

    def __init__(self, out: Output, prefix: str) -> None:
        self.prefix = prefix
        self._out = out
        self._scope = " (counting all keys, not only the prefix)" if prefix else ""
        self._since_record = self._since_warning = 0
        self._next_warning_s = -math.inf
        self._hint = _MISSED_HINT

    def add(self, event: NodeEvent) -> None:
        """Count a `writes_skipped` event, unless it excludes the prefix."""
        count = event.fields.get("count")
        is_excluded = self.prefix.startswith(tuple(event.fields.get("watched", ())))
        if isinstance(count, int) and not is_excluded:
            self._since_record += count
            self._since_warning += count

    def take(self) -> int:
        """Return the number of writes missed since the previous call."""
        missed, self._since_record = self._since_record, 0
        return missed

    def warn_if_due(self) -> None:
        """Warn about missed writes, unless the previous warning was too recent."""
        if time.monotonic() >= self._next_warning_s:
            self.close()

    def close(self) -> None:
        """Warn about any missed writes that have not been reported yet."""
        if self._since_warning:
            missed = pluralize(self._since_warning, "write")
            self._out.warn(f"missed {missed} under heavy load{self._scope}", self._hint)
            self._since_warning, self._hint = 0, ""
            self._next_warning_s = time.monotonic() + WARNING_INTERVAL_S
