"""`kvctl watch`: stream key changes from the event logs of all nodes.

A watch starts in this order, which leaves no gap (see `kvctl_node.runtime.watched_prefixes`):

1. It registers its prefix, and the nodes confirm it. Every write that they acknowledge from then on
   has an event. A node that confirms late, or never, reports any write that it skips, and the
   watch then fails.
2. It opens the event logs at their ends.
3. With `--initial`, it scans the prefix, and so finds the writes that were acknowledged earlier.
   Like a backup, the scan assumes that they used at least the cluster's default write quorum.

A value is read after its event, and after the values of all earlier lines or together with them.
If reads see every acknowledged write, `now` in a key's last line is therefore its final state. The
line's `op` is not, because a concurrent put survives a delete.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from typing import Annotated, NamedTuple

from kvctl.cli.context import Invocation
from kvctl.cli.options import Prefix
from kvctl.cli.parameters import Between, Seconds
from kvctl.cli.registration import command, prechecks, validates
from kvctl.cli.watch.cursor import RESTART_HINT
from kvctl.cli.watch.discrepancies import OutdatedLines
from kvctl.cli.watch.feed import ChangeFeed, parse_position
from kvctl.cli.watch.lines import Change, show_change, show_initial
from kvctl.cli.watch.registration import notify_nodes, registered
from kvctl.cli.watch.values import Outcome, read_values
from kvctl.client import Client
from kvctl.client.scans import pages_of
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.errors import HomeError, MissedChangesError, WaitTimeoutError
from kvctl.terminal.output import Output
from kvctl.terminal.streams import sleep_while_stdout_open
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.events import KeyWritten, WritesSkipped

POLL_INTERVAL_S = 0.1
CONFIRM_TIMEOUT_S = 2.0
START_DELAY_MAX_S = 0.5
"""How long an unresponsive node may delay the start, unless a scan will cover that time."""


class _KeyFilter(NamedTuple):
    """The keys that a watch follows."""

    prefix: str
    is_exact: bool

    def matches(self, key: str) -> bool:
        return key == self.prefix if self.is_exact else key.startswith(self.prefix)


@command("watch", needs=BuiltinOnly("key histories"))
def watch(
    run: Invocation,
    prefix: Prefix = b"",
    *,
    exact: Annotated[bool, "Follow only the key that equals PREFIX."] = False,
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

    Repair, expiry and writes with an unknown outcome can change a key without a line. The watch
    exits with code 1 if it may have missed any other write. That happens if it falls so far behind
    that its events are gone, or if a busy node did not know of it: because --after spans a time
    without a watch, or because the node was unresponsive when the watch started. It also fails if
    the cluster's data is reset, or if `wipe` or --lost discards the last copy of a key.

    --initial leaves no gap before the changes, but may print a key twice. It fails if the scan is
    incomplete. Without it, the command waits for a stopped cluster to start. With --for, all
    changes from before the deadline are printed, even if that takes longer.

    Examples:
      kvctl watch                            print changes until Ctrl-C
      kvctl watch user: --initial -o jsonl   print the keys, then their changes
      kvctl watch job:1 --exact --limit 1 --for 1m   wait for one change
    """
    if limit and for_ is None:
        _warn_about_timeout(run)
    start = None if after is None else parse_position(after)
    directory, config = run.builtin().open()
    if not exact:
        run.reject_pattern("watch", prefix)
    keys = _KeyFilter(prefix.decode("utf-8", "replace"), exact)
    with ExitStack() as stack:
        try:
            stack.enter_context(registered(directory, keys.prefix))
        except HomeError as error:
            run.out.warn(f"the watch will fail under heavy load: {error.message}")
        timeout_s = CONFIRM_TIMEOUT_S if initial else START_DELAY_MAX_S
        confirmed = notify_nodes(directory, keys.prefix, timeout_s)
        feed = stack.enter_context(closing(ChangeFeed(directory, start, for_, run.out.warn)))
        if config.limits.writes_told_per_s:
            _warn_if_running(run, [name for name in config.names if name not in confirmed])
        client = stack.enter_context(run.connect_builtin())
        if initial:
            _print_initial(run.out, client, keys, keys_only=keys_only)
        elif confirmed:
            run.out.note_if_table("watching for changes; press Ctrl-C to stop")
        else:
            run.note_if_stopped()
        count = _follow(run.out, None if keys_only else client, feed, keys, limit)
    run.out.end_items()
    if for_ is not None and limit is not None and count < limit:
        raise WaitTimeoutError(
            f"timed out after {for_:g}s with {count} of {pluralize(limit, 'change')}",
            hint="increase --for to wait longer",
        )


