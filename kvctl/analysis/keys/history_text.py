"""The history of one key in words: a line for each write, and one more for a conflict.

n1 wrote n1:1 {n1:1}, acked by n1 and n2.
n2 wrote n2:1 {n1:1, n2:1} over n1:1, acked by n2 and n3.
n3 wrote n3:1 {n1:1, n3:1} over n1:1, acked by n1 and n3.
n3:1 had not seen n2:1, because the client's context lacked it.
"""

import heapq
from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter

from kvctl.analysis.event_format import describe_events
from kvctl.analysis.keys.key_history import (
    Write,
    WriteEffect,
    match_dots,
    split_lifetimes,
    trace_history,
)
from kvctl.analysis.keys.stored_records import format_dots
from kvctl.analysis.keys.write_clock import Dot, WriteClock, format_clock
from kvctl.engine.key_copies import display_dot
from kvctl.text.dots import format_dot
from kvctl.text.node_names import join_with_and, sort_names
from kvctl_node.causality.causal_context import CausalContext, highest_by_actor
from kvctl_node.causality.dvvset import Sibling
from kvctl_node.protocol.events import (
    ClockTruncated,
    CopyLost,
    HintDelivered,
    HintStored,
    KeyBatch,
    KeyWritten,
    NodeEvent,
    ReadRepaired,
)

SAME_STEP_MS = 1000
"""Hints that are stored or delivered within this time share a line."""
_UPDATE_VERBS = {
    "increment": "incremented the counter",
    "add": "added to the set",
    "remove": "removed from the set",
}


def history_entries(events: Sequence[NodeEvent]) -> list[tuple[int, str]]:
    """Return the time and description of each of one key's writes and replication steps.

    Entries are in time order, except that writes keep their causal order if clocks disagree.
    """
    history = trace_history(events)
    writes = [
        (effect.write.at_ms, describe_write(effect, handed_off=_handed_off(effect.write, events)))
        for effect in history
    ]
    steps = _replication_steps(events, [effect.write for effect in history])
    others = [(step[0].at_ms, _describe_step(step)) for step in steps]
    return list(heapq.merge(writes, others, key=itemgetter(0)))


# ---------------------------------------------------------------- writes


def describe_write(effect: WriteEffect, *, handed_off: bool = False) -> str:
    """Describe a write, with one sentence per line.

    `handed_off` says that its coordinator had delivered its only copy of the key as a hint.
    """
    write = effect.write
    lines = [f"{write.node} {_describe_action(effect)}, {_describe_acks(write)}."]
    if siblings := [other for other in effect.siblings if _conflicts(write, other)]:
        lines.append(f"{_describe_unseen(write, siblings)}.")
    if merged := [other for other in effect.siblings if other not in siblings]:
        is_deleted = any(item.op == "del" for item in (write, *merged))
        outcome = "the update survives the delete" if is_deleted else "reads combine them"
        lines.append(f"{format_dot(write.dot)} had not seen {_either(merged)}; {outcome}.")
    if write.logged_dot is not None:
        reason = "had handed off its copy" if handed_off else "had no record of its earlier writes"
        lines.append(f"{write.node} {reason}, so it reported {format_dot(write.logged_dot)}.")
    return "\n".join(lines)


def _describe_action(effect: WriteEffect) -> str:
    write, dot = effect.write, format_dot(effect.write.dot)
    if write.how == "paxos":
        noun = "delete" if write.op == "del" else write.update or "write"
        return f"committed the {noun} as revision {write.dot[1]}"
    if write.how == "update":
        return f"{_UPDATE_VERBS.get(write.update, 'updated the key')} as {dot}"
    words = ["wrote tombstone" if write.op == "del" else "wrote", dot]
    if write.has_own_clock:
        words.append(_format_own_clock(effect))
    if write.is_retry:
        words.append("(a retry, whose first attempt is not in the log)")
    elif effect.seen:
        words.append(f"over {format_dots(sorted(other.dot for other in effect.seen))}")
    elif write.seen_count > 1:
        words.append("over writes that are not in the log")
    if attempts := effect.earlier_attempts:
        words.append(f"(the client's retry of {format_dots([item.dot for item in attempts])})")
    return " ".join(words)


def _format_own_clock(effect: WriteEffect) -> str:
    """Format a write's clock, without its gaps if the line about its siblings names them all."""
    write = effect.write
    gaps = sum(write.saw.values()) - write.seen_count
    named = sum(count <= write.saw.get(node, 0) for node, count in _dots(effect.siblings))
    return format_clock(WriteClock(saw=write.saw) if named == gaps else write)


def _describe_acks(write: Write) -> str:
    nodes = [
        f"{node} (for {write.hinted[node]})" if node in write.hinted else node
        for node in sort_names(write.acked)
    ]
    acks = f"acked by {join_with_and(nodes) or 'no replica'}"
    return acks if write.is_sure else f"{acks}; the client got an unknown outcome"


