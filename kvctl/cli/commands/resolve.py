"""`kvctl resolve`: replace a key's siblings with a single value.

The store keeps concurrent versions and never picks a winner, so `resolve` lets a user or program
choose. It writes with the causal context of its own read, so any version written in the meantime
survives as a sibling.
"""

import os
import re
import sys
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.merge_command import run_merge_command
from kvctl.cli.options import DcOptions, Key, Via, check_mutually_exclusive
from kvctl.cli.registration import command, validates
from kvctl.cli.render.siblings import (
    KeyNotFoundError,
    conflict_hint,
    format_sibling,
    let_key_decide,
    show_put,
    show_siblings,
)
from kvctl.cli.stdin_arguments import read_value
from kvctl.client import GetResult, Version
from kvctl.client.observing import KeyReader, observe_key
from kvctl.client.resolution import keep_version
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode, KvctlError
from kvctl.text.dots import format_dot
from kvctl_node.advice import Advice, command_arguments
from kvctl_node.errors import InvalidRequestError, StoreError

_ONE_KEY_HINT = "resolve one key at a time, as with `xargs -n 1`"


class NoConflictError(KvctlError):
    """The key has no siblings for the given value to replace, so nothing was written."""

    exit_code = ExitCode.NO


@command("resolve", needs=Capability.SIBLINGS, ignore_broken_pipe=True)
def resolve(
    run: Invocation,
    key: Key,
    new_value: Annotated[
        bytes | None, "VALUE", "Same as --value, but must not name a key with siblings."
    ] = None,
    *,
    pick: Annotated[str | None, "DOT", "Version to keep, such as n1:3."] = None,
    value: Annotated[
        bytes | None, "V", "New value that replaces all versions, or - to read standard input."
    ] = None,
    merge: Annotated[str | None, "CMD", "Bash command whose output replaces all versions."] = None,
    via: Via = None,
    at: DcOptions,
) -> ExitCode:
    """Replace a key's siblings with a single value.

    The command prints the versions that it replaces. The write uses their causal context, so any
    version that is written concurrently survives as a sibling. Without --pick, --value or --merge,
    the command only lists the versions and exits with code 6.

    The --merge command receives the versions as JSON Lines on standard input; a tombstone's `value`
    is null. Nothing is written if it prints nothing, or if any stage of its pipeline fails. A kvctl
    call inside it uses the same cluster, unless it has its own -c.

    Picking a tombstone deletes the key. --pick keeps the version's expiry. A value from --value or
    --merge expires when the last sibling would have, and never if one is permanent. A counter or a
    set conflicts only with a version of another type. --pick keeps its type, whereas --value and
    --merge store a plain value.

    Examples:
      kvctl resolve cart:7                    show the versions
      kvctl resolve cart:7 --pick n1:3        keep one of them
      kvctl resolve cart:7 '[]'               replace them all
      kvctl resolve cart:7 --merge 'jq -s "map(.value//empty|fromjson)|add"'
    """
    value = value if new_value is None else new_value
    only_lists = pick is None and value is None and merge is None
    with run.connect(at) as client:
        if not only_lists:
            let_key_decide(run, client, key, via)
        current = observe_key(client, key, via=via) if only_lists else client.get(key, via=via)
        if not current.found:
            raise KeyNotFoundError(f"key '{current.text}' not found")
        if value == b"-":  # The versions are read first, so a write during a slow pipe survives.
            value = read_value(run, "pipe the value in, or pass it as an argument")
        picked = None if pick is None else _picked_version(current, pick)
        if len(current.siblings) == 1:
            _report_no_conflict(run, current, value)
            return ExitCode.DONE
        _reject_ambiguous_value(current, os.fsdecode(new_value or b""))
        _reject_second_key(client, current, None if new_value == b"-" else new_value, via)
        if merge is not None:
            versions = (sibling.to_json() for sibling in current.siblings)
            value = run_merge_command(current.text, versions, merge, run.engine.selection())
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
            result = client.put(
                current.key, value, context=current.context, via=via, expires_ms=current.expires_ms
            )
        else:
            result = keep_version(client, current, picked, via=via)
    show_put(run, result, "deleted" if picked and picked.deleted else "resolved")
    return ExitCode.DONE


@validates(resolve)
def _validate(
    new_value: bytes | None, pick: str | None, value: bytes | None, merge: str | None
) -> None:
    if new_value is not None and (pick, value, merge) != (None, None, None):
        raise InvalidRequestError(
            "VALUE cannot be used with --pick, --value or --merge",
            hint=f"omit one of them, or if VALUE is a second key, {_ONE_KEY_HINT}",
        )
    check_mutually_exclusive(pick=pick, value=value, merge=merge)


def _report_no_conflict(run: Invocation, current: GetResult, value: bytes | None) -> None:
    """Report a key with one version. Raises `NoConflictError` if that version is not `value`."""
    if value is not None and value != current.siblings[0].value:
        raise NoConflictError(
            f"key '{current.text}' has no siblings, and holds another value; nothing was written",
            hint=Advice("use {} to overwrite it", ("put",)),
        )
    if run.out.is_json:
        run.out.json_line(current.to_json())
    run.out.note(f"key '{current.text}' has only one version; nothing to resolve")


def _reject_ambiguous_value(current: GetResult, text: str) -> None:
    """Reject a VALUE argument that seems to name a version."""
    versions = _versions_by_dot(current)
    if text in versions or re.fullmatch(r"n[0-9]+:[0-9]+", text):
        keep = command_arguments("resolve", [current.text], ["--pick", text])
        is_tombstone = text in versions and versions[text].deleted
        effect = "keep that tombstone and delete the key" if is_tombstone else "keep that version"
        raise InvalidRequestError(
            f"{text!r} looks like a version rather than a value",
            hint=Advice(
                "run {} to {effect}, or use --value to store the text", keep, effect=effect
            ),
        )


def _reject_second_key(
    client: KeyReader, current: GetResult, value: bytes | None, via: str | None
) -> None:
    """Reject a VALUE argument that names another key with siblings, as `xargs` would pass it."""
    if (
        value is None
        or value == current.key
        or any(version.value == value for version in current.siblings)
    ):
        return
    try:
        other = observe_key(client, value, via=via)
    except StoreError:
        return  # VALUE is not a valid key, or cannot be read. Neither is evidence of a mistake.
    if len(other.siblings) > 1:
        store = command_arguments("resolve", [current.text], [f"--value={other.text}"])
        raise InvalidRequestError(
            f"'{other.text}' is another key with siblings, but `resolve` takes only one key",
            hint=Advice(_ONE_KEY_HINT + ", or run {} to store that text", store),
        )


def _versions_by_dot(result: GetResult) -> dict[str, Version]:
    return {format_dot(version.dot): version for version in result.siblings}


def _picked_version(result: GetResult, pick: str) -> Version:
    """Return the version named `pick`.

    Raises `InvalidRequestError` if the key has no such version.
    """
    versions = _versions_by_dot(result)
    if pick not in versions:
        known = ", ".join(
            f"{dot} (deletes the key)" if version.deleted else dot
            for dot, version in versions.items()
        )
        raise InvalidRequestError(
            f"key '{result.text}' has no version {pick!r}",
            hint=f"pick one of these versions: {known}",
        )
    return versions[pick]
