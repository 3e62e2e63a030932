"""Descriptions of the records that replicas returned, in comparison with the result of a read."""

from enum import Enum

from kvctl.terminal.output import escape_line
from kvctl.text.dots import format_dot
from kvctl.text.node_names import join_with_and
from kvctl.text.plural import pluralize
from kvctl_node.causality.causal_context import CausalContext, fold_dot
from kvctl_node.causality.crdt import elements_of, total_of
from kvctl_node.causality.dvvset import (
    Sibling,
    StoredObject,
    ValueType,
    decode_object,
    merge_objects,
)
from kvctl_node.causality.expiry import has_expired
from kvctl_node.causality.register import is_proposal, to_proposal
from kvctl_node.protocol.request_facts import VALUE_PREVIEW_BYTES, RequestFacts

VERSIONS_SHOWN_MAX = 3


class Standing(Enum):
    """How a replica's record compares with the merged result of a read."""

    CURRENT = "current"
    STALE = "stale"
    """The result supersedes all its versions."""
    INCOMPLETE = "incomplete"
    """It has only some of the result's versions."""
    MISSED = "missed"
    """It has a version that the result neither includes nor supersedes."""


def compare(content: bytes, result: bytes) -> Standing:
    """Compare an encoded record with the encoded result of a read. b"" is a missing record."""
    if not content:
        return Standing.STALE if result else Standing.CURRENT
    if not result:
        return Standing.MISSED
    held, merged = decode_object(content), decode_object(result)
    held_dots, result_dots = _dots(held), _dots(merged)
    # A merge drops the versions that the result supersedes, so any that it adds were missed.
    missed_dots = _dots(merge_objects(merged, held, ())) - result_dots
    if missed_dots:
        return Standing.MISSED
    if held_dots >= result_dots:
        return Standing.CURRENT
    return Standing.INCOMPLETE if held_dots & result_dots else Standing.STALE


def _dots(stored: StoredObject) -> set[tuple[str, int]]:
    return {(sibling.actor, sibling.counter) for sibling in stored.siblings}


def describe_record(content: bytes, facts: RequestFacts) -> str:
    """Describe an encoded record as a noun phrase, such as `'alice' (n1:2)`."""
    if not content:
        return "no record"
    stored, now_ms = decode_object(content), facts.wall_ms
    if is_proposal(stored):
        return _describe_proposal(stored, now_ms)
    # A dot's number depends on the context, so number the dots as the result of the read does.
    context = stored.context
    if facts.content:
        context = context.union(decode_object(facts.content).context)
    plain = [sibling for sibling in stored.siblings if sibling.type is ValueType.VALUE]
    parts = [_describe_version(sibling, context, now_ms) for sibling in plain[:VERSIONS_SHOWN_MAX]]
    if len(plain) > VERSIONS_SHOWN_MAX:
        parts.append(pluralize(len(plain) - VERSIONS_SHOWN_MAX, "more version"))
    for kind in (ValueType.COUNTER, ValueType.SET):
        if typed := [sibling for sibling in stored.siblings if sibling.type is kind]:
            parts.append(_describe_typed(typed, kind, now_ms))
    return join_with_and(parts)


def _describe_version(sibling: Sibling, context: CausalContext, now_ms: int) -> str:
    dot = format_dot(fold_dot(sibling.dot, context))
    if sibling.value is None:
        return f"a tombstone ({dot})"
    expired = ", expired" if has_expired(sibling, now_ms) else ""
    return f"{_quote(sibling.value)} ({dot}{expired})"


def _describe_typed(siblings: list[Sibling], kind: ValueType, now_ms: int) -> str:
    live = [sibling for sibling in siblings if not has_expired(sibling, now_ms)]
    if not live:
        return f"an expired {kind.label}"
    if kind is ValueType.COUNTER:
        return f"a counter at {total_of(live)}"
    return f"a set of {pluralize(len(elements_of(live)), 'element')}"


def _describe_proposal(stored: StoredObject, now_ms: int) -> str:
    proposal = to_proposal(stored)
    if proposal.value is None:
        return f"no value (ballot {proposal.ballot})"
    expired = ", expired" if proposal.has_expired(now_ms) else ""
    return f"{_quote(proposal.value)} (revision {proposal.revision}{expired})"


def _quote(value: bytes) -> str:
    ellipsis = "..." if len(value) > VALUE_PREVIEW_BYTES else ""
    return f"'{escape_line(value[:VALUE_PREVIEW_BYTES])}'{ellipsis}"
