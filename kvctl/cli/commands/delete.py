"""`kvctl del`: write a tombstone for each of the given keys, or for every key with a prefix."""

import os
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

from kvctl.cli.context import Invocation
from kvctl.cli.options import (
    Context,
    DcOptions,
    ExplainWrite,
    IfRevision,
    IfValue,
    RequestMode,
    Trace,
    Via,
    WriteQuorum,
    check_mutually_exclusive,
)
from kvctl.cli.registration import command, prechecks, validates
from kvctl.cli.render.siblings import let_key_decide, run_write, show_put
from kvctl.cli.stdin_arguments import reject_dash
from kvctl.cli.suggestions import usage_hint
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode
from kvctl_node.advice import Advice, Hint
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.client import KeyValueClient, PutResult
    from kvctl.client.operations import WriteOptions


@command("del", needs=Engine, ignore_broken_pipe=True)
def delete(
    run: Invocation,
    key: Annotated[bytes | None, "KEY", "Key to delete."] = None,
    other_keys: Annotated[list[bytes] | None, "OTHER_KEYS", "More keys to delete."] = None,
    *,
    key_prefix: Annotated[
        bytes | None, "--prefix", "PREFIX", "Prefix of the keys to delete."
    ] = None,
    dry_run: Annotated[bool, "List the keys that --prefix matches, and delete nothing."] = False,
    w: WriteQuorum = None,
    mode: RequestMode = None,
    context: Context = None,
    if_revision: IfRevision = None,
    if_value: IfValue = None,
    via: Via = None,
    explain: ExplainWrite = False,
    at: DcOptions,
    trace: Trace = None,
) -> ExitCode:
    """Delete keys by name or by prefix.

    A delete is a write, so it needs a write quorum, and a delete that is concurrent with a put
    creates a conflict. Deleting a key that does not exist succeeds if R of its primary replicas are
    reachable, and otherwise exits with code 3. To remove a node, use `kvctl node rm NODE`.

    A delete removes only the versions that it reads (see `kvctl put --help`). A delete can miss a
    write when R+W <= N, and the key then keeps that value.

    The --if options work as in `kvctl put`. Like --context, --explain and --trace, they take a
    single key.

    Several keys are validated first, and then deleted concurrently. If only some are deleted, the
    command lists the others and exits with code 4. In a script, put `--` before the keys, so that
    no key is mistaken for an option or for another command, as in `del node n1`. Without
    `--`, the key - is rejected if there is input, and so is a key with a `*` if it does not exist.

    With --prefix, the command prints the number of deleted keys. It is not atomic, so keys that are
    written meanwhile may survive. If it fails partway, it reports what remains and exits with
    code 4. A prefix with a `*` is an error if it matches no key, unless the command ends with
    `--prefix -- PREFIX`. --dry-run fails if too few replicas of a key respond for W; it does not
    check --level.

    Examples:
      kvctl del user:1
      kvctl del user:2 user:3
      kvctl del lock:db --if-value alice    release a lock if you still hold it
      kvctl del --prefix session: --dry-run
      kvctl scan -0 | grep -z ':draft$' | xargs -0 -r kvctl del --
    """
    if key_prefix is not None:
        _delete_prefix(run, key_prefix, at, {"w": w, "mode": mode, "via": via}, dry_run=dry_run)
        return ExitCode.DONE
    assert key is not None, "see _validate_selection"
    reject_dash(run, "del", "keys", "key", "other_keys")
    if other_keys:
        _delete_several(run, [key, *other_keys], at, {"w": w, "mode": mode, "via": via})
        return ExitCode.DONE
    with run.connect(at, w=w) as client:
        _reject_patterns(run, client, via)
        write = partial(
            client.delete, key, context=context, w=w, mode=mode, level=at.level, via=via,
            if_revision=if_revision, if_value=if_value,
        )  # fmt: skip
        show = partial(_show_delete, run, context)
        let_key_decide(run, client, key, via)
        run_write(run, client, "delete", write, show, trace=trace, explain=explain)
    return ExitCode.DONE


