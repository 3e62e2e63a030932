"""One row for each replica: whether it counted toward a quorum, and what it did."""

from collections.abc import Iterator
from typing import NamedTuple

from kvctl.cli.request_explanation.evidence import (
    Evidence,
    all_groups,
    find_tally,
    replicas_in_move,
)
from kvctl.cli.request_explanation.records import Standing, compare, describe_record
from kvctl.cli.request_explanation.storage_paths import describe_read_path, describe_write_path
from kvctl.text.node_names import join_with_and, sort_names
from kvctl_node.protocol.request_facts import Exchange, RequestFacts
from kvctl_node.protocol.storage_paths import ReadPath, WritePath

_REMARKS = {
    Standing.STALE: "which is stale",
    Standing.INCOMPLETE: "which lacks part of the result",
    Standing.MISSED: "which the result misses",
}


class Row(NamedTuple):
    """What one node did for a request."""

    node: str
    counted: str
    """`yes` or `no`, or the quorums that the node counted toward if the request had two."""
    text: str


def build_rows(evidence: Evidence, facts: RequestFacts) -> list[Row]:
    """Return a row for each primary replica, followed by the other nodes that took part."""
    involved = {*facts.planned, *facts.writes}
    if evidence.operation != "read" or facts.paxos_rounds is not None:
        involved |= replicas_in_move(facts)  # An unreachable one is not in the plan.
    non_primaries = involved - set(facts.primaries)
    return [
        Row(node, _describe_counted(facts, node), "; ".join(_clauses(evidence, facts, node)))
        for node in (*sort_names(facts.primaries), *sort_names(non_primaries))
    ]


def has_stored(evidence: Evidence, write: Exchange) -> bool:
    """Return whether a node is known to have stored a write, even if its acknowledgment is lost."""
    if write.reply != "none":
        return write.reply == "done"
    span = evidence.span_of(write)
    if span is None or span.error:
        return False
    if span.name != "accept":
        return True
    # The span has no error even if the node refused the proposal in favor of a higher ballot, so
    # only a commit log batch shows that the node stored it.
    path = WritePath.from_attributes(span.attributes)
    return path is not None and path.sequence > 0


def _find_write_path(evidence: Evidence, write: Exchange) -> WritePath | None:
    span = evidence.span_of(write)
    return None if span is None else WritePath.from_attributes(span.attributes)


def _describe_counted(facts: RequestFacts, node: str) -> str:
    reads, writes = find_tally(facts, "read"), find_tally(facts, "write")
    if reads is None or writes is None:
        return "yes" if facts.tallies and node in facts.tallies[0].counted else "no"
    if node in reads.counted:
        return "R and W" if node in writes.counted else "R only"
    return "W only" if node in writes.counted else "no"


def _clauses(evidence: Evidence, facts: RequestFacts, node: str) -> Iterator[str]:
    if node in facts.stand_ins:
        yield f"fallback node for {facts.stand_ins[node]}"
    if role := _describe_role_in_move(facts, node):
        yield role
    read, write = facts.reads.get(node), facts.writes.get(node)
    if read is None and write is None:
        yield _describe_not_contacted(facts, node)
    is_repair = evidence.operation == "read" and facts.paxos_rounds is None
    # If a node did not reply to the write either, its silence is described only once.
    if read is not None and (read.reply != "none" or write is None or is_repair):
        yield from _describe_read(evidence, facts, node, read)
    if write is not None and is_repair:
        yield _describe_repair(evidence, write)
    elif write is not None:
        yield from _describe_write(evidence, facts, node, write)


def _describe_role_in_move(facts: RequestFacts, node: str) -> str:
    """Return the node's role if it is in only one replica set of a moving range, or else ""."""
    if facts.old_and_new is None:
        is_in_second_set = node not in facts.primaries and node not in facts.stand_ins
        return "replica of the range while it moves" if is_in_second_set else ""
    old, new = facts.old_and_new
    if node in new and node not in old:
        return "incoming replica"
    return "outgoing replica" if node in old and node not in new else ""


