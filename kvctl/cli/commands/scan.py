"""`kvctl scan`: list all keys, or those with a given prefix."""

from __future__ import annotations

from typing import Annotated

from kvctl.cli.context import Invocation, command
from kvctl.cli.options import DcOptions, Limit, Prefix, ReadQuorum, Via
from kvctl.cli.render.partial_scans import Partial, reporting_gaps
from kvctl.cli.render.siblings import format_content
from kvctl.engine.capabilities import Capability
from kvctl.errors import ConflictError, ExitCode
from kvctl.terminal.output import escape_line
from kvctl.text.plural import pluralize
from kvctl_node.errors import InvalidRequestError

_CONFLICT_WARNINGS_MAX = 10
"""The maximum number of conflicting keys to warn about individually. The rest are only counted."""


@command("scan", needs=Capability.KEY_VALUE)
def scan(
    run: Invocation,
    prefix: Prefix = b"",
    *,
    keys_only: Annotated[bool, "Print keys without their values."] = False,
    null: Annotated[
        bool, "-0", "--null", "Print only keys, unescaped and terminated by NUL, for `xargs -0`."
    ] = False,
    limit: Limit = None,
    partial: Partial = False,
    r: ReadQuorum = None,
    via: Via = None,
    at: DcOptions,
) -> ExitCode:
    """List keys and values, optionally by prefix.

    Keys are listed in token order; pipe the output to `sort` for alphabetical order. Results are
    streamed, so memory use stays bounded. Deleted keys are omitted. Keys that have siblings
    (conflicting versions) are listed without a value. If there are any such keys, the exit code is
    6. A set is shown as {a, b}. Use -o jsonl to get each key's type and revision, and a set's exact
    elements.

    Backslashes, control characters and invalid UTF-8 are escaped, even in a pipe, so use -0 to pass
    keys to another command. A key that contains NUL is then skipped, and the exit code is 1.

    Examples:
      kvctl scan user:                   one key<TAB>value line per key
      kvctl scan --keys-only | wc -l
      kvctl scan tmp: -0 | xargs -0 -rn1 kvctl get --
      kvctl scan --partial               list what is reachable during an outage
      kvctl scan user: -o jsonl | jq -r .key
    """
    if null and run.out.is_json:
        raise InvalidRequestError(f"-0 and -o {run.out.format} cannot be used together")
    keys_only, conflicts, found, skipped = keys_only or null, 0, 0, 0
    with run.connect(at, r=r) as client, reporting_gaps(run, partial=partial) as gaps:
        results = client.scan(prefix, keys_only=keys_only, limit=limit, r=r, via=via, gaps=gaps)
        for result in results:
            found += 1
            if null:
                skipped += not _write_raw_key(run, result.key)
                continue
            siblings = () if keys_only else result.siblings
            conflicts += len(siblings) > 1
            if run.out.is_json:
                run.out.json_line({"key": result.text} if keys_only else result.to_json())
                continue
            run.out.record(result.to_json if not keys_only else {"key": result.text}.copy)
            value = f"\t{format_content(run.out, siblings[0])}" if len(siblings) == 1 else ""
            run.out.line(escape_line(result.key) + value)
            if len(siblings) > 1 and conflicts <= _CONFLICT_WARNINGS_MAX:
                run.out.warn(f"key '{result.text}' has {len(siblings)} conflicting versions")
    run.out.end_items()
    run.out.note_truncated()
    if not found:
        prefix_text = prefix.decode(errors="replace")
        message = "no reachable keys found" if gaps else "no keys found"
        run.out.note_if_table(f"{message} with prefix '{prefix_text}'" if prefix else message)
        run.warn_if_pattern("scan", prefix)
    if conflicts:
        keys = pluralize(conflicts, "key has", "keys have")
        operands = [prefix.decode(errors="surrogateescape")] if prefix else []
        raise ConflictError(
            f"{keys} conflicting versions{'' if gaps else '; the scan is otherwise complete'}",
            hint=f"run `{run.suggest('conflicts', *operands)}` to list the versions",
        )
    return ExitCode.NO if skipped else ExitCode.DONE


def _write_raw_key(run: Invocation, key: bytes) -> bool:
    """Print a key for `xargs -0`. Return False if it would be split into other keys."""
    if b"\0" in key:
        run.out.warn(f"skipped key '{escape_line(key)}', which contains NUL")
        return False
    if run.out.is_terminal:
        run.out.line(escape_line(key))
    else:
        run.out.write(key + b"\0")
    return True
