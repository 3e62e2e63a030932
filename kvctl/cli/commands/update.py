"""`kvctl update`: read a value, pass it through a program, and store the output.

Updates of one key hold a lock from the read to the write, so they take turns. Other writers ignore
that lock. The write carries the causal context of the read, so it replaces only the value that the
program saw, and a concurrent write to a plain key survives as a sibling. On a linearizable key, the
context acts as a condition, and the whole update is retried if the condition fails. No other error
is retried: after an unknown outcome, a retry could apply the update twice.
"""

import random
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from functools import partial
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.options import DcOptions, Key, ReadQuorum, RequestMode, Via, WriteQuorum
from kvctl.cli.parameters import Parameter, RawValues, Ttl
from kvctl.cli.parsing import extract_options
from kvctl.cli.registration import command
from kvctl.cli.render.siblings import KeyNotFoundError, let_key_decide, show_put
from kvctl.client import GetResult, PutResult
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode, KvctlError
from kvctl.processes.filter_job import run_filter
from kvctl.processes.update_lock import hold_update_lock
from kvctl.terminal.stderr_relay import StderrRelay, can_inherit_stderr
from kvctl_node.advice import Advice, Hint, command_arguments
from kvctl_node.errors import (
    ConditionFailedError,
    IndeterminateError,
    InvalidRequestError,
    UnavailableError,
    WrongTypeError,
)
from kvctl_node.protocol.client_messages import FailureCause

ATTEMPTS_MAX = 100
_BACKOFF_MIN_S = 0.01
_BACKOFF_MAX_S = 0.5
_SINGLE_REPLICA_HINT = (
    "an update reads before it writes, so pass both `-r 1` and `-w 1` to use a single replica, "
    "which can read a stale value and create a sibling"
)


class CommandFailedError(KvctlError):
    """The command could not start or did not succeed, so nothing was written."""

    kind = "command_failed"
    exit_code = ExitCode.NO


class EmptyOutputError(CommandFailedError):
    """The command printed nothing, so nothing was written."""

    kind = "empty_output"


class KeyExpiredError(KvctlError):
    """The value expired, or a value with a TTL was deleted, between the read and the write."""

    kind = "expired"
    exit_code = ExitCode.NO


def _split_key_and_program(
    name: str, words: list[str], options: Iterable[Parameter], given: RawValues
) -> list[str]:
    """Parse `KEY -- COMMAND...` or `-- KEY -- COMMAND...`, and return the words without `--`.

    The separator is required. Without it, kvctl would take the options of `jq -c` for its own, and
    `kvctl update KEY VALUE` would run the value as a program.
    """
    separator = words.index("--") if "--" in words else len(words)
    keys = extract_options(name, words[:separator], options, given)
    program = words[separator + 1 :]
    if not keys and program[1:2] == ["--"]:
        keys, program = program[:1], program[2:]
    only_prints = "help" in given or "version" in given
    if not only_prints and (len(keys) > 1 or (program and not keys)):
        given.pop("cluster", None)  # The hint must not repeat the `-c` of `jq -c`.
        raise InvalidRequestError(
            f"missing -- before {keys[1]!r}" if keys else "missing argument KEY before --",
            hint=Advice(
                "use {} to pass the value through a command, or {} to replace it",
                ("update", "KEY", "--", "COMMAND"),
                ("put", "KEY", "VALUE"),
            ),
        )
    return [*keys, *program]


@command(
    "update", needs=Capability.SIBLINGS, ignore_broken_pipe=True, parser=_split_key_and_program
)
def update(
    run: Invocation,
    key: Key,
    words: Annotated[list[str], "CMD...", "Command to run and its arguments, after `--`."],
    *,
    default: Annotated[
        bytes | None, "VALUE", "Input for the command if the key does not exist."
    ] = None,
    ttl_s: Annotated[
        Ttl | None, "--ttl", "Time until the new value expires (default: keep the key's expiry)."
    ] = None,
    r: ReadQuorum = None,
    w: WriteQuorum = None,
    mode: RequestMode = None,
    via: Via = None,
    at: DcOptions,
) -> None:
    """Pipe a key's value through a command, and store the output.

    The command runs without a shell, and its exact output is stored with the causal context of the
    read. Updates of one key take turns, and --timeout limits the wait for each of them. On a plain
    key, any other concurrent write becomes a sibling. On a linearizable key, kvctl reads the key
    and runs the command again after a conflict, up to 100 times, so the command should have no side
    effects. An unknown outcome (exit code 4) is never retried.

    Nothing is written, and the exit code is 1, if the command fails or prints nothing, if the key
    does not exist and there is no --default, or if the value expires while the command runs. The
    exit code is 6 if the key has siblings, and 2 for a counter, a set or too much output.

    The command shares kvctl's terminal, standard error and environment. A kvctl call inside it
    uses the same cluster, unless it has its own -c.

    If the key can start with a dash, use `kvctl update -- KEY -- CMD`.

    Examples:
      kvctl update user:1 -- tr a-z A-Z
      kvctl update doc --default '{}' -- jq -c '.visits += 1'
      kvctl update session:9 --ttl 10m -- cat    extend a TTL
      kvctl update names -- bash -o pipefail -c 'sort | uniq'
    """
    directory, config = run.builtin().open()
    transform = partial(
        run_update_command,
        words,
        bytes_max=config.limits.value_bytes_max,
        variables=directory.selection(),
    )
    with (
        run.connect(at, r=r, w=w) as client,
        hold_update_lock(directory, key, run.options.timeout, run.out.note),
    ):
        let_key_decide(run, client, key, via)
        read = partial(client.get, key, r=r, mode=mode, level=at.level, via=via)
        write = partial(client.put, key, w=w, mode=mode, level=at.level, via=via, ttl_s=ttl_s)

        def replace(current: GetResult) -> PutResult:
            value = transform(_input_value(current, default))
            expires_ms = _current_expiry(current, read)
            return write(value, context=current.context, expires_ms=None if ttl_s else expires_ms)

        try:
            result = _retry_conflicts(read, replace)
        except UnavailableError as error:
            is_tunable = not (at.level or key.decode().startswith(tuple(config.linearizable)))
            is_lowest = {r, w} <= {1, "one"}
            if via and is_tunable and not is_lowest and error.cause == FailureCause.NO_QUORUM:
                error.advice = Advice.join(error.advice, _SINGLE_REPLICA_HINT)
            raise
    show_put(run, result, "updated", siblings_hint=_siblings_hint(result.text))


