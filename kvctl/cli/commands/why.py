"""`kvctl why`: reconstruct the write history of a key from the events of all nodes."""

import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Annotated, NamedTuple

from kvctl.analysis.cluster_view.observation import KeyConflict
from kvctl.analysis.diagrams.space_time import format_local_time, spans_days, timeline_text
from kvctl.analysis.event_format import format_fields
from kvctl.analysis.keys.copy_table import concurrent_dots, describe_comparison, describe_rebuild
from kvctl.analysis.keys.key_conflict import to_key_conflict
from kvctl.analysis.keys.key_history import (
    Write,
    WriteEffect,
    match_dots,
    parse_write,
    split_lifetimes,
    trace_history,
)
from kvctl.analysis.keys.key_log import KeyHistory, KeyLog
from kvctl.analysis.keys.lost_writes import DataLosses, describe_loss, is_lost
from kvctl.analysis.keys.stored_records import format_dots
from kvctl.analysis.keys.typed_values import describe_whole, explain_parts
from kvctl.analysis.keys.version_clocks import clock_documents
from kvctl.cli.context import Invocation
from kvctl.cli.registration import command
from kvctl.cli.render.sibling_clocks import draw_clocks, draw_legend
from kvctl.cli.render.siblings import abbreviate_key, format_sibling
from kvctl.client.arguments import check_key
from kvctl.client.client import stale_reads_default
from kvctl.client.observing import observe_key
from kvctl.client.results import GetResult, stored_object
from kvctl.client.stale_reads import describe_staleness, is_last_resort
from kvctl.cluster.config.quorum_overlap import reads_fall_back
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.engine.key_copies import KeyCopies, display_dot, stored_versions
from kvctl.engine.operator_events import OPERATOR
from kvctl.engine.roles import Copies
from kvctl.errors import ClusterUnreachableError, ExitCode
from kvctl.processes.logs import logged_nodes, read_events
from kvctl.schemas.data import StoryDocument, WriteDocument
from kvctl.terminal.display import terminal_width
from kvctl.terminal.output import escape_line
from kvctl.text.dots import format_dot
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import describe_state, format_names, join_with_and, sort_names
from kvctl.text.wrap import wrap_text
from kvctl_node.advice import Advice
from kvctl_node.causality.causal_context import highest_by_actor, split_actor
from kvctl_node.causality.dvvset import encode_object
from kvctl_node.causality.expiry import without_expired
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.events import ClockTruncated, KeyWritten, NodeEvent

_HIDDEN_FIELDS = ("key", "keys", "actors")
_TEXT_WIDTH_MIN = 30


class _State(NamedTuple):
    """What the nodes hold of a key that is not linearizable, and what the logs add to that."""

    copies: KeyCopies
    merged: GetResult
    """What a read of every copy would return."""
    conflict: KeyConflict
    """Its versions, with their own clocks."""
    lost: Sequence[Write]


@command("why", needs=BuiltinOnly("key histories"))
def why(
    run: Invocation,
    key: Annotated[bytes, "KEY", "Key to explain; it may have been deleted."],
    *,
    diagram: Annotated[bool, "Draw the events as a timeline with one column per node."] = False,
) -> ExitCode:
    """Explain the write history of a key.

    The first line gives the key's state and its cause, including any acknowledged write that is
    lost. The clocks of any siblings and any stale replicas follow. For that, the command reads the
    nodes as `kvctl inspect` does, or a quorum if the key is linearizable.

    The history then lists each write with its coordinator, its vector clock, the versions that it
    overwrote and the nodes that acknowledged it, and the hints and repairs in between.
    `n4 (for n2)` is a fallback node that stored a hint for n2.

    Under heavy load, nodes record only a sample of the writes, and they delete old events. A note
    says when the history can lack a write. Exits with code 1 if no events are recorded for the key,
    even if it exists.

    Examples:
      kvctl why cart:7               show the history of a key
      kvctl why cart:7 --diagram     show the same events as a timeline
    """
    directory, config = run.builtin().open()
    check_key(key, config.limits.key_bytes_max)
    text, names = key.decode(), logged_nodes(directory)
    log, losses = KeyLog(text), DataLosses(read_events(directory, [OPERATOR]))
    for event in read_events(directory, names):
        log.add(event)
        losses.add(event)
    events, effects = log.events, trace_history(log.events)
    is_linearizable = text.startswith(tuple(config.linearizable))
    state = None if is_linearizable else _read_state(run, key, events, losses)
    history = log.history(state.copies if state else None)
    if run.out.is_json:
        clocks, lost = (clock_documents(state.conflict), state.lost) if state else ([], ())
        writes = [_write_document(entry, lost) for entry in effects]
        run.out.json_line(StoryDocument(text, writes, clocks))
    else:
        answer, *details = (
            _describe_state(run, state, effects, history.cause)
            if state
            else [_describe_linearizable(run, key)]
        )
        for line in (f"Key '{abbreviate_key(key)}' {answer}.", *details):
            run.out.wrapped_line(line)
        if history.entries:
            run.out.line("")
        if diagram:
            _print_timeline(run, log, effects, names)
        else:
            _print_history(run, history)
    if not events:
        run.out.note("no events found for this key")
    for cause in history.notes:
        run.out.note(f"the history can be incomplete: {cause}")
    if state and len(state.merged.siblings) > 1:
        run.out.note_if_table("See `kvctl help vector clock`.")
    if not events and text in names:
        run.out.note(
            Advice(
                "hint: {text} is a node; run {} to see its state",
                ("gossip", "--explain"),
                text=text,
            )
        )
    return ExitCode.DONE if events else ExitCode.NO