@validates(delete)
def _validate_options(
    key_prefix: bytes | None,
    context: str | None,
    if_revision: int | None,
    if_value: bytes | None,
    trace: Path | None,
    explain: bool,
) -> None:
    check_mutually_exclusive(prefix=key_prefix, context=context, if_revision=if_revision)
    check_mutually_exclusive(prefix=key_prefix, context=context, if_value=if_value)
    check_mutually_exclusive(prefix=key_prefix, trace=trace)
    check_mutually_exclusive(prefix=key_prefix, explain=explain)


@validates(delete)
def _validate_selection(
    run: Invocation, key: bytes | None, key_prefix: bytes | None, dry_run: bool
) -> None:
    if key_prefix is not None:
        if key is not None:
            hint: Hint = ""
            if key_prefix == b"--":
                hint = "put `--prefix -- PREFIX` last, after all other options"
            elif key_prefix.startswith(b"-"):  # In `del tmp/ --prefix -q`, -q became the prefix.
                options = ["--prefix", os.fsdecode(key), os.fsdecode(key_prefix)]
                hint = Advice("run {} to match keys by prefix", run.suggest("del", options=options))
            raise InvalidRequestError("KEY and --prefix cannot be used together", hint=hint)
    elif key is None:
        raise InvalidRequestError("missing argument KEY", hint=usage_hint("del"))
    elif dry_run:
        raise InvalidRequestError("--dry-run requires --prefix")


@prechecks(delete)
def _precheck_several(run: Invocation, other_keys: list[bytes] | None) -> None:
    if other_keys:
        from kvctl.cli.commands import delete_several  # noqa: PLC0415 - only for several keys

        delete_several.check_arguments(run)


def _delete_several(
    run: Invocation, keys: list[bytes], at: DcOptions, options: WriteOptions
) -> None:
    from kvctl.cli.commands import delete_several  # noqa: PLC0415 - only for several keys

    delete_several.check_arguments(run)
    with run.connect(at, w=options["w"]) as client:
        _reject_patterns(run, client, options["via"])
        delete_several.delete_several(run, client, keys, {**options, "level": at.level})


def _reject_patterns(run: Invocation, client: KeyValueClient, via: str | None) -> None:
    """Reject a key that contains `*` and does not exist, unless it follows `--`."""
    reject_absent_patterns(client, run.words_before_separator("key", "other_keys"), via)


def reject_absent_patterns(client: KeyValueClient, keys: Iterable[str], via: str | None) -> None:
    """Raise `InvalidRequestError` if one of the keys contains `*` and does not exist."""
    for word in keys:
        if "*" in word and not client.get(os.fsencode(word), via=via).found:
            raise InvalidRequestError(
                f"key '{word}' not found, and wildcards are not supported",
                hint="use --prefix to match keys by prefix, or put `--` before the keys if you "
                "mean the character",
            )


def _delete_prefix(
    run: Invocation, prefix: bytes, at: DcOptions, options: WriteOptions, *, dry_run: bool
) -> None:
    from kvctl.cli.commands import delete_prefix  # noqa: PLC0415 - keeps `put` fast to start

    with run.connect(at, w=options["w"]) as client:
        if dry_run:
            delete_prefix.preview_prefix(run, client, prefix, options)
        else:
            delete_prefix.delete_prefix(run, client, prefix, options)


def _is_first_write(result: PutResult) -> bool:
    """Return whether a write's clock proves that its key had never been written."""
    from kvctl.client.results import RetriedPutResult  # noqa: PLC0415 - keeps `put` fast to start

    is_only_dot = sum(count for _, count in result.version) == 1
    return is_only_dot and not isinstance(result, RetriedPutResult)


def _show_delete(
    run: Invocation, context: str | None, result: PutResult, extra: dict[str, Any]
) -> None:
    has_clock = Capability.SIBLINGS in run.engine.capabilities
    is_first_write = has_clock and _is_first_write(result)
    # A node does not always know `was_absent`, but a key's first write cannot replace a value.
    if context is not None or result.degraded or not (result.was_absent or is_first_write):
        show_put(run, result, "deleted", extra)
        return
    if run.out.is_json:
        run.out.json_line({**result.to_json(), "found": False, **extra})
    else:
        run.out.note_if_table(f"key '{result.text}' not found; nothing to delete")
        if result.text in run.engine.config.names:  # `kvctl rm n5` may have meant the node.
            run.out.note(
                Advice("hint: run {} to remove the node of that name", ("node", "rm", result.text))
            )