def _find_excluding_dc(facts: RequestFacts, node: str) -> str:
    """Return the only data center that counts if the node is known to be outside it, or else ""."""
    groups = all_groups(facts)
    if not groups or any(node in group.eligible for group in groups):
        return ""
    return groups[0].dc


def _describe_not_contacted(facts: RequestFacts, node: str) -> str:
    if node in facts.unreachable:
        return f"not contacted, because {facts.coordinator} considers it unreachable"
    if node not in facts.planned:
        return "not contacted, because the consistency level reads another data center"
    return "not used, because the request failed first"


def _describe_silence(facts: RequestFacts, node: str, reply: str) -> str:
    """Say why the coordinator has no `reply` from a node, without guessing what the node did."""
    if any(node in tally.failed for tally in facts.tallies):
        return f"{facts.coordinator} lost contact with it before any {reply} arrived"
    if facts.timed_out:
        return f"no {reply} reached {facts.coordinator} before the deadline"
    return f"{facts.coordinator} did not wait for it, and has received no {reply}"


def _describe_lateness(facts: RequestFacts, reply: str) -> str:
    if facts.timed_out:
        return f"its {reply} came after the deadline"
    if facts.error:
        return f"its {reply} came after the request had failed"
    return f"its {reply} came too late to count"


def _describe_read(
    evidence: Evidence, facts: RequestFacts, node: str, read: Exchange
) -> Iterator[str]:
    if read.reply == "none":
        yield _describe_silence(facts, node, "response")
        return
    if read.reply == "rejected":
        yield f"rejected the request: {read.reason}"
        return
    returned = f"returned {describe_record(read.content or b'', facts)}"
    has_result = evidence.operation == "read" and not facts.error and facts.paxos_rounds is None
    if has_result and read.content:
        standing = compare(read.content, facts.content)
        if standing in _REMARKS:
            returned += f", {_REMARKS[standing]}"
    span = evidence.span_of(read)
    path = None if span is None else ReadPath.from_attributes(span.attributes)
    yield returned
    if not read.is_authoritative:
        yield _describe_doubt(facts, node, read)
    if path is not None and evidence.operation == "read":
        yield from describe_read_path(path)
    if read.is_late and (evidence.operation == "read" or node not in facts.writes):
        yield _describe_lateness(facts, "response")


def _describe_doubt(facts: RequestFacts, node: str, exchange: Exchange) -> str:
    """Say why a response that is not authoritative cannot count toward R."""
    if node not in facts.primaries and not exchange.content:
        return "only a primary replica can confirm that a key is absent"
    return "it is rebuilding or its record is corrupt, so it cannot count toward R"


def _describe_repair(evidence: Evidence, repair: Exchange) -> str:
    if repair.reply == "rejected":
        return f"rejected the read repair: {repair.reason}"
    if not has_stored(evidence, repair):
        return "was sent a read repair, but has not confirmed it"
    path = _find_write_path(evidence, repair)
    if path is not None and not path.sequence:
        return "received a read repair, which did not change its record"
    if repair.reply == "done" and not repair.is_late:
        return "repaired before the read returned"
    return "repaired by this read"


def _describe_write(
    evidence: Evidence, facts: RequestFacts, node: str, write: Exchange
) -> Iterator[str]:
    subject = "the write" if facts.paxos_rounds is None else "the proposal"
    span = evidence.span_of(write)
    reason = write.reason
    if not reason and write.reply == "none" and span is not None:
        reason = span.error  # The node's own span shows a rejection that never arrived.
    if reason:
        yield f"rejected {subject}: {reason}"
        return
    if write.content is not None and node not in facts.reads:
        yield f"had {describe_record(write.content, facts)}"
        if not write.is_authoritative:
            yield _describe_doubt(facts, node, write)
    if has_stored(evidence, write):
        path = _find_write_path(evidence, write)
        yield describe_write_path(path, subject)
        if path is not None and path.hints:
            yield f"its record has a hint for {join_with_and(path.hints)}"
    dc = _find_excluding_dc(facts, node)
    if write.reply == "none":
        yield _describe_silence(facts, node, "acknowledgment")
    if dc:
        yield f"only data center {dc} counts at this consistency level"
    elif write.is_late:
        yield _describe_lateness(facts, "acknowledgment")