def _read_state(
    run: Invocation, key: bytes, events: Sequence[NodeEvent], losses: DataLosses
) -> _State:
    copies = Copies.of(run.engine).inspect(key, timeout_s=run.request_timeout_s)
    cluster_id, logged = run.engine.config.cluster_id, split_lifetimes(events)[-1]
    visible = encode_object(without_expired(copies.merged, copies.now_ms))
    merged = GetResult(key, visible, cluster_id=cluster_id)
    lost = [item.write for item in losses.endangered(logged) if is_lost(item, copies)]
    conflict = to_key_conflict(merged, list(map(parse_write, logged)), cluster_id)
    return _State(copies, merged, conflict, lost)


def _write_document(entry: WriteEffect, lost: Sequence[Write]) -> WriteDocument:
    write = entry.write
    return WriteDocument(
        at=write.at_ms,
        node=write.node,
        op=write.op,
        how=write.how,
        dot=write.dot,
        version=sorted(write.saw.items()),
        unseen=list(write.unseen),
        replaced=[other.dot for other in entry.replaced],
        beside=[other.dot for other in entry.siblings],
        acked=list(write.acked),
        hinted=dict(write.hinted),
        lost=write in lost,
    )


def _print_history(run: Invocation, history: KeyHistory) -> None:
    entries, width = history.entries, terminal_width(sys.stdout)
    with_date = spans_days(int(time.time() * 1000), *(at_ms for at_ms, _ in entries))
    for at_ms, text in entries:
        margin = f"{format_local_time(at_ms, with_date=with_date)}  "
        for fact in text.split("\n"):
            room = max(_TEXT_WIDTH_MIN, width - len(margin))
            for row in wrap_text(escape_unprintable(fact), room) if width else [fact]:
                run.out.line(margin + row)
                margin = " " * len(margin)


def _describe_state(
    run: Invocation, state: _State, history: list[WriteEffect], cause: str
) -> Iterator[str]:
    """Yield a clause that follows the key's name, and then the lines of evidence for it."""
    copies, result = state.copies, state.merged
    clause = _describe_merged(run, state, cause)
    if state.lost:
        yield describe_loss(state.lost)
        if copies.merged.siblings:
            yield f"It {clause}."
    else:
        yield clause
    if len(result.siblings) > 1:
        values = [format_sibling(run.out, sibling) for sibling in result.siblings]
        yield from draw_clocks(state.conflict, {"value": values}, sys.stdout)
        yield from draw_legend([state.conflict], sys.stdout)
    elif result.found and result.type != "value":
        yield from explain_parts(result.siblings[0])
    if result.found:
        yield from _describe_expired(copies)
    yield from _describe_renumbering(copies, history)
    nodes = copies.document.nodes.values()
    if offline := [copy.node for copy in nodes if copy.versions and copy.state != "up"]:
        yield f"This includes the files of {join_with_and(offline)}, which reads cannot reach now."
    yield from _describe_lagging_copies(copies)
    if reads_fall_back(run.engine.config):
        yield from _describe_last_resort(run, result.key)


def _describe_merged(run: Invocation, state: _State, cause: str) -> str:
    """Describe the merge of all copies of the key, in a clause that follows its name."""
    copies, result = state.copies, state.merged
    if len(result.siblings) > 1:
        noun = "siblings" if copies.document.verdict == "siblings" else "concurrent versions"
        return f"has {len(result.siblings)} {noun}" + (f": {cause}" if cause else "")
    if result.found and result.type != "value":
        return f"is {describe_whole(result.siblings[0])}"
    if result.found:
        version = result.siblings[0]
        return f"has one version, {format_dot(version.dot)} = {format_sibling(run.out, version)}"
    if tombstones := stored_object(result).siblings:
        dots = [display_dot(tombstone, copies.merged.context) for tombstone in tombstones]
        return f"was deleted by {format_dots(dots)}"
    if copies.merged.siblings:
        return "has expired"
    nodes = copies.document.nodes.values()
    checked = sort_names(copy.node for copy in nodes if copy.result == "no copy")
    return f"was not found on {join_with_and(checked)}" if checked else "could not be read"