def _handed_off(write: Write, events: Sequence[NodeEvent]) -> bool:
    """Return whether a fallback node had delivered a hint since it last coordinated a write.

    It then drops its copy of the key, and with it the count of its own writes.
    """
    if write.logged_dot is None or write.node not in write.hinted:
        return False
    earlier = (event for event in events if event.node == write.node and event.at_ms < write.at_ms)
    steps = [event for event in earlier if isinstance(event, KeyWritten | HintDelivered)]
    return bool(steps) and isinstance(steps[-1], HintDelivered)


# ---------------------------------------------------------------- conflicts


def describe_conflict(
    events: Sequence[NodeEvent], versions: Iterable[Sibling], context: CausalContext
) -> str:
    """Say why a key's `versions` conflict, or return "" if its `events` do not show it.

    The answer is about the latest write that had not seen some of the others.
    """
    history = trace_history(split_lifetimes(events)[-1])
    in_history = match_dots((effect.write for effect in history), highest_by_actor(context))
    dots = {in_history.get(display_dot(version, context)) for version in versions}
    for write, _, siblings, *_ in reversed(history):
        others = [other for other in siblings if other.dot in dots and _conflicts(write, other)]
        if write.dot in dots and others:
            return _describe_unseen(write, others)
    return ""


def _conflicts(write: Write, other: Write) -> bool:
    """Return whether two concurrent writes can become siblings. Updates of one type merge."""
    if "update" not in (write.how, other.how):
        return True
    if "del" in (write.op, other.op):
        return False
    is_same_type = (write.update == "increment") == (other.update == "increment")
    return write.how != other.how or not is_same_type


def _describe_unseen(write: Write, others: Sequence[Write]) -> str:
    fact = f"{format_dot(write.dot)} had not seen {_either(others)}"
    reason = _find_reason(write, others)
    return f"{fact}, because {reason}" if reason else fact


def _find_reason(write: Write, others: Sequence[Write]) -> str:
    """Say why `write` had not seen `others`, or return "" if the events do not show it."""
    if write.how == "blind":
        return "it was a blind write"
    if write.how == "context":
        return f"the client's context lacked {'it' if len(others) == 1 else 'them'}"
    if write.how not in ("overwrite", "update"):
        return ""
    if cut := _describe_cut(write, others):
        return cut
    for other in reversed(others):
        if cut := _describe_cut(other, [write]):
            return f"{cut} when it wrote {format_dot(other.dot)}"
    if not write.is_sure:
        return ""  # An unconfirmed write may simply have failed to replace the other versions.
    return f"the writes overlapped or {write.node} read stale replicas"


def _describe_cut(write: Write, others: Sequence[Write]) -> str:
    """Name any holders of `others` that the coordinator of `write` had to do without."""
    holders = {node for other in others for node in (other.node, *other.acked)}
    if unreachable := sort_names(holders.intersection(write.away)):
        return f"{write.node} could not reach {' or '.join(unreachable)}"
    if bypassed := sort_names(holders.intersection(write.bypassed)):
        return f"{write.node} bypassed {join_with_and(bypassed)} as too slow"
    return ""


def _dots(writes: Sequence[Write]) -> list[Dot]:
    return [write.dot for write in writes]


def _either(writes: Sequence[Write]) -> str:
    return " or ".join(map(format_dot, _dots(writes)))


# ---------------------------------------------------------------- replication


def _replication_steps(
    events: Sequence[NodeEvent], writes: Sequence[Write]
) -> Iterator[list[NodeEvent]]:
    """Yield the events between the writes, in a list for each line.

    A hint that counted as an acknowledgment is left to the line of its write.
    """
    acks = [(write.at_ms, write.hinted) for write in writes if write.hinted]
    step: list[NodeEvent] = []
    for event in events:
        if isinstance(event, HintStored) and any(
            hinted.get(event.node) == event.target and abs(event.at_ms - at_ms) <= SAME_STEP_MS
            for at_ms, hinted in acks
        ):
            continue
        is_shown = isinstance(event, KeyBatch | ReadRepaired | ClockTruncated | CopyLost)
        if step and (is_shown or isinstance(event, KeyWritten)) and not _continues(step[0], event):
            yield step
            step = []
        if is_shown:
            step.append(event)
    if step:
        yield step


def _continues(first: NodeEvent, event: NodeEvent) -> bool:
    is_same_kind = isinstance(first, HintStored | HintDelivered) and type(event) is type(first)
    return is_same_kind and event.at_ms - first.at_ms <= SAME_STEP_MS


def _describe_step(step: Sequence[NodeEvent]) -> str:
    if not isinstance(step[0], HintStored | HintDelivered):
        return f"{describe_events(step)}."
    verb, relation = ("stored", "for") if isinstance(step[0], HintStored) else ("delivered", "to")
    hints = dict.fromkeys(f"{event.node} {relation} {event.subject}" for event in step)
    return f"{'Hint' if len(hints) == 1 else 'Hints'} {verb}: {', '.join(hints)}."
