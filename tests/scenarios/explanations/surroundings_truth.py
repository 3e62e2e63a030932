"""Checks of what explanations and `where` say about data centers, moving ranges and clocks.

They compare the text with the topology in the coordinator's consensus log, the hosts' clocks, and
the messages that the nodes exchanged.
"""

import re

from kvctl.extensions.simulated_cluster.hosts import WALL_START_MS
from kvctl.schemas.cluster import PlaceDocument
from kvctl_node.errors import StoreError
from kvctl_node.ring.node_spec import MemberRole
from kvctl_node.topology.cluster_map import ClusterMap
from tests.scenarios.explanations.explained_cluster import KEY, Explained
from tests.scenarios.explanations.truth import ACKS, READS, WRITES, Attempt, names_in

CLOCK_TOLERANCE_MS = 1000
_SET = r"{} (?:replicas )?\(([^)]*)\)"


def check_surroundings(explained: Explained) -> None:
    """Check the statements about data centers, moving ranges and clocks in an explanation."""
    if explained.evidence.facts is None:
        return
    attempt = Attempt(explained)
    topology = attempt.first.topology
    _check_data_centers(attempt, topology)
    _check_roles(attempt, topology)
    _check_move(attempt, topology)
    _check_clock(attempt)


def _replica_sets(topology: ClusterMap) -> tuple[set[str], set[str]]:
    """Return the key's old and new replicas, which are equal unless its range is moving."""
    partition = topology.ring.partition_of(KEY)
    return set(topology.old.rows[partition]), set(topology.write_placements[-1].rows[partition])


def _listed(text: str, which: str) -> set[str]:
    match = re.search(_SET.format(which), text)
    return set(match[1].split(", ")) if match else set()


def _check_data_centers(attempt: Attempt, topology: ClusterMap) -> None:
    explained, dc_by_node = attempt.explained, topology.dc_by_node
    counting = set(re.findall(r"in data center (\w+)", explained.prose))
    if not counting:
        assert not any("data center" in text for _, text in explained.rows.values())
        return
    assert dc_by_node[attempt.coordinator] in counting
    assert "R+W" not in explained.prose
    for node, (counted, text) in explained.rows.items():
        if dc_by_node[node] in counting:
            assert "only data center" not in text
        else:
            assert counted == "no" and "too late" not in text
            assert node not in names_in(explained.prose, "succeeded once")
            if "stored the" in text:
                assert {*re.findall(r"only data center (\w+) counts", text)} == counting


def _check_roles(attempt: Attempt, topology: ClusterMap) -> None:
    explained, (old, new) = attempt.explained, _replica_sets(topology)
    fallbacks = names_in(explained.prose, "on fallback nodes?")
    assert not fallbacks & (old | new)
    for node, (_, text) in explained.rows.items():
        assert ("incoming replica" in text) == (node in new - old)
        assert ("outgoing replica" in text) == (node in old - new)
        if "fallback node for" in text:
            fallbacks.add(node)
    assert all(topology.by_name[node].role == MemberRole.VOTER for node in fallbacks)


def _check_move(attempt: Attempt, topology: ClusterMap) -> None:
    """Check that a write to a moving range names both replica sets, and got what it says."""
    explained, (old, new) = attempt.explained, _replica_sets(topology)
    prose, evidence = explained.prose, explained.evidence
    if evidence.operation != "read":
        assert old | new <= explained.rows.keys()
    if old == new:
        assert "moving" not in prose
    elif evidence.operation != "read" and evidence.facts.paxos_rounds is None:
        if isinstance(evidence.outcome, StoreError) and "acknowledgment" not in prose:
            return
        assert (_listed(prose, "old"), _listed(prose, "new")) == (old, new)
        if not isinstance(evidence.outcome, StoreError):
            for which, needed in _needed_per_set(prose).items():
                assert len(_acknowledged_for(attempt) & {"old": old, "new": new}[which]) >= needed


def _needed_per_set(text: str) -> dict[str, int]:
    """Return the acknowledgments that `text` requires of the old and of the new replicas."""
    matches = re.findall(r"(\d)(?: acknowledgments?)? (?:from|of) the (old|new)", text)
    return {which: int(count) for count, which in matches}


def _acknowledged_for(attempt: Attempt) -> set[str]:
    """Return the nodes that acknowledged in time, and the primaries that any of them replaced."""
    nodes = set()
    for node, (_, text) in attempt.explained.rows.items():
        if node == attempt.coordinator or attempt.replies(node, ACKS, in_time=True):
            nodes |= {node} | names_in(text, "fallback node for")
    return nodes


def _check_clock(attempt: Attempt) -> None:
    """Check the clock to which an expiry is attributed. At most one host's clock is wrong."""
    prose, turn = attempt.explained.prose, attempt.first
    if f"by {attempt.coordinator}'s clock" in prose:
        assert abs(attempt.wall_ms - turn.own_clock_ms) < CLOCK_TOLERANCE_MS
    elif "cluster time" in prose:
        true_ms = WALL_START_MS + turn.time_s * 1000
        errors_ms = [abs(attempt.wall_ms - time_ms) for time_ms in (true_ms, turn.own_clock_ms)]
        assert min(errors_ms) < CLOCK_TOLERANCE_MS


def check_placement(
    place: PlaceDocument, text: str, write: Explained, *, uses_fallbacks: bool
) -> None:
    """Check the output of `where --without ... --explain` against a write that followed it."""
    attempt = Attempt(write)
    topology = attempt.first.topology
    old, new = _replica_sets(topology)
    assert set(place.primaries) == set(topology.ring.owners[place.partition])
    voters = {member.name for member in topology.members if member.role == MemberRole.VOTER}
    assert set(place.fallbacks) == voters - set(place.primaries)
    predicted = set(place.primaries)
    if old == new:
        assert not place.moving and "moving" not in text
    else:
        assert (set(place.moving.old), set(place.moving.new)) == (old, new)
        assert (_listed(text, "old"), _listed(text, "new")) == (old, new)
        predicted |= old | new
    if place.without:
        predicted -= set(place.without)
        if uses_fallbacks:
            predicted |= {slot.node for slot in place.slots if slot.node}
    if isinstance(write.evidence.outcome, StoreError):
        return
    contacted = {node for node in topology.by_name if attempt.last_sent(node, READS + WRITES)}
    assert contacted | {attempt.coordinator} == predicted
    if old != new and write.evidence.facts.paxos_rounds is None:
        assert _needed_per_set(text) == _needed_per_set(write.prose)
        assert ("Reads use the old" in text) == (set(place.primaries) == old)
