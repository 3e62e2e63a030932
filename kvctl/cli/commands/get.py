"""`kvctl get`: read the values of individual keys.

A single value is written as raw bytes. With several keys, each gets a `key<TAB>value` line in which
bytes that would break the line are escaped. The command never picks among siblings; it exits with
code 6 instead.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

from kvctl.cli.context import Invocation
from kvctl.cli.options import (
    DcOptions,
    ReadQuorum,
    RequestMode,
    Trace,
    Via,
    check_mutually_exclusive,
)
from kvctl.cli.parameters import Seconds
from kvctl.cli.registration import command, validates
from kvctl.cli.render.siblings import (
    KeyNotFoundError,
    abbreviate_key,
    conflict_hint,
    maybe_trace,
    show_siblings,
)
from kvctl.cli.suggestions import equivalent_hint, hint_for_pattern
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl.errors import ConflictError, ExitCode
from kvctl.terminal.output import OutputFormat, escape_line
from kvctl.text.durations import format_duration
from kvctl_node.advice import Advice, Hint, command_arguments
from kvctl_node.errors import InvalidRequestError, StoreError

if TYPE_CHECKING:
    from kvctl.cli.render.trace import RequestTrace
    from kvctl.client import GetResult, KeyValueClient
    from kvctl.client.operations import GetOptions
    from kvctl_node.config.data_centers import Quorum


@command("get", needs=Engine)
def get(
    run: Invocation,
    keys: Annotated[list[bytes], "KEY", "One or more keys to read."],
    *,
    r: ReadQuorum = None,
    mode: RequestMode = None,
    via: Via = None,
    allow_stale: Annotated[
        bool,
        "If there is no read quorum, print a reachable primary replica's value, which may be "
        "outdated or deleted, with a warning. No effect with strict mode, R = N, --via, blocking "
        "repair or a linearizable key.",
        Capability.STALE_READS,
    ] = False,
    with_key: Annotated[bool, "Print key<TAB>value even for a single key."] = False,
    newline: Annotated[bool, "End each value with a newline, unless it has one."] = False,
    wait_s: Annotated[Seconds | None, "--wait", "Time to wait for the key to exist."] = None,
    explain: Annotated[
        bool,
        "Explain on stderr what each replica returned, where it looked, and whether it counted.",
    ] = False,
    repair: Annotated[
        Literal["async", "blocking", "none"],
        "Read repair mode: `async` repairs stale replicas after the read returns, `blocking` "
        "waits until N-R+1 replicas have the result, and `none` leaves them stale.",
        Capability.READ_REPAIR_MODES,
    ] = "async",
    at: DcOptions,
    trace: Trace = None,
) -> ExitCode:
    """Print the value of a key.

    For a single key, the value is written as raw bytes, with no newline added. On a terminal,
    non-printable characters are escaped. For several keys, each line has the form key<TAB>value. A
    counter's value is its total, and a set has one line per element. The revision of a linearizable
    key and the expiry of a value are shown on a terminal (on standard error) and with -o json.

    In sloppy mode, a fallback node counts toward R only if it has the key. A get can therefore fail
    with exit code 3 while puts succeed, unless you or the cluster's settings allow stale reads.

    The exit code is 1 if a key is not found, and 6 if a key has siblings. The siblings are listed
    if the output is a terminal or you pass -o json. With --wait, the command polls one key, even
    during an outage, and exits with code 124 if it does not find the key in time. It also waits
    for a concurrent `kvctl up`, but exits with code 5 if none starts to create the cluster within
    three seconds.

    Examples:
      kvctl get user:1
      kvctl get photo > photo.jpg
      kvctl get visits --newline >> visits.log
      kvctl get user:1 user:2 -o jsonl
      kvctl get job:7:result --wait 30s
      kvctl get user:1 --explain      show each replica's version and read path
      kvctl get user:1 -r all --repair none --explain   look without repairing
    """
    options: GetOptions = {
        "r": r, "mode": mode, "level": at.level, "repair": repair, "via": via, "explain": explain,
        "allow_stale": allow_stale or None,
    }  # fmt: skip
    connect = partial(_connect, run, at, r)
    is_only_key = len(keys) == 1 and not with_key
    newline = newline or run.batch_line is not None
    show = partial(_show_get, run, is_only_key=is_only_key, newline=newline)
    if wait_s is not None:
        from kvctl.cli.commands.get_wait import wait_for_key  # noqa: PLC0415 - only for --wait

        result = wait_for_key(run, connect, keys[0], options, wait_s)
        return _show_results(run, keys, iter([result]), show)
    with connect() as client:
        results = _read_keys(run, client, keys, options, trace)
        return _show_results(run, keys, results, show)


@validates(get)
def _validate(keys: list[bytes], wait_s: Seconds | None, explain: bool, trace: Path | None) -> None:
    if wait_s is not None:
        check_mutually_exclusive(wait=wait_s, explain=explain)
        check_mutually_exclusive(wait=wait_s, trace=trace)
        if len(keys) > 1:
            raise InvalidRequestError("--wait takes only one key", hint="wait for each key in turn")


@contextmanager
def _connect(run: Invocation, at: DcOptions, r: Quorum | None) -> Iterator[KeyValueClient]:
    """Provide a client that follows the cluster's `allow_stale` setting."""
    from kvctl.client.client import name_stale_option, stale_reads_default  # noqa: PLC0415 - help needs no client

    with (
        # JSON has `failover_dc`, and a note would precede the error document of a missing key.
        run.connect(at, r=r, note_failovers=not run.out.is_json) as client,
        stale_reads_default(client, None),
    ):
        name_stale_option(client, "--allow-stale")
        yield client