@validates(watch)
def _validate(prefix: bytes, exact: bool, initial: bool, after: str | None) -> None:
    if initial and after is not None:
        raise InvalidRequestError(
            "--initial and --after cannot be used together",
            hint="use --after to resume a watch, or --initial to start over",
        )
    if exact and not prefix:
        raise InvalidRequestError(
            "--exact requires a key", hint=Advice("use {}", ("watch", "KEY", "--exact"))
        )


@prechecks(watch)
def _precheck_position(after: str | None) -> None:
    if after is not None:
        parse_position(after)


def _warn_about_timeout(run: Invocation) -> None:
    if timeouts := run.raw_values("timeout"):
        run.out.warn(
            "--timeout applies only to each read, so the watch may wait indefinitely",
            f"use `--for {timeouts[-1]}` to limit the wait",
        )


def _warn_if_running(run: Invocation, unconfirmed: Sequence[str]) -> None:
    """Warn about nodes that may still sample. A stopped node finds the watch when it starts."""
    running = run.builtin().running_nodes() if unconfirmed else ()
    if names := [name for name in unconfirmed if name in running]:
        run.out.warn(
            f"{', '.join(names)} did not confirm the watch, so the watch can fail under load",
            Advice("run {} to check for unresponsive nodes", ("status",)),
        )


def _print_initial(out: Output, client: Client, keys: _KeyFilter, *, keys_only: bool) -> None:
    # Even a single key is scanned, because a get can miss a write that only fallback nodes hold.
    for page in pages_of(client.scan(keys.prefix, keys_only=keys_only, complete=True)):
        with out.batched():
            for result in page:
                if keys.matches(result.text):
                    show_initial(out, result, keys_only=keys_only)


def _follow(
    out: Output, client: Client | None, feed: ChangeFeed, keys: _KeyFilter, limit: int | None
) -> int:
    """Print changes until the feed ends or `limit` is reached, and return their number."""
    count = 0
    with closing(OutdatedLines(out)) as outdated:
        while True:
            changes: list[Change] = []
            try:
                for change in _poll_changes(feed, keys):
                    changes.append(change)
                    count += 1
                    if count == limit:
                        break
            except MissedChangesError:
                _print_changes(out, client, changes, outdated)
                raise
            _print_changes(out, client, changes, outdated)
            if count == limit or (feed.is_idle and feed.is_ending):
                return count
            if feed.is_idle:
                outdated.on_caught_up()
            sleep_while_stdout_open(POLL_INTERVAL_S if feed.is_idle else 0)


def _poll_changes(feed: ChangeFeed, keys: _KeyFilter) -> Iterator[Change]:
    for event in feed.poll():
        if isinstance(event, WritesSkipped):
            _reject_skipped_writes(event, keys.prefix)
        elif isinstance(event, KeyWritten) and keys.matches(event.key):
            yield Change(event, feed.position)


def _reject_skipped_writes(event: WritesSkipped, prefix: str) -> None:
    """Raise `MissedChangesError` unless a `writes_skipped` event excludes the prefix."""
    if not prefix.startswith(tuple(event.watched)):
        scope = ", which may include keys with this prefix" if prefix else ""
        raise MissedChangesError(
            f"missed writes that {event.node} left out of its event log while it knew of no "
            f"watch{scope}",
            hint=RESTART_HINT,
        )


def _print_changes(
    out: Output, client: Client | None, changes: Sequence[Change], outdated: OutdatedLines
) -> None:
    """Print the changes in order, with their values unless `client` is None."""
    keys = [change.key for change in changes]
    groups: Iterable[Sequence[Outcome | None]]
    groups = [[None] * len(keys)] if client is None else read_values(client, keys)
    unprinted = iter(changes)
    for outcomes in groups:
        with out.batched():
            for outcome in outcomes:
                change = next(unprinted)
                show_change(out, change, outcome)
                outdated.record(change, outcome)
