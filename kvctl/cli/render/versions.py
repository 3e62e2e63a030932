"""The versions of a key in words: what a write left, siblings, and why a read returned what it did
(`kvctl get --explain`)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kvctl.cli.context import Invocation
from kvctl.cluster.config.quorum_overlap import overlap
from kvctl.errors import ExitCode, KvctlError
from kvctl.terminal.output import Table
from kvctl.text.command_hints import kvctl_command
from kvctl.text.plural import counted
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.client import Client, GetResult, PutResult
    from kvctl_node.config import QuorumConfig


class KeyNotFoundError(KvctlError):
    """There is no such key."""

    kind = "not_found"
    exit_code = ExitCode.NO


def traced(run: Invocation, client: Client, file: Path | None) -> AbstractContextManager[None]:
    """Within it, a put or get is traced, if there is a file for that."""
    if file is None:
        return nullcontext()
    if str(file) == "-":
        raise InvalidRequestError(
            "--trace cannot write to standard output, which carries the command's result",
            hint="specify a file, or use --trace /dev/stderr to print the trace",
        )
    from kvctl.cli.render.trace import trace  # noqa: PLC0415 - only for --trace

    return trace(client, *run.open_cluster(), file)


# ------------------------------------------------------------------ what is there


def show_put(run: Invocation, result: PutResult, verb: str) -> None:
    """What a write did: JSON, a note at a terminal, a warning where it is due."""
    if run.out.is_json:
        run.out.json_line(result.to_json())
        return
    run.out.told(
        f"{verb} {result.text} on {', '.join(result.acked)} "
        f"(coordinator {result.coordinator}, clock {format_clock(result.version)})"
    )
    for holder, primary in sorted(result.hinted.items()):
        run.out.told(f"fallback node {holder} stored a hint for {primary}")
    for holder in sorted({*result.away.values()} - {*result.hinted}):
        away = sorted(owner for owner, keeper in result.away.items() if keeper == holder)
        are, them = ("is", "it") if len(away) == 1 else ("are", "them")
        run.out.told(f"{', '.join(away)} {are} unreachable; {holder} will store a hint for {them}")
    if result.degraded and not (result.hinted or result.away):
        run.out.told(
            "a primary replica is unreachable; it will receive the write by hinted handoff"
        )
    if result.siblings > 1 and not run.out.quiet:
        run.out.warn(
            f"key '{result.text}' now has {result.siblings} conflicting versions",
            hint=f"run `{kvctl_command('resolve', result.text)}` to view them",
        )


def show_siblings(run: Invocation, result: GetResult) -> None:
    """The versions of a key as a table on stdout."""
    # Their clock is that of the key, and tells them not apart.
    rows = [(format_dot(one.dot), run.out.brief(one.value)) for one in result.siblings]
    title = f"{result.text}: {len(rows)} versions"
    run.out.result(result.to_json(), Table(("VERSION", "VALUE"), rows, title))
    run.out.note_shortened()


def conflict_hint(result: GetResult) -> str:
    """How to settle a conflict."""
    pick = ("--pick", format_dot(result.siblings[0].dot))
    return (
        f"run `{kvctl_command('resolve', result.text, options=pick)}` to keep that version, or "
        "use --value or --merge to replace all versions; "
        f"run `{kvctl_command('why', result.text)}` to see the write history"
    )


def format_dot(dot: tuple[str, int]) -> str:
    """`n1:3`: the name by which `resolve --pick` knows a version."""
    return f"{dot[0]}:{dot[1]}"


def format_clock(version: Sequence[tuple[str, int]]) -> str:
    return " ".join(map(format_dot, version))


def dot_in_words(dot: str) -> str:
    """What names a single write: `n1:3`."""
    node, _, count = dot.rpartition(":")
    return f"version {dot} is the {_ordinal(count)} write to its key coordinated by {node}"


def _ordinal(digits: str) -> str:
    suffix = {"1": "st", "2": "nd", "3": "rd"}.get(digits[-1:], "th")
    return digits + ("th" if digits[-2:-1] == "1" else suffix)


def _listed(items: Sequence[str]) -> str:
    """Join items as in "n1, n2 and n3"."""
    return f"{', '.join(items[:-1])} and {items[-1]}" if len(items) > 1 else "".join(items)


def _braced(version: Sequence[tuple[str, int]]) -> str:
    """Format a vector clock for use inside a sentence: `{n1:3, n2:1}`."""
    return f"{{{', '.join(map(format_dot, version))}}}"


def clock_in_words(version: Sequence[tuple[str, int]]) -> str:
    """What the numbers of a vector clock say."""
    parts = [
        f"{count:,} by {node}" if index else f"{counted(count, 'write')} coordinated by {node}"
        for index, (node, count) in enumerate(version)
    ]
    return f"Vector clock {_braced(version)} records {_listed(parts) or 'no writes'}."


# ------------------------------------------------------------------ why a read returned that


def explain_read(result: GetResult, quorum: QuorumConfig | None = None) -> Iterator[str]:
    """One sentence per fact: whose key it is, who answered with what, who did not, and what won.

    `quorum`: that of writes, if it says what the read is sure to find.
    """
    told = result.explanation or {}
    primaries, r = told.get("primaries", []), told.get("r", 0)
    stand_ins: dict[str, str] = told.get("stand_ins", {})
    answers: dict[str, Any] = told.get("answers", {})
    yield f"The key is in token range {told.get('partition')}, replicated on {_listed(primaries)}."
    responses = "response" if r == 1 else "responses"
    yield f"{result.coordinator} coordinated the read and waited for R={r} {responses}."
    if stand_ins:
        yield "Fallback nodes were queried in place of unreachable primary replicas."
    owners = [node for node in sorted(answers) if node not in stand_ins]
    if quorum is not None and len(owners) < r and r + quorum.w > len(primaries):
        others = _listed([node for node in primaries if node not in owners])
        answered = f"only {_listed(owners)}" if owners else "none of them"
        yield (
            "The R+W > N guarantee does not apply to this read: it counts primary replicas, and "
            f"{answered} responded in time."
        )
        yield f"The read would miss a write stored only on {others}."
    elif quorum is not None:
        yield overlap(len(primaries), r, quorum.w, quorum.mode)
    unreachable = told.get("unreachable", [])
    if unreachable:
        yield f"{_listed(unreachable)} could not be reached."
    for node, answer in sorted(answers.items()):
        role = f", the fallback node for {stand_ins[node]}," if node in stand_ins else ""
        yield f"{node}{role} {_answer(answer)}."
    silent = [node for node in told.get("silent", []) if node not in unreachable]
    if silent:
        yield f"{_listed(silent)} had not responded when the read completed."
    yield _outcome(result)
    seen = [answer["version"] for answer in answers.values() if answer["current"]]
    if result.found and seen:
        yield clock_in_words(seen[0])
        yield f"The causal context of this read is {_braced(seen[0])}; -o json prints its token."
        yield (
            "Pass the token to `put --context` to overwrite only the versions that this read saw "
            "and keep concurrent writes as siblings."
        )


def is_tombstone(result: GetResult) -> bool:
    """Of a key that is not found, read with `explain`: whether its delete is still remembered."""
    answers = (result.explanation or {}).get("answers", {}).values()
    return any(answer.get("version") is not None for answer in answers)


def _answer(answer: dict[str, Any]) -> str:
    version = answer.get("version")
    if version is None:
        return "has no record of the key"
    age = "the newest among the responses" if answer.get("current") else "stale or incomplete"
    return f"returned version {_braced(version)}, which is {age}"


def _outcome(result: GetResult) -> str:
    if not result.found:
        if is_tombstone(result):
            return "The key was deleted: a tombstone supersedes all earlier versions."
        return "No responding node has the key: it was never written, or was deleted long ago."
    if len(result.siblings) == 1:
        return "One version supersedes all others, so the read returns that version."
    return (
        f"The {len(result.siblings)} versions are concurrent, so the read returns them as siblings."
    )