def _read_keys(
    run: Invocation,
    client: KeyValueClient,
    keys: list[bytes],
    options: GetOptions,
    trace: Path | None,
) -> Iterator[GetResult]:
    """Yield the result of each key in order. A trace covers only one request at a time."""
    explain = options["explain"]
    if explain or trace is not None:
        for key in keys:
            read = partial(client.get, key, **options)
            with maybe_trace(run, client, trace, explain=explain) as traced:
                result = _read_and_explain(run, read, traced) if explain else read()
            yield result
    elif len(keys) == 1:
        yield client.get(keys[0], **options)
    else:
        from kvctl.client.ordered_reads import read_in_order  # noqa: PLC0415 - only for several keys

        yield from read_in_order(client, keys, options)


def _show_results(
    run: Invocation,
    keys: list[bytes],
    results: Iterator[GetResult],
    show: Callable[[GetResult], ExitCode],
) -> ExitCode:
    worst = ExitCode.DONE
    for key in keys:
        try:
            result = next(results)
        except StoreError as error:
            if len(keys) > 1:
                error.message = f"cannot read key '{abbreviate_key(key)}': {error.message}"
            raise
        worst = max(worst, show(result))
    run.out.note_truncated()
    return worst


def _read_and_explain(
    run: Invocation, read: Callable[[], GetResult], traced: RequestTrace | None
) -> GetResult:
    """Read, and explain the read from its trace, or as an engine without tracing does."""
    if traced is not None:
        from kvctl.cli.request_explanation.commands import explain_read  # noqa: PLC0415 - only for --explain

        return explain_read(run, traced, read)
    result = read()
    if not run.out.is_json:
        run.out.explain(run.engine.explain_read(result) or ())
    return result


def _show_get(run: Invocation, result: GetResult, *, is_only_key: bool, newline: bool) -> ExitCode:
    is_table = run.out.format is OutputFormat.TABLE
    run.out.record(result.to_json)
    if run.out.is_json:
        run.out.json_line(result.to_json())
    elif result.possibly_stale:
        from kvctl.client.stale_reads import describe_staleness  # noqa: PLC0415 - help needs no client

        key = abbreviate_key(result.key)
        subject = "the value of" if result.found else "the result for"
        run.out.warn(f"{subject} '{key}' may be stale: {describe_staleness(result)}")
    if not result.found:
        hint: Hint = hint_for_pattern(result.text) or equivalent_hint("get", result.text)
        # Skip the hint for scripts, which often just probe for a key.
        if not hint and is_table and Capability.BUILTIN in run.engine.capabilities:
            why_command = command_arguments("why", [result.text])
            hint = Advice("run {} to see whether the key was ever written or deleted", why_command)
        return run.report_error(KeyNotFoundError(f"key '{result.text}' not found", hint=hint))
    if len(result.siblings) > 1:
        if is_table:
            show_siblings(run, result)
        message = f"key '{result.text}' has {len(result.siblings)} conflicting versions"
        return run.report_error(ConflictError(message, hint=conflict_hint(result)))
    if not run.out.is_json:
        _show_value(run, result, is_only_key=is_only_key, newline=newline)
    return ExitCode.DONE


def _show_value(run: Invocation, result: GetResult, *, is_only_key: bool, newline: bool) -> None:
    is_set = result.type == "set"
    for value in result.elements if is_set else [result.value or b""]:
        if not is_only_key:
            run.out.line(f"{escape_line(result.key)}\t{run.out.format_value(value)}")
        elif is_set:
            run.out.line(escape_line(value))
        elif newline and not value.endswith(b"\n"):
            run.out.content(value + b"\n")
        else:
            run.out.content(value)
    if is_only_key and run.out.is_terminal and result.revision:
        run.out.note_if_table(f"revision {result.revision}")
    if run.out.is_terminal and (expires_ms := result.siblings[0].expires_ms) is not None:
        subject = "" if is_only_key else f"{escape_line(result.key)} "
        now_ms = result.read_ms or time.time() * 1000
        left = format_duration(max(0.0, (expires_ms - now_ms) / 1000))
        run.out.note_if_table(f"{subject}expires in {left}")
