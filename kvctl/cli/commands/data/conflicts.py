"""Siblings: listing the keys that have them, and settling one key.

The store keeps concurrent versions and never chooses between them. `resolve` lets a person or a
program choose. It writes with the context of its own read, so a version written in between is not
superseded and survives as a sibling.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterable, Mapping
from typing import Annotated

import msgspec

from kvctl.cli.commands.data.versions import (
    KeyNotFoundError,
    conflict_hint,
    dot_in_words,
    format_dot,
    show_put,
    show_siblings,
)
from kvctl.cli.commands.observe.explanations import EXPLAINED_MAX, explain_siblings
from kvctl.cli.invocation import Invocation, command
from kvctl.cli.options import At, Explain, Key, Limit, Prefix, Via, refuse_together
from kvctl.client import GetResult
from kvctl.errors import ExitCode, KvctlError
from kvctl.output.terminal.output import one_line
from kvctl.output.terminal.streams import print_error_lines
from kvctl_node.errors import InvalidRequestError


class MergeFailedError(KvctlError):
    """The command given to `--merge` made no value; nothing was written."""

    exit_code = ExitCode.NO


@command("conflicts")
def conflicts(
    run: Invocation,
    prefix: Prefix = b"",
    *,
    limit: Limit = None,
    via: Via = None,
    at: At,
    explain: Explain = False,
) -> None:
    """List keys that have conflicting versions (siblings).

    One line each: the key, then dot=value for every version. A terminal gets the beginning of a
    long value; a pipe, or -o jsonl, gets all of it. Writes that no replica has brought together yet
    are not listed; a get, a hint or kvctl repair does that.

    Examples:
      kvctl conflicts
      kvctl conflicts --explain    what siblings are, and which writes made these
      kvctl conflicts cart: -o jsonl | jq -r .key
    """
    found: dict[str, list[str]] = {}
    count = 0
    with run.connect(at) as client:
        for result in client.scan(prefix, conflicts_only=True, limit=limit, via=via):
            siblings = result.siblings
            count += 1
            if count <= EXPLAINED_MAX:
                found[result.text] = [format_dot(one.dot) for one in siblings]
            versions = [f"{format_dot(one.dot)}={run.out.brief(one.value)}" for one in siblings]
            run.out.item(
                {"key": result.text, "siblings": [version.to_json() for version in siblings]},
                "\t".join([one_line(result.key), *versions]),
            )
    run.out.end_items()
    run.out.note_shortened()
    if explain:
        run.out.explain(explain_siblings(found, count - len(found)))
    elif found:
        run.out.told(f"{dot_in_words(next(iter(found.values()))[0])}; --explain tells more.")
    else:
        begun = f" that begins with {prefix.decode(errors='replace')}" if prefix else ""
        run.out.told(f"no key{begun} has siblings.")


@command("resolve", goes_on=True)
def resolve(
    run: Invocation,
    key: Key,
    *,
    pick: Annotated[str | None, "DOT", "Keep this version, by its name, such as n1:3."] = None,
    value: Annotated[bytes | None, "V", "Replace all versions by this value."] = None,
    merge: Annotated[str | None, "CMD", "Replace them by what this shell command prints."] = None,
    via: Via = None,
    at: At,
) -> ExitCode:
    """Replace a key's siblings with a single value.

    Shows what it settles, then writes with the context of what it read: a version written
    meanwhile survives. Without a rule it shows the versions and exits with 6. The command of
    --merge reads them as JSON Lines.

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
            raise KeyNotFoundError(f"{found.text} is not found.")
        if len(found.siblings) == 1:
            if run.out.is_json:
                run.out.json_line(found.to_json())
            run.out.note(f"{found.text} has one version; there is nothing to resolve.")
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
        raise InvalidRequestError(f"{found.text} has no version {pick}.", hint=f"it has {known}.")
    return versions[pick]


def merged(key: str, versions: Iterable[Mapping[str, object]], command_line: str) -> bytes:
    """What the person's own shell command makes of the versions, which it reads as JSON Lines."""
    lines = b"".join(msgspec.json.encode({"key": key, **version}) + b"\n" for version in versions)
    merged = subprocess.run(command_line, shell=True, input=lines, capture_output=True, check=False)
    if merged.stderr:
        print_error_lines(merged.stderr.decode("utf-8", "surrogateescape"))
    # `mistyped | cat` ends with 0. An empty value without a complaint may be meant.
    if merged.returncode or (merged.stderr and not merged.stdout):
        what = f"ended with {merged.returncode}" if merged.returncode else "printed no value"
        raise MergeFailedError(
            f"the merge command {what}; nothing was written.",
            hint="it gets one JSON object per version on stdin and prints the merged value.",
        )
    return merged.stdout
