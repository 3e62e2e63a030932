"""Siblings: listing the keys that have them, and settling one key.

The store keeps concurrent versions and never chooses between them. `resolve` lets a person or a
program choose. It writes with the context of its own read, so a version written in between is not
superseded and survives as a sibling.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterable, Mapping
from contextlib import closing
from typing import Annotated

import msgspec

from kvctl.cli.context import Invocation, command
from kvctl.cli.options import At, Explain, Key, Limit, Prefix, Via, refuse_together
from kvctl.cli.render.explain import EXPLAINED_MAX, explain_siblings
from kvctl.cli.render.partial_scans import Partial, reporting_gaps
from kvctl.cli.render.versions import (
    KeyNotFoundError,
    conflict_hint,
    dot_in_words,
    format_dot,
    show_put,
    show_siblings,
)
from kvctl.client import GetResult
from kvctl.errors import ExitCode, KvctlError
from kvctl.terminal.output import Output, OutputFormat, Table, one_line
from kvctl.terminal.streams import print_error_lines
from kvctl_node.errors import InvalidRequestError

TABLE_ROWS_MAX = 1000
"""Rows to buffer before printing a table, so that a long listing streams in bounded memory."""


class MergeFailedError(KvctlError):
    """The command given to `--merge` made no value; nothing was written."""

    exit_code = ExitCode.NO


@command("conflicts")
def conflicts(
    run: Invocation,
    prefix: Prefix = b"",
    *,
    limit: Limit = None,
    partial: Partial = False,
    via: Via = None,
    at: At,
    explain: Explain = False,
) -> None:
    """List keys that have conflicting versions (siblings).

    On a terminal, the output is a table with one row per version, and long values are truncated.
    In a pipe, each line has a key followed by a tab-separated VERSION=VALUE pair for each version.
    Pipes and -o jsonl get complete values.

    A conflict is listed only after some replica holds the concurrent versions together. A read,
    hinted handoff or `kvctl repair` brings them onto the same replica.

    Examples:
      kvctl conflicts
      kvctl conflicts --explain    explain siblings and the writes that caused them
      kvctl conflicts --partial    list what is reachable during an outage
      kvctl conflicts cart: -o jsonl | jq -r .key
    """
    found: dict[str, list[str]] = {}
    count = 0
    with (
        run.connect(at) as client,
        reporting_gaps(run.out, partial=partial) as gaps,
        closing(_ConflictListing(run.out)) as listing,
    ):
        for result in client.scan(prefix, conflicts_only=True, limit=limit, via=via, gaps=gaps):
            siblings = result.siblings
            count += 1
            if count <= EXPLAINED_MAX:
                found[result.text] = [format_dot(one.dot) for one in siblings]
            listing.add(result)
    run.out.end_items()
    run.out.note_shortened()
    if explain:
        run.out.explain(explain_siblings(found, count - len(found)))
    elif found:
        run.out.told(f"{dot_in_words(next(iter(found.values()))[0])}; add --explain for details")
    else:
        matching = f" with prefix '{prefix.decode(errors='replace')}'" if prefix else ""
        run.out.told(f"no {'reachable ' if gaps else ''}keys{matching} have siblings")


class _ConflictListing:
    """Print keys and their siblings: as a table on a terminal, otherwise one line per key."""

    def __init__(self, out: Output) -> None:
        self._out = out
        self._rows: list[tuple[str, str, str]] = []

    def add(self, result: GetResult) -> None:
        out, key, siblings = self._out, one_line(result.key), result.siblings
        versions = [(format_dot(sibling.dot), out.brief(sibling.value)) for sibling in siblings]
        if out.is_terminal and out.format is OutputFormat.TABLE:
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


@command("resolve", goes_on=True)
def resolve(
    run: Invocation,
    key: Key,
    *,
    pick: Annotated[str | None, "DOT", "Version to keep, such as n1:3."] = None,
    value: Annotated[bytes | None, "V", "New value that replaces all versions."] = None,
    merge: Annotated[str | None, "CMD", "Shell command whose output replaces all versions."] = None,
    via: Via = None,
    at: At,
) -> ExitCode:
    """Replace a key's siblings with a single value.

    The command prints the versions it replaces and writes with their causal context, so a version
    written concurrently is kept as a sibling. Without --pick, --value or --merge, it lists the
    versions and exits with code 6. The --merge command receives the versions as JSON Lines on
    standard input.

    Examples:
      kvctl resolve cart:7                    show the versions
      kvctl resolve cart:7 --pick n1:3        keep one of them
      kvctl resolve cart:7 --value '[]'       replace them all
      kvctl resolve cart:7 --merge 'jq -s "map(.value|fromjson)|add"'
    """
    refuse_together(pick=pick, value=value, merge=merge)
    with run.connect(at) as client:
        found = client.get(key, via=via)
        if not found.found:
            raise KeyNotFoundError(f"key '{found.text}' not found")
        if len(found.siblings) == 1:
            if run.out.is_json:
                run.out.json_line(found.to_json())
            run.out.note(f"key '{found.text}' has only one version; nothing to resolve")
            return ExitCode.DONE
        if pick is not None:
            value = _picked(found, pick)
        elif merge is not None:
            value = merged(found.text, (one.to_json() for one in found.siblings), merge)
        elif value is None:
            show_siblings(run, found)
            run.out.note(f"hint: {conflict_hint(found)}")
            return ExitCode.CONFLICT
        for version in found.siblings:
            replaced = run.out.brief(version.value, terminal=sys.stderr.isatty())
            run.out.note(f"replacing {format_dot(version.dot)}={replaced}")
        if value is None:
            result = client.delete(found.key, context=found.context, via=via)
        else:
            result = client.put(found.key, value, context=found.context, via=via)
    show_put(run, result, "deleted" if value is None else "resolved")
    return ExitCode.DONE


def _picked(found: GetResult, pick: str) -> bytes | None:
    """The value of this version; None if it deletes the key. Raises `InvalidRequestError`."""
    versions = {format_dot(version.dot): version.value for version in found.siblings}
    if pick not in versions:
        known = ", ".join(versions)
        raise InvalidRequestError(
            f"key '{found.text}' has no version {pick!r}",
            hint=f"pick one of these versions: {known}",
        )
    return versions[pick]


def merged(key: str, versions: Iterable[Mapping[str, object]], command_line: str) -> bytes:
    """What the person's own shell command makes of the versions, which it reads as JSON Lines."""
    lines = b"".join(msgspec.json.encode({"key": key, **version}) + b"\n" for version in versions)
    merged = subprocess.run(command_line, shell=True, input=lines, capture_output=True, check=False)
    if merged.stderr:
        print_error_lines(merged.stderr.decode("utf-8", "surrogateescape"))
    # `mistyped | cat` ends with 0. An empty value without a complaint may be meant.
    if merged.returncode or (merged.stderr and not merged.stdout):
        what = f"exited with code {merged.returncode}" if merged.returncode else "printed no value"
        raise MergeFailedError(
            f"the merge command {what}; nothing was written",
            hint="use a command that reads one JSON object per version from stdin and prints the "
            "merged value",
        )
    return merged.stdout
