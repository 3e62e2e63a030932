"""`kvctl conflicts` and `resolve`: list keys with siblings and resolve them.

The store keeps concurrent versions and never picks a winner, so `resolve` lets a user or program
choose. It writes with the causal context of its own read, so any version written in the meantime
survives as a sibling.
"""

from __future__ import annotations

import sys
from contextlib import closing
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.merge_command import run_merge_command
from kvctl.cli.options import DcOptions, Explain, Key, Limit, Prefix, Via, check_mutually_exclusive
from kvctl.cli.registration import command
from kvctl.cli.render.explain import EXPLAINED_MAX, explain_siblings
from kvctl.cli.render.partial_scans import Partial, reporting_gaps
from kvctl.cli.render.siblings import (
    KeyNotFoundError,
    conflict_hint,
    describe_dot,
    format_dot,
    format_sibling,
    show_put,
    show_siblings,
)
from kvctl.client import GetResult, Version
from kvctl.client.observing import observe_key
from kvctl.client.resolution import keep_version
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode
from kvctl.terminal.output import Output, OutputFormat, Table, escape_line
from kvctl_node.errors import InvalidRequestError

TABLE_ROWS_MAX = 1000
"""Rows to buffer before printing a table, so that a long listing streams in bounded memory."""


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
      kvctl conflicts --explain    explain siblings and the writes that caused them
      kvctl conflicts --partial    list what is reachable during an outage
      kvctl conflicts cart: -o jsonl | jq -r .key
    """
    dots_by_key: dict[str, list[str]] = {}
    count = 0
    with (
        run.connect(at) as client,
        reporting_gaps(run, partial=partial) as gaps,
        closing(_ConflictListing(run.out)) as listing,
    ):
        for result in client.scan(prefix, conflicts_only=True, limit=limit, via=via, gaps=gaps):
            siblings = result.siblings
            count += 1
            if count <= EXPLAINED_MAX:
                dots_by_key[result.text] = [format_dot(sibling.dot) for sibling in siblings]
            listing.add(result)
    run.out.end_items()
    run.out.note_truncated()
    if explain:
        run.out.explain(explain_siblings(dots_by_key, count - len(dots_by_key)))
    elif dots_by_key:
        run.out.note_if_table(
            f"{describe_dot(next(iter(dots_by_key.values()))[0])}; add --explain for details"
        )
    else:
        matching = f" with prefix '{prefix.decode(errors='replace')}'" if prefix else ""
        run.out.note_if_table(f"no {'reachable ' if gaps else ''}keys{matching} have siblings")
    if not count:
        run.warn_if_pattern("conflicts", prefix)


class _ConflictListing:
    """A listing of keys and siblings: a table, or in other formats one line per key."""

    def __init__(self, out: Output) -> None:
        self._out = out
        self._rows: list[tuple[str, str, str]] = []

    def add(self, result: GetResult) -> None:
        out, key, siblings = self._out, escape_line(result.key), result.siblings
        versions = [(format_dot(sibling.dot), format_sibling(out, sibling)) for sibling in siblings]
        if out.format is OutputFormat.TABLE:
            self._rows += [(key, dot, value) for dot, value in versions]
            if len(self._rows) >= TABLE_ROWS_MAX:
                self.close()
            return
        out.item(
            {"key": result.text, "siblings": [sibling.to_json() for sibling in siblings]},
            "\t".join([key, *(f"{dot}={value}" for dot, value in versions)]),
        )

    def close(self) -> None:
        """Print the buffered rows."""
        rows, self._rows = self._rows, []
        if rows:
            self._out.result({}, Table(("KEY", "VERSION", "VALUE"), rows))


@command("resolve", needs=Capability.SIBLINGS, ignore_broken_pipe=True)
def resolve(
    run: Invocation,
    key: Key,
    *,
    pick: Annotated[str | None, "DOT", "Version to keep, such as n1:3."] = None,
    value: Annotated[bytes | None, "V", "New value that replaces all versions."] = None,
    merge: Annotated[str | None, "CMD", "Shell command whose output replaces all versions."] = None,
    via: Via = None,
    at: DcOptions,
) -> ExitCode:
    """Replace a key's siblings with a single value.

    The command prints the versions that it replaces. The write uses their causal context, so any
    version that is written concurrently survives as a sibling. Without --pick, --value or --merge,
    the command only lists the versions and exits with code 6. The --merge command receives the
    versions as JSON Lines on standard input; a tombstone's `value` is null. --pick keeps the
    version's expiry, whereas a value from --value or --merge never expires. A counter or a set
    conflicts only with a version of another type. --pick keeps its type, whereas --value and
    --merge store a plain value.

    Examples:
      kvctl resolve cart:7                    show the versions
      kvctl resolve cart:7 --pick n1:3        keep one of them
      kvctl resolve cart:7 --value '[]'       replace them all
      kvctl resolve cart:7 --merge 'jq -s "map(.value//empty|fromjson)|add"'
    """
    check_mutually_exclusive(pick=pick, value=value, merge=merge)
    only_lists = pick is None and value is None and merge is None
    with run.connect(at) as client:
        current = observe_key(client, key, via=via) if only_lists else client.get(key, via=via)
        if not current.found:
            raise KeyNotFoundError(f"key '{current.text}' not found")
        if len(current.siblings) == 1:
            if run.out.is_json:
                run.out.json_line(current.to_json())
            run.out.note(f"key '{current.text}' has only one version; nothing to resolve")
            return ExitCode.DONE
        picked = None if pick is None else _picked_version(current, pick)
        if merge is not None:
            value = run_merge_command(
                current.text, (sibling.to_json() for sibling in current.siblings), merge
            )
        elif value is None and picked is None:
            show_siblings(run, current)
            run.out.note(f"hint: {conflict_hint(current)}")
            return ExitCode.CONFLICT
        for version in current.siblings:
            if version != picked or version.type == "value":
                replaced = format_sibling(run.out, version, terminal=sys.stderr.isatty())
                run.out.note(f"replacing {format_dot(version.dot)}={replaced}")
        if picked is None:
            assert value is not None
            result = client.put(current.key, value, context=current.context, via=via)
        else:
            result = keep_version(client, current, picked, via=via)
    show_put(run, result, "deleted" if picked and picked.deleted else "resolved")
    return ExitCode.DONE


def _picked_version(result: GetResult, pick: str) -> Version:
    """Return the version named `pick`.

    Raises `InvalidRequestError` if the key has no such version.
    """
    versions = {format_dot(version.dot): version for version in result.siblings}
    if pick not in versions:
        known = ", ".join(versions)
        raise InvalidRequestError(
            f"key '{result.text}' has no version {pick!r}",
            hint=f"pick one of these versions: {known}",
        )
    return versions[pick]
