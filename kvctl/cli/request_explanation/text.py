"""The layout of an explanation: the outcome, the quorum, one row per replica, and any caveats."""

from collections.abc import Iterator, Sequence

from kvctl.cli.render.trace import is_coordination
from kvctl.cli.request_explanation.evidence import Evidence, all_groups, find_tally
from kvctl.cli.request_explanation.outcome import describe_blind_spots, describe_outcome
from kvctl.cli.request_explanation.rows import Row, build_rows
from kvctl.cli.request_explanation.storage_paths import (
    describe_read_path,
    describe_write_path,
    read_paths,
    write_paths,
)
from kvctl.client import GetResult
from kvctl.text.node_names import sort_names
from kvctl.text.plural import pluralize
from kvctl.text.wrap import wrap_text
from kvctl_node.errors import StoreError
from kvctl_node.protocol.request_facts import GroupTally, RequestFacts, Tally

_HEADINGS = Row("NODE", "COUNTED", "WHAT HAPPENED")
_TEXT_WIDTH_MIN = 30
_UNITS = {
    "read": ("R=", "response"),
    "write": ("W=", "acknowledgment"),
    "repair": ("", "replica"),
}
"""For the quorum of each step, the label that precedes its size and the noun that follows it."""


def explain_request(evidence: Evidence, width: int = 0) -> Iterator[str]:
    """Yield the lines of an explanation. The rows are wrapped to `width` cells unless it is 0."""
    answer, *remarks = describe_outcome(evidence)
    yield answer
    for reason in evidence.redirects:
        yield f"The {evidence.operation} was redirected: {reason}."
    facts = evidence.facts
    if facts is None:
        yield _describe_missing_facts(evidence)
        rows = _rows_without_facts(evidence)
    else:
        yield from _introduce(evidence, facts)
        rows = build_rows(evidence, facts)
    yield from _format_table(rows, width)
    yield from remarks
    if facts is not None and _raises_overlap_question(evidence, facts):
        yield "See `kvctl help guarantees` for what R+W > N does and does not ensure."


def _raises_overlap_question(evidence: Evidence, facts: RequestFacts) -> bool:
    """Return whether a request met its R or W, and yet a read could miss a write."""
    outcome = evidence.outcome
    if isinstance(outcome, StoreError) or facts.paxos_rounds is not None:
        return False
    if any(group.dc for group in all_groups(facts)):
        return False  # The consistency level replaces R and W.
    if isinstance(outcome, GetResult):
        return any(describe_blind_spots(outcome, facts))
    return any(node in facts.stand_ins for node in outcome.acked)


def _introduce(evidence: Evidence, facts: RequestFacts) -> Iterator[str]:
    coordinator, operation = facts.coordinator, evidence.operation
    forwarded = f" that {facts.forwarder} forwarded" if facts.forwarder else ""
    role = f"{coordinator} coordinated the {operation}{forwarded} (token range {facts.partition})"
    if facts.paxos_rounds is None and facts.tallies:
        needs = [_describe_quorum(facts, tally) for tally in facts.tallies]
        yield f"{role} and needed {', and '.join(needs)}."
    else:
        yield f"{role}."
    if facts.paxos_rounds is not None:
        yield _describe_paxos_quorum(facts)
    if _was_retried(evidence):
        yield "The request took more than one attempt, and the rows describe only this one."


def _was_retried(evidence: Evidence) -> bool:
    """Return whether the client or any node knows of a second attempt, other than a redirect."""
    root = evidence.spans[0]
    received = sum(span.parent == root.id for span in evidence.spans)
    has_resent = root.attributes.get("kvctl.attempts", 1) != 1
    return has_resent or received > 1 + len(evidence.redirects) or len(evidence.attempts) > 1