def _describe_expired(copies: KeyCopies) -> Iterator[str]:
    """Name the plain versions that no write has replaced, but that reads no longer return."""
    stored = stored_versions(copies.merged, copies.merged.context, copies.now_ms)
    if dots := [version.dot for version in stored if version.expired and version.type == "value"]:
        yield f"{format_dots(dots)} {'has' if len(dots) == 1 else 'have'} expired."


def _describe_lagging_copies(copies: KeyCopies) -> Iterator[str]:
    """Describe the nodes that differ from the merge. Replicas that differ alike share a clause."""
    diverged: defaultdict[str, list[str]] = defaultdict(list)
    stale: defaultdict[str, list[str]] = defaultdict(list)
    for copy in copies.document.nodes.values():
        if copy.current is None:
            yield f"{copy.node} could not be read, and may hold other versions: {copy.problem}."
        elif copy.rebuilding:
            comparison = "" if copy.current else f" ({describe_comparison(copies, copy)})"
            yield f"{describe_rebuild(copy)}{comparison}."
        elif copy.versions and concurrent_dots(copies, copy):
            diverged[format_dots([version.dot for version in copy.versions])].append(copy.node)
        elif copy.role == "replica" and not copy.current:
            stale[describe_comparison(copies, copy)].append(copy.node)
    if diverged:
        places = (f"{dots} on {format_names(nodes)}" for dots, nodes in sorted(diverged.items()))
        yield f"They have not met yet: {'; '.join(places)}."
    for comparison, nodes in stale.items():
        yield f"{describe_state(nodes, 'stale', 'replicas')} ({comparison})."


def _describe_renumbering(copies: KeyCopies, history: list[WriteEffect]) -> Iterator[str]:
    context = copies.merged.context
    in_history = match_dots((effect.write for effect in history), highest_by_actor(context))
    for version in copies.versions:
        dot = display_dot(version, context)
        if in_history.get(dot, dot) != dot:
            yield (
                f"Version {format_dot(dot)} is write {format_dot(in_history[dot])} below, because "
                f"the key's clock or the log lacks an earlier write of {dot[0]}."
            )


def _observe(run: Invocation, key: bytes) -> GetResult:
    """Read the key as `kvctl get` would, but without read repair."""
    with run.connect() as client, stale_reads_default(client, None):
        return observe_key(client, key, explain=True)


def _describe_last_resort(run: Invocation, key: bytes) -> Iterator[str]:
    """Describe a get on a cluster that allows stale reads, unless it has a read quorum."""
    try:
        result = _observe(run, key)
    except (ClusterUnreachableError, UnavailableError) as error:
        yield f"A get fails although allow_stale is on: {error.message}"
        return
    if is_last_resort(result):
        values = ", ".join(format_sibling(run.out, sibling) for sibling in result.siblings)
        yield f"A get has no read quorum: {describe_staleness(result)}."
        yield (
            f"With allow_stale on, it returns the possibly stale copy on "
            f"{join_with_and(sort_names(result.replied))}: {values}"
        )


def _describe_linearizable(run: Invocation, key: bytes) -> str:
    """Return a clause that follows the key's name."""
    try:
        result = _observe(run, key)
    except (ClusterUnreachableError, UnavailableError) as error:
        return f"cannot be read: {error.message}"
    if result.found:
        return f"has revision {result.revision} = {run.out.format_value(result.value)}"
    return "has no value: it was deleted, has expired or was never written"


def _print_timeline(
    run: Invocation, log: KeyLog, history: list[WriteEffect], names: Sequence[str]
) -> None:
    """Draw the events without their keys and actors, and with the dots that the history uses."""
    renumbered = {
        (write.at_ms, write.logged_dot): write for write, *_ in history if write.logged_dot
    }

    def describe(event: NodeEvent) -> str:
        fields = {
            name: value for name, value in event.details().items() if name not in _HIDDEN_FIELDS
        }
        if isinstance(event, KeyWritten) and (write := renumbered.get((event.at_ms, event.dot))):
            fields |= {"dot": write.dot, "version": sorted(write.saw.items())}
            fields |= {"unseen": write.unseen, "reported_as": write.logged_dot}
        elif isinstance(event, ClockTruncated):
            fields["dropped"] = [
                split_actor(entry.rpartition(":")[0])[0] for entry in event.dropped
            ]
        return f"{event.kind}  {format_fields(fields)}".rstrip()

    for line in timeline_text(log.timeline(), names, describe).splitlines():
        run.out.line(escape_line(line.encode()) if not run.out.is_terminal else line)
