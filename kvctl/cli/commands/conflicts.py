"""`kvctl conflicts`: list the keys that have siblings."""

import sys
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import cached_property
from typing import Any

from kvctl.analysis.cluster_view.observation import KeyConflict
from kvctl.analysis.keys.history_text import describe_conflict
from kvctl.analysis.keys.key_conflict import to_key_conflict
from kvctl.analysis.keys.key_history import parse_write
from kvctl.analysis.keys.logged_writes import LoggedWrites
from kvctl.analysis.keys.version_clocks import clock_documents
from kvctl.analysis.keys.write_clock import format_clock
from kvctl.cli.context import Invocation
from kvctl.cli.options import DcOptions, Explain, Limit, Prefix, Via
from kvctl.cli.registration import command
from kvctl.cli.render.partial_scans import Partial, reporting_gaps
from kvctl.cli.render.sibling_clocks import draw_clocks, draw_legend
from kvctl.cli.render.siblings import abbreviate_key, format_sibling
from kvctl.client import GetResult
from kvctl.client.results import stored_object
from kvctl.engine.capabilities import Capability
from kvctl.engine.roles import Events
from kvctl.terminal.output import Output, OutputFormat, Table, escape_line
from kvctl.text.dots import format_dot

TABLE_ROWS_MAX = 1000
"""Rows to buffer before printing a table, so that a long listing streams in bounded memory."""
EXPLAINED_MAX = 3
"""The most keys that `--explain` explains."""


@command("conflicts", needs=Capability.SIBLINGS)
def conflicts(
    run: Invocation,
    prefix: Prefix = b"",
    *,
    limit: Limit = None,
    partial: Partial = False,
    via: Via = None,
    at: DcOptions,
    explain: Explain = False,
) -> None:
    """List keys that have conflicting versions (siblings).

    A table has one row per version, and on a terminal its long values are truncated. By default
    in a pipe, each line has a key followed by a tab-separated VERSION=VALUE pair for each version.
    Values are never truncated in a pipe or with -o jsonl.

    A conflict is listed only after the concurrent versions have reached the same replica, which
    happens through a read, hinted handoff or `kvctl repair`.

    Examples:
      kvctl conflicts
      kvctl conflicts --explain    show the cause, and compare the vector clocks
      kvctl conflicts --partial    list what is reachable during an outage
      kvctl conflicts cart: -o jsonl | jq -r .key
    """
    first: list[GetResult] = []
    count, logs = 0, _Explainer(run)
    with (
        run.connect(at) as client,
        reporting_gaps(run, partial=partial) as gaps,
        closing(_ConflictListing(run.out)) as listing,
    ):
        if run.is_pattern(prefix):
            keys = client.scan(prefix, keys_only=True, limit=1, via=via, gaps=gaps)
            if next(keys, None) is None:
                run.reject_pattern("conflicts", prefix)
        for result in client.scan(prefix, conflicts_only=True, limit=limit, via=via, gaps=gaps):
            count += 1
            if count <= EXPLAINED_MAX:
                first.append(result)
            listing.add(result, logs.conflict(result) if explain and run.out.is_json else None)
        scope = f"{'reachable ' if gaps else ''}keys"
        if prefix:
            scope += f" with prefix '{prefix.decode(errors='replace')}'"
        if explain and count == 1:  # The answer precedes the table, which is still buffered.
            run.out.explain([logs.cause(first[0])])
        elif explain:
            number = f"At least {count:,}" if count == limit else f"{count:,}"
            run.out.explain([f"{number if count else 'No'} {scope} have siblings."])
    run.out.end_items()
    run.out.note_truncated()
    if explain:
        run.out.explain(logs.details(first, count))
    elif count:
        run.out.note_if_table("hint: add --explain to see why the versions conflict")
    else:
        run.out.note_if_table(f"no {scope} have siblings")
    if not count and prefix in (b"list", b"ls", b"show", b"all"):
        run.out.note(f"hint: {prefix.decode()!r} is a key prefix here; omit it to match all keys")


class _Explainer:
    """What the event logs say about siblings. They are read once, for the first key."""

    def __init__(self, run: Invocation) -> None:
        self._run = run

    @cached_property
    def _logged(self) -> LoggedWrites:
        return LoggedWrites(Events.of(self._run.engine).events())

    def conflict(self, result: GetResult) -> KeyConflict:
        writes = list(map(parse_write, self._logged.of(result.text)))
        return to_key_conflict(result, writes, self._run.engine.config.cluster_id)

    def cause(self, result: GetResult) -> str:
        state = f"Key '{abbreviate_key(result.key)}' has {len(result.siblings)} siblings"
        stored = stored_object(result)
        cause = describe_conflict(self._logged.of(result.text), stored.siblings, stored.context)
        return f"{state}: {cause}." if cause else f"{state}."

    def details(self, first: Sequence[GetResult], count: int) -> Iterator[str]:
        """Yield the clocks of the `first` of `count` keys, and the causes if there are several."""
        drawn = list(map(self.conflict, first))
        for result, conflict in zip(first, drawn, strict=True):
            if count > 1:
                yield self.cause(result)
            clocks = [format_clock(item.clock) if item.clock else "?" for item in conflict.versions]
            yield from draw_clocks(conflict, {"clock": clocks}, sys.stderr)
        yield from draw_legend(drawn, sys.stderr)
        if count > len(first):
            yield "Run `kvctl why KEY` to explain any of the other keys."
        elif count:
            yield "See `kvctl help vector clock`."


class _ConflictListing:
    """A listing of keys and siblings: a table, or in other formats one line per key."""

    def __init__(self, out: Output) -> None:
        self._out = out
        self._rows: list[tuple[str, str, str]] = []

    def add(self, result: GetResult, explained: KeyConflict | None) -> None:
        out, key, siblings = self._out, escape_line(result.key), result.siblings
        versions = [(format_dot(sibling.dot), format_sibling(out, sibling)) for sibling in siblings]
        if out.format is OutputFormat.TABLE:
            self._rows += [(key, dot, value) for dot, value in versions]
            if len(self._rows) >= TABLE_ROWS_MAX:
                self.close()
            return
        document: dict[str, Any] = {
            "key": result.text,
            "siblings": [sibling.to_json() for sibling in siblings],
        }
        if explained is not None:
            document["clocks"] = clock_documents(explained)
        out.item(document, "\t".join([key, *(f"{dot}={value}" for dot, value in versions)]))

    def close(self) -> None:
        """Print the buffered rows."""
        rows, self._rows = self._rows, []
        if rows:
            self._out.result({}, Table(("KEY", "VERSION", "VALUE"), rows))
