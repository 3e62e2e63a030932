"""Tests that a quorum counts each node once per group and detects success and failure."""

from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.coordinator.quorum import Quorum, QuorumGroup

NODES = "abcdef"


def test_extra_acks_in_one_group_do_not_satisfy_another() -> None:
    quorum = Quorum([QuorumGroup(2, {*"abc"}, 3), QuorumGroup(2, {*"cd"}, 2, "east")], {*"abcd"})
    for node in "abc":
        quorum.add_ack(node)
    assert not quorum.is_reached
    groups = quorum.tally("write").groups
    assert [(group.dc, group.counted) for group in groups] == [("", [*"abc"]), ("east", ["c"])]
    quorum.add_ack("d")
    assert quorum.is_reached


def test_quorum_does_not_wait_for_nodes_outside_its_groups() -> None:
    quorum = Quorum([QuorumGroup(2, {*"ab"}, 3)], {*"abc"})
    quorum.add_failure("a")
    assert quorum.is_pending
    quorum.add_ack("b")
    assert not quorum.is_pending and quorum.is_waiting_for("c")


members = st.sets(st.sampled_from(NODES), min_size=1, max_size=4)
groups = st.builds(QuorumGroup, st.integers(1, 4), members, st.just(4))
answers = st.lists(st.tuples(st.booleans(), st.sampled_from(NODES + "x")), max_size=12)


@given(st.lists(groups, min_size=1, max_size=3), answers)
def test_each_node_counts_once_and_each_group_needs_its_quorum(
    groups: list[QuorumGroup], answers: list[tuple[bool, str]]
) -> None:
    def is_quorum(nodes: set[str]) -> bool:
        return all(len(nodes.intersection(group.nodes)) >= group.needed for group in groups)

    queried = {node for group in groups for node in group.nodes}
    quorum = Quorum(groups, queried)
    responses: dict[str, bool] = {}
    for is_ack, node in answers:
        is_new = node in queried and node not in responses
        if is_ack:
            assert quorum.add_ack(node) == is_new
        else:
            quorum.add_failure(node)
        if is_new:
            responses[node] = is_ack
        assert quorum.is_reached == is_quorum({name for name, acked in responses.items() if acked})
        assert quorum.is_missed != is_quorum(
            {name for name in queried if responses.get(name, True)}
        )
        assert quorum.is_complete == (responses.keys() == queried)
    replayed = Quorum(groups, queried).add_all(quorum)
    assert (replayed.is_reached, replayed.is_missed) == (quorum.is_reached, quorum.is_missed)
