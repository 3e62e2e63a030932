"""`kvctl why`: reconstruct the write history of a key from the events of all nodes."""

import time
from collections.abc import Iterable, Iterator, Sequence
from typing import Annotated, NamedTuple

from kvctl.analysis.diagrams.space_time import format_local_time, spans_days, timeline_text
from kvctl.analysis.event_format import format_fields
from kvctl.analysis.keys.copy_table import concurrent_dots, describe_comparison, describe_rebuild
from kvctl.analysis.keys.key_conflict import find_version_clocks
from kvctl.analysis.keys.key_history import (
    Write,
    WriteEffect,
    match_dots,
    parse_write,
    split_lifetimes,
    trace_history,
)
from kvctl.analysis.keys.key_log import KeyLog
from kvctl.analysis.keys.lost_writes import DataLosses, describe_loss, is_lost
from kvctl.analysis.keys.stored_records import format_dots
from kvctl.analysis.keys.typed_values import explain_parts
from kvctl.analysis.keys.version_clocks import VersionClocks, clock_documents, describe_versions
from kvctl.cli.context import Invocation
from kvctl.cli.registration import command
from kvctl.cli.render.siblings import describe_dot, format_sibling
from kvctl.client.arguments import check_key
from kvctl.client.client import stale_reads_default
from kvctl.client.observing import observe_key
from kvctl.client.results import GetResult, stored_object
from kvctl.client.stale_reads import describe_staleness, is_last_resort
from kvctl.cluster.config.quorum_overlap import reads_fall_back
from kvctl.engine.capabilities import Capability
from kvctl.engine.key_copies import KeyCopies, display_dot
from kvctl.engine.operator_events import OPERATOR
from kvctl.engine.roles import Copies
from kvctl.errors import ClusterUnreachableError, ExitCode
from kvctl.processes.logs import logged_nodes, read_events
from kvctl.schemas.data import StoryDocument, WriteDocument
from kvctl.terminal.output import escape_line
from kvctl.text.dots import format_dot
from kvctl.text.node_names import join_with_and, sort_names
from kvctl_node.advice import Advice
from kvctl_node.causality.causal_context import highest_by_actor, split_actor
from kvctl_node.causality.dvvset import encode_object
from kvctl_node.causality.expiry import without_expired
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.events import ClockTruncated, KeyWritten, NodeEvent

_HIDDEN_FIELDS = ("key", "keys", "actors")


class _State(NamedTuple):
    """What the nodes hold of a key that is not linearizable, and what the logs add to that."""

    copies: KeyCopies
    merged: GetResult
    """What a read of every copy would return."""
    clocks: VersionClocks
    lost: Sequence[Write]


