"""Human-readable output for write results, siblings and vector clocks."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kvctl.cli.context import Invocation
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode, KvctlError
from kvctl.terminal.output import VALUE_PREVIEW_CHARS, Output, Table, escape_line
from kvctl.text.dots import format_dot
from kvctl.text.node_names import sort_names, sorted_by_name
from kvctl_node.advice import Advice, Hint, command_arguments
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.cli.render.trace import RequestTrace
    from kvctl.cli.request_explanation.evidence import Operation
    from kvctl.client import GetResult, KeyValueClient, PutResult, Version


class KeyNotFoundError(KvctlError):
    """The requested key does not exist."""

    kind = "not_found"
    exit_code = ExitCode.NO


def abbreviate_key(key: bytes) -> str:
    """Return a key for an error message, even if the key is invalid or too long."""
    preview = escape_line(key[:VALUE_PREVIEW_CHARS])
    return f"{preview}..." if len(key) > VALUE_PREVIEW_CHARS else preview


def maybe_trace(
    run: Invocation, client: KeyValueClient, file: Path | None, *, explain: bool = False
) -> AbstractContextManager[RequestTrace | None]:
    """Return a context manager that traces a request if `--trace` or `--explain` needs that.

    Otherwise, the context manager does nothing and yields None. `file` is the value of `--trace`.
    """
    explains_from_trace = explain and Capability.BUILTIN in run.engine.capabilities
    if file is None and not explains_from_trace:
        return nullcontext()
    if str(file) == "-":
        raise InvalidRequestError(
            "--trace cannot write to standard output because the trace would be mixed with the "
            "command's output",
            hint="specify a file, or use --trace /dev/stderr to print the trace",
        )
    from kvctl.cli.render.trace import trace  # noqa: PLC0415 - only for tracing

    return trace(client, *run.builtin().open(), file, run.request_timeout_s)


# ------------------------------------------------------------------ writes and versions


def let_key_decide(run: Invocation, client: KeyValueClient, key: bytes, via: str | None) -> None:
    """Make a write print the same coordinator in every run, unless it names a node."""
    from kvctl.client.client import prefer_first_replica  # noqa: PLC0415 - help needs no client

    if via is None:
        prefer_first_replica(client, key, run.request_timeout_s)


def run_write[ResultT: PutResult](
    run: Invocation,
    client: KeyValueClient,
    operation: Operation,
    write: Callable[[], ResultT],
    show: Callable[[ResultT, dict[str, Any]], None],
    *,
    trace: Path | None,
    explain: bool,
) -> None:
    """Call `write` under `--trace` and `--explain`, and pass its result to `show`.

    `show` also receives the fields that `--explain` adds to the JSON document.
    """
    with maybe_trace(run, client, trace, explain=explain) as traced:
        if explain and traced:
            from kvctl.cli.request_explanation.commands import explain_write  # noqa: PLC0415 - only for --explain

            explain_write(run, traced, operation, write, show)
            return
        result = write()
    show(result, {})


def show_put(
    run: Invocation,
    result: PutResult,
    verb: str,
    extra: Mapping[str, Any] | None = None,
    *,
    siblings_hint: Hint = "",
    is_blind: bool = False,
) -> None:
    """Print a write's result as JSON, or as status messages with a warning about siblings.

    `extra` has fields to add to the JSON document. `siblings_hint` replaces the warning's hint.
    `-q` hides the warning only after a blind write, which is meant to create siblings.
    """
    extra_fields = extra or {}
    run.out.record(lambda: {**result.to_json(), **extra_fields})
    if run.out.is_json:
        run.out.json_line({**result.to_json(), **extra_fields})
        return
    if Capability.SIBLINGS not in run.engine.capabilities:  # There is no vector clock to show.
        run.out.note_if_table(f"{verb} {result.text} (coordinator {result.coordinator})")
        return
    revision = result.revision
    order = f"revision {revision}" if revision else f"clock {format_clock(result.version)}"
    run.out.note_if_table(
        f"{verb} {result.text} on {', '.join(result.acked)} "
        f"(coordinator {result.coordinator}, {order})"
    )
    for holder, primary in sorted_by_name(result.hinted):
        run.out.note_if_table(f"fallback node {holder} stored a hint for {primary}")
    for holder in sort_names({*result.away.values()} - {*result.hinted}):
        absent = sort_names(
            replica for replica, hint_holder in result.away.items() if hint_holder == holder
        )
        are, them = ("is", "it") if len(absent) == 1 else ("are", "them")
        run.out.note_if_table(
            f"{', '.join(absent)} {are} unreachable; {holder} will store a hint for {them}"
        )
    if result.degraded and not (result.hinted or result.away):
        run.out.note_if_table(
            "a primary replica is unreachable; it will receive the write by hinted handoff"
        )
    if result.siblings > 1 and not (is_blind and run.out.quiet):
        run.out.warn(
            f"key '{result.text}' now has {result.siblings} conflicting versions",
            hint=siblings_hint
            or Advice("run {} to view them", command_arguments("resolve", [result.text])),
        )


def show_siblings(run: Invocation, result: GetResult) -> None:
    """Print the versions of a key as a table on stdout."""
    # Siblings share the key's vector clock, so only their dots distinguish them.
    rows = [
        (format_dot(sibling.dot), format_sibling(run.out, sibling)) for sibling in result.siblings
    ]
    title = f"{result.text}: {len(rows)} versions"
    run.out.result(result.to_json(), Table(("VERSION", "VALUE"), rows, title))
    run.out.note_truncated()


def format_content(out: Output, version: Version, *, terminal: bool | None = None) -> str:
    """Format a version's value as one line of a listing. A set is shown as `{a, b}`."""
    elements = version.elements
    value = version.value if elements is None else b"{%b}" % b", ".join(elements)
    return out.format_value(value, terminal=terminal)


def format_sibling(out: Output, version: Version, *, terminal: bool | None = None) -> str:
    """Like `format_content`, but also name the type, which can differ between siblings."""
    text = format_content(out, version, terminal=terminal)
    return text if version.type == "value" else f"{text} ({version.type})"


def conflict_hint(result: GetResult) -> Hint:
    """Return a hint that explains how to resolve the key's siblings without deleting the key."""
    live = next(version for version in result.siblings if not version.deleted)
    pick = ("--pick", format_dot(live.dot))
    return Advice(
        "run {} to keep that version, or use --value or --merge to replace all "
        "versions; run {} to see the write history",
        command_arguments("resolve", [result.text], pick),
        command_arguments("why", [result.text]),
    )


def format_clock(version: Sequence[tuple[str, int]]) -> str:
    return " ".join(map(format_dot, sorted_by_name(dict(version))))


def is_tombstone(result: GetResult) -> bool:
    """Return True if a missing key still has a tombstone. The read must have used `explain`."""
    responses = (result.explanation or {}).get("answers", {}).values()
    return any(response.get("version") is not None for response in responses)