def _describe_quorum(facts: RequestFacts, tally: Tally) -> str:
    """Describe what a quorum needed, such as `R=2 responses`."""
    letter, unit = _UNITS[tally.step]
    first = tally.groups[0]
    suffix = ""
    if tally.step == "repair":
        suffix = " to hold the result (blocking read repair)"
    elif tally.step == "read" and find_tally(facts, "write") is not None:
        suffix = " with the key's versions"
    elif tally.step == "read" and first.needed != facts.r:
        letter, suffix = "", f" (N-R+1, for blocking read repair with R={facts.r})"
    reading, second = _split_by_replica_set(tally)
    text = _describe_groups(reading, unit)
    if not first.dc:
        text = letter + text
    if second and facts.old_and_new is None:
        text += f" plus {_describe_groups(second)} among the range's other replicas"
    elif second and facts.old_and_new is not None:
        old, new = facts.old_and_new
        sets = [
            f"the old replicas ({', '.join(sort_names(old))})",
            f"the new replicas ({', '.join(sort_names(new))})",
        ]
        if set(facts.primaries) != set(old):  # Reads have switched to the new replicas.
            sets.reverse()
        text += f" from {sets[0]} and {_describe_groups(second)} from {sets[1]}"
    return text + suffix + (", because the range is moving" if second else "")


def _split_by_replica_set(tally: Tally) -> tuple[list[GroupTally], list[GroupTally]]:
    """Return the groups of the replica set that serves reads, and those of the second set.

    The second set of a moving range begins with the first group that adds no new data center.
    """
    for index, group in enumerate(tally.groups):
        earlier_dcs = [earlier.dc for earlier in tally.groups[:index]]
        if earlier_dcs and (not group.dc or group.dc in earlier_dcs):
            return tally.groups[:index], tally.groups[index:]
    return tally.groups, []


def _describe_groups(groups: Sequence[GroupTally], unit: str = "") -> str:
    """Return a text such as `2 responses in data center a plus 2 in data center b`."""
    parts: list[str] = []
    for group in groups:
        count = pluralize(group.needed, unit) if unit and not parts else str(group.needed)
        parts.append(f"{count} in data center {group.dc}" if group.dc else count)
    return " plus ".join(parts)


def _describe_paxos_quorum(facts: RequestFacts) -> str:
    if not facts.tallies:
        return "The key is linearizable, and no Paxos round was started."
    tally, replicas = facts.tallies[0], len(facts.primaries)
    needed = tally.groups[0].needed
    quorum = "a majority" if needed == replicas // 2 + 1 else "the requested quorum"
    moving = ""
    if len(tally.groups) > 1:
        moving = f", plus {tally.groups[1].needed} in the other replica set of the moving range"
    return (
        f"The key is linearizable, so each Paxos round needed {quorum}, {needed} of {replicas}"
        f"{moving}. COUNTED refers to the last round ({tally.step})."
    )


def _describe_missing_facts(evidence: Evidence) -> str:
    outcome, operation = evidence.outcome, evidence.operation
    if isinstance(outcome, StoreError):
        coordinators = [span.process for span in evidence.spans if is_coordination(span)]
    else:
        coordinators = [outcome.coordinator]
    if not coordinators:  # For example, the node rejected the request before it began.
        return f"No node reported that it coordinated the {operation}."
    return (
        f"{coordinators[-1]} coordinated the {operation}, but did not report the details; it may "
        "be slow or down."
    )


def _rows_without_facts(evidence: Evidence) -> list[Row]:
    """Return rows for the nodes that the client's result names, with their storage paths."""
    outcome = evidence.outcome
    if isinstance(outcome, StoreError):
        return []
    if isinstance(outcome, GetResult):
        return [
            Row(node, "yes", "; ".join(describe_read_path(path)) if path else "responded")
            for node, path in read_paths(evidence.spans, outcome.replied).items()
        ]
    paths = write_paths(evidence.spans, outcome)
    return [
        Row(node, "yes", describe_write_path(paths[node], "the write"))
        for node in sort_names(outcome.acked)
    ]


def _format_table(rows: Sequence[Row], width: int) -> Iterator[str]:
    if not rows:
        return
    rows = [_HEADINGS, *rows]
    node_width = max(len(row.node) for row in rows)
    counted_width = max(len(row.counted) for row in rows)
    for row in rows:
        prefix = f"  {row.node:<{node_width}}  {row.counted:<{counted_width}}  "
        text_width = width - len(prefix)
        lines = wrap_text(row.text, text_width) if text_width >= _TEXT_WIDTH_MIN else [row.text]
        yield prefix + lines[0]
        yield from (" " * len(prefix) + line.lstrip() for line in lines[1:])
