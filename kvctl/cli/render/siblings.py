"""Human-readable output for write results, siblings, vector clocks and `get --explain`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kvctl.cli.context import Invocation
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode, KvctlError
from kvctl.terminal.output import Output, Table
from kvctl.text.command_hints import kvctl_command
from kvctl.text.plural import pluralize
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.cli.render.trace import RequestTrace
    from kvctl.client import GetResult, KeyValueClient, PutResult, Version
    from kvctl_node.config import QuorumConfig


class KeyNotFoundError(KvctlError):
    """The requested key does not exist."""

    kind = "not_found"
    exit_code = ExitCode.NO


def maybe_trace(
    run: Invocation, client: KeyValueClient, file: Path | None, *, explain: bool = False
) -> AbstractContextManager[RequestTrace | None]:
    """Return a context manager that traces a request for `file` or `--explain`, or else a no-op."""
    if file is None and not (explain and Capability.TRACING in run.engine.capabilities):
        return nullcontext()
    if str(file) == "-":
        raise InvalidRequestError(
            "--trace cannot write to standard output because the trace would be mixed with the "
            "command's output",
            hint="specify a file, or use --trace /dev/stderr to print the trace",
        )
    from kvctl.cli.render.trace import trace  # noqa: PLC0415 - only for tracing

    return trace(client, *run.builtin().open(), file)


# ------------------------------------------------------------------ writes and versions


def show_put(run: Invocation, result: PutResult, verb: str) -> None:
    """Print a write's result as JSON, or as status messages with a warning about siblings."""
    run.out.record(result.to_json)
    if run.out.is_json:
        run.out.json_line(result.to_json())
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
    for holder, primary in sorted(result.hinted.items()):
        run.out.note_if_table(f"fallback node {holder} stored a hint for {primary}")
    for holder in sorted({*result.away.values()} - {*result.hinted}):
        unreachable = sorted(
            replica for replica, hint_holder in result.away.items() if hint_holder == holder
        )
        are, them = ("is", "it") if len(unreachable) == 1 else ("are", "them")
        run.out.note_if_table(
            f"{', '.join(unreachable)} {are} unreachable; {holder} will store a hint for {them}"
        )
    if result.degraded and not (result.hinted or result.away):
        run.out.note_if_table(
            "a primary replica is unreachable; it will receive the write by hinted handoff"
        )
    if result.siblings > 1 and not run.out.quiet:
        run.out.warn(
            f"key '{result.text}' now has {result.siblings} conflicting versions",
            hint=f"run `{kvctl_command('resolve', result.text)}` to view them",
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


def conflict_hint(result: GetResult) -> str:
    """Return a hint that explains how to resolve the key's siblings."""
    pick = ("--pick", format_dot(result.siblings[0].dot))
    return (
        f"run `{kvctl_command('resolve', result.text, options=pick)}` to keep that version, or "
        "use --value or --merge to replace all versions; "
        f"run `{kvctl_command('why', result.text)}` to see the write history"
    )


def format_dot(dot: tuple[str, int]) -> str:
    """Format a dot as `n1:3`, the form that `resolve --pick` accepts."""
    return f"{dot[0]}:{dot[1]}"


def format_clock(version: Sequence[tuple[str, int]]) -> str:
    return " ".join(map(format_dot, version))


def describe_dot(dot: str) -> str:
    """Return a sentence that explains a dot such as `n1:3`."""
    node = dot.rpartition(":")[0]
    return (
        f"version {dot} is named after its coordinator, {node}, and that node's counter for the key"
    )


def _join_with_and(items: Sequence[str]) -> str:
    """Join items as in "n1, n2 and n3"."""
    return f"{', '.join(items[:-1])} and {items[-1]}" if len(items) > 1 else "".join(items)


def _format_braced_clock(version: Sequence[tuple[str, int]]) -> str:
    """Format a vector clock for use inside a sentence: `{n1:3, n2:1}`."""
    return f"{{{', '.join(map(format_dot, version))}}}"


def describe_clock(version: Sequence[tuple[str, int]]) -> str:
    """Return a sentence that explains the counters in a vector clock."""
    parts = [
        f"{count:,} by {node}" if index else f"{pluralize(count, 'write')} coordinated by {node}"
        for index, (node, count) in enumerate(version)
    ]
    return (
        f"Vector clock {_format_braced_clock(version)} records "
        f"{_join_with_and(parts) or 'no writes'}."
    )


# ------------------------------------------------------------------ read explanation


def explain_read(
    result: GetResult, quorum: QuorumConfig | None = None, paths: Iterable[str] = ()
) -> Iterator[str]:
    """Explain a read: the key's replicas, their responses, and the resulting versions.

    If `quorum` is given, also explain whether the read quorum overlaps its write quorum.
    `paths` are the sentences about the replicas' storage paths.
    """
    explanation = result.explanation or {}
    primaries, r = explanation.get("primaries", []), explanation.get("r", 0)
    fallbacks: dict[str, str] = explanation.get("stand_ins", {})
    responses_by_node: dict[str, Any] = explanation.get("answers", {})
    token_range = explanation.get("partition")
    yield f"The key is in token range {token_range}, replicated on {_join_with_and(primaries)}."
    if "rounds" in explanation:
        from kvctl.cli.render.paxos_read import explain_paxos_read  # noqa: PLC0415 - only for --explain

        yield from explain_paxos_read(result)
        yield from paths
        return
    responses = "response" if r == 1 else "responses"
    yield f"{result.coordinator} coordinated the read and waited for R={r} {responses}."
    if fallbacks:
        yield "Fallback nodes were queried in place of unreachable primary replicas."
    responding_primaries = [node for node in sorted(responses_by_node) if node not in fallbacks]
    if quorum is not None and len(responding_primaries) < r and r + quorum.w > len(primaries):
        others = _join_with_and([node for node in primaries if node not in responding_primaries])
        responders = (
            f"only {_join_with_and(responding_primaries)}"
            if responding_primaries
            else "none of them"
        )
        yield (
            "The R+W > N guarantee does not apply to this read: it counts primary replicas, and "
            f"{responders} responded in time."
        )
        yield f"The read would miss a write stored only on {others}."
    elif quorum is not None:
        from kvctl.cluster.config.quorum_overlap import describe_overlap  # noqa: PLC0415 - only for --explain

        yield describe_overlap(len(primaries), r, quorum.w, quorum.mode)
    unreachable = explanation.get("unreachable", [])
    if unreachable:
        yield f"{_join_with_and(unreachable)} could not be reached."
    for node, response in sorted(responses_by_node.items()):
        role = f", the fallback node for {fallbacks[node]}," if node in fallbacks else ""
        yield f"{node}{role} {_describe_response(response)}."
    silent = [node for node in explanation.get("silent", []) if node not in unreachable]
    if silent:
        yield f"{_join_with_and(silent)} had not responded when the read completed."
    yield from paths
    yield from _explain_result(result, responses_by_node)


def _explain_result(result: GetResult, responses_by_node: dict[str, Any]) -> Iterator[str]:
    from kvctl.analysis.typed_values import explain_parts  # noqa: PLC0415 - only for --explain

    if result.type in ("value", None):
        yield _describe_outcome(result)
    for version in result.siblings:
        if version.type != "value":
            yield f"The key holds a {version.type}, which the read combines from these parts:"
            yield from explain_parts(version)
    current_clocks = [
        response["version"] for response in responses_by_node.values() if response["current"]
    ]
    if result.found and current_clocks and result.type == "value":
        yield describe_clock(current_clocks[0])
        context = _format_braced_clock(current_clocks[0])
        yield f"The causal context of this read is {context}; -o json prints its token."
        yield (
            "Pass the token to `put --context` to overwrite only the versions that this read saw "
            "and keep concurrent writes as siblings."
        )


def is_tombstone(result: GetResult) -> bool:
    """Return True if a missing key still has a tombstone. The read must have used `explain`."""
    responses = (result.explanation or {}).get("answers", {}).values()
    return any(response.get("version") is not None for response in responses)


def _describe_response(response: dict[str, Any]) -> str:
    version = response.get("version")
    if version is None:
        return "has no record of the key"
    age = "the newest among the responses" if response.get("current") else "stale or incomplete"
    return f"returned version {_format_braced_clock(version)}, which is {age}"


def _describe_outcome(result: GetResult) -> str:
    if not result.found:
        if is_tombstone(result):
            return "The key was deleted: a tombstone supersedes all earlier versions."
        return "No responding node has the key: it was never written, or was deleted long ago."
    if len(result.siblings) == 1:
        return "One version supersedes all others, so the read returns that version."
    if result.type is None:
        return "Different types were written concurrently, so the read returns them as siblings."
    return (
        f"The {len(result.siblings)} versions are concurrent, so the read returns them as siblings."
    )