def run_update_command(
    words: Sequence[str], value: bytes, bytes_max: int, variables: Mapping[str, str]
) -> bytes:
    """Pipe a value to a program without a shell, and return its output.

    Raises `CommandFailedError`, or `TooLargeError` as soon as the output exceeds `bytes_max`.
    """
    try:
        with closing(StderrRelay()) as relay:
            on_stderr = None if can_inherit_stderr() else relay.write
            done = run_filter(words, value, bytes_max, on_stderr, variables)
    except OSError as error:
        raise CommandFailedError(
            f"cannot run {words[0]!r}: {error.strerror}; nothing was written",
            hint="pass a program and its arguments as separate words, or run a pipeline with "
            "`-- bash -o pipefail -c 'PIPELINE'`",
        ) from error
    if done.failure:
        raise CommandFailedError(
            f"{words[0]!r} {done.failure}; nothing was written",
            hint="use a command that reads the value from stdin and prints the new value",
        )
    if not done.stdout:
        raise EmptyOutputError(
            f"{words[0]!r} printed no value; nothing was written",
            hint=Advice("use {} if you intend to store an empty value", ("put", "KEY", "")),
        )
    return done.stdout


def _siblings_hint(key: str) -> Hint:
    merge = command_arguments("resolve", [key], ["--merge", "CMD"])
    return Advice(
        "run {} to merge them; to order all writes of a key, make it linearizable (see {})",
        merge,
        ("help", "data-types"),
    )


def _retry_conflicts(
    read: Callable[[], GetResult], replace: Callable[[GetResult], PutResult]
) -> PutResult:
    """Read and replace the value until no other write comes between the two steps."""
    current, attempts = read(), 0
    while True:
        attempts += 1
        try:
            return replace(current)
        except IndeterminateError as error:
            error.advice = "read the key first, because repeating the update can apply it twice"
            raise
        except ConditionFailedError as error:
            if attempts == ATTEMPTS_MAX:
                error.message = (
                    f"key '{current.text}' changed during each of {attempts} attempts; nothing "
                    "was written"
                )
                error.advice = "try again when the key is less busy, or use a faster command"
                raise
        time.sleep(random.uniform(0, min(_BACKOFF_MAX_S, _BACKOFF_MIN_S * 2**attempts)))
        expires_ms, current = current.expires_ms, read()
        if expires_ms is not None:  # Otherwise, --default could recreate a lease without its TTL.
            _require_unexpired(expires_ms, current)


def _input_value(current: GetResult, default: bytes | None) -> bytes:
    """Return the command's input, or raise an error unless there is exactly one plain value."""
    if current.type in ("counter", "set"):
        hint = Advice("use {} to change it", ("incr",))
        if current.type == "set":
            hint = Advice("use {} or `set rm` to change it", ("set", "add"))
        raise WrongTypeError(
            f"key '{current.text}' holds a {current.type}, not a plain value", hint=hint
        )
    value = current.value if current.found else default  # Siblings raise `ConflictError`.
    if value is None:
        raise KeyNotFoundError(
            f"key '{current.text}' not found",
            hint="pass --default VALUE to supply the input for a key that does not exist",
        )
    return value


def _current_expiry(earlier: GetResult, read: Callable[[], GetResult]) -> int | None:
    """Return the expiry that the new value keeps. Raises `KeyExpiredError`.

    If a concurrent write has extended the expiry, the new value must live as long. Otherwise, it
    would expire first, and silently resolve the conflict in that write's favor.
    """
    expires_ms = earlier.expires_ms
    if expires_ms is None:
        return None
    latest = read()
    _require_unexpired(expires_ms, latest)
    return latest.expires_ms


def _require_unexpired(expires_ms: int, latest: GetResult) -> None:
    """Raise `KeyExpiredError` if `expires_ms` has passed, or if a later read finds no value.

    A visible version that expires no later proves that the time has not passed. The cluster time of
    the read decides only if another write has extended or removed the expiry.
    """
    if any(version.expires_ms and version.expires_ms <= expires_ms for version in latest.siblings):
        return
    if not latest.found or expires_ms <= (latest.read_ms or time.time() * 1000):
        raise KeyExpiredError(
            f"the value that was read from key '{latest.text}' has since expired or been deleted; "
            "nothing was written",
            hint=Advice("run {} to see the write history", command_arguments("why", [latest.text])),
        )