@command("why", needs=Capability.KEY_HISTORY)
def why(
    run: Invocation,
    key: Annotated[bytes, "KEY", "Key to explain; it may have been deleted."],
    *,
    diagram: Annotated[bool, "Draw the events as a timeline with one column per node."] = False,
) -> ExitCode:
    """Explain the write history of a key.

    Shows which node coordinated each write, the write's own vector clock, how siblings were created
    and resolved, and when hints were stored and delivered. For a linearizable key, it shows each
    revision, and for a counter or a set, each update. It ends with the key's current state, any
    stale replicas and any acknowledged write that is lost, for which it reads the nodes as
    `kvctl inspect` does. A linearizable key is read from a quorum instead.

    Under heavy load, nodes record only a sample of the writes, and they delete old events. The
    event for a batch of hints or repairs names only some of its keys. A note says when the history
    can be incomplete. Exits with code 1 if no events are recorded for the key, even if it exists.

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
    events, history = log.events, trace_history(log.events)
    is_linearizable = text.startswith(tuple(config.linearizable))
    state = None if is_linearizable else _read_state(run, key, events, losses)
    now = _describe_state(run, state, history) if state else _describe_linearizable_key(run, key)
    if run.out.is_json:
        clocks, lost = (state.clocks, state.lost) if state else ({}, ())
        writes = [_write_document(entry, lost) for entry in history]
        run.out.json_line(StoryDocument(text, writes, clock_documents(clocks)))
    elif diagram:
        _print_timeline(run, log, history, names)
        _print_entry(run, "now", now)
    else:
        _print_history(run, log, history, now)
    if not events:
        run.out.note("no events found for this key")
    for cause in log.notes():
        run.out.note(f"the history can be incomplete: {cause}")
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
    clocks = find_version_clocks(merged, list(map(parse_write, logged)), cluster_id)
    lost = [item.write for item in losses.endangered(logged) if is_lost(item, copies)]
    return _State(copies, merged, clocks, lost)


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


def _print_history(
    run: Invocation, log: KeyLog, history: list[WriteEffect], current_state: Iterable[str]
) -> None:
    entries, now_ms = log.entries(), int(time.time() * 1000)
    with_date = spans_days(now_ms, *(at_ms for at_ms, _ in entries))
    for at_ms, text in entries:
        _print_entry(run, format_local_time(at_ms, with_date=with_date), text.split("\n"))
    now = "now".ljust(len(format_local_time(now_ms, with_date=with_date)))
    _print_entry(run, now, current_state)
    if history and history[-1].write.how not in ("paxos", "update"):
        last = format_dot(history[-1].write.dot)
        run.out.note_if_table(f"{describe_dot(last)}; see `kvctl help vector clock`")


def _print_entry(run: Invocation, when: str, facts: Iterable[str]) -> None:
    """Print one fact per line, with the time in front of the first."""
    for index, fact in enumerate(facts):
        run.out.wrapped_line(f"{'' if index else when:<{len(when)}}  {fact}")


def _describe_state(run: Invocation, state: _State, history: list[WriteEffect]) -> Iterator[str]:
    """Describe the merge of all copies of the key, and the nodes that differ from it."""
    copies, result = state.copies, state.merged
    nodes = copies.document.nodes.values()
    if result.found:
        is_met = copies.document.verdict == "siblings"
        yield from _describe_values(run, result, "siblings" if is_met else "concurrent versions")
        if copies.document.verdict == "concurrent":
            yield "No node that was read holds them all; they become siblings when they meet."
        yield from describe_versions(state.clocks)
        yield from _describe_renumbering(copies, history)
    elif stored_object(result).siblings:
        yield "The key was deleted; the newest version that was found is a tombstone."
    elif copies.merged.siblings:
        yield "The newest data that was found has expired."
    elif checked := sort_names(copy.node for copy in nodes if copy.result == "no copy"):
        yield f"The key was not found on {join_with_and(checked)}."
    yield from describe_loss(state.lost)
    if offline := [copy.node for copy in nodes if copy.versions and copy.state != "up"]:
        yield f"This includes the files of {join_with_and(offline)}, which reads cannot reach now."
    yield from _describe_lagging_copies(copies)
    if reads_fall_back(run.engine.config):
        yield from _describe_last_resort(run, result.key)


def _describe_lagging_copies(copies: KeyCopies) -> Iterator[str]:
    for copy in copies.document.nodes.values():
        if copy.current is None:
            yield f"{copy.node} could not be read, and may hold other versions: {copy.problem}."
        elif copy.rebuilding:
            comparison = "" if copy.current else f" ({describe_comparison(copies, copy)})"
            yield f"{describe_rebuild(copy)}{comparison}."
        elif copy.role == "replica" and concurrent_dots(copies, copy):
            held = format_dots([version.dot for version in copy.versions])
            yield f"{copy.node} has {held} ({describe_comparison(copies, copy)})."
        elif copy.role == "replica" and not copy.current:
            yield f"{copy.node} is stale ({describe_comparison(copies, copy)})."


def _describe_renumbering(copies: KeyCopies, history: list[WriteEffect]) -> Iterator[str]:
    context = copies.merged.context
    in_history = match_dots((effect.write for effect in history), highest_by_actor(context))
    for version in copies.versions:
        dot = display_dot(version, context)
        if in_history.get(dot, dot) != dot:
            yield (
                f"Version {format_dot(dot)} is write {format_dot(in_history[dot])} above; "
                f"the numbers differ because {dot[0]} lost data."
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
        yield from _describe_stale_read(run, result)


def _describe_stale_read(run: Invocation, result: GetResult) -> Iterator[str]:
    values = ", ".join(format_sibling(run.out, sibling) for sibling in result.siblings)
    yield f"A get has no read quorum: {describe_staleness(result)}."
    yield (
        f"With allow_stale on, it returns the possibly stale copy on "
        f"{join_with_and(sort_names(result.replied))}: {values}"
    )


def _describe_linearizable_key(run: Invocation, key: bytes) -> Iterator[str]:
    try:
        result = _observe(run, key)
    except (ClusterUnreachableError, UnavailableError) as error:
        yield f"The key cannot be read: {error.message}"
        return
    if result.found:
        yield from _describe_values(run, result, "concurrent versions")
    else:
        yield "The key has no value: it was deleted, has expired or was never written."


def _describe_values(run: Invocation, result: GetResult, plural: str) -> Iterator[str]:
    """Describe the versions of a key. `plural` is the name for several of them."""
    versions = [
        f"{format_dot(sibling.dot)} = {format_sibling(run.out, sibling)}"
        for sibling in result.siblings
    ]
    if result.revision:
        yield f"The key has revision {result.revision}: {run.out.format_value(result.value)}"
    elif result.type in ("counter", "set"):
        yield f"The key holds a {result.type}, which reads combine from these parts:"
        yield from explain_parts(result.siblings[0])
    elif len(versions) == 1:
        yield f"The key has one version: {versions[0]}"
    else:
        yield f"The key has {len(versions)} {plural}: {', '.join(versions)}"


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
