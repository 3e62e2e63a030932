"""A quorum counts each node once in each of its groups, and knows when it is over."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.coordinator.quorum import Quorum, QuorumGroup

NODES = "abcdef"


def test_many_of_one_group_do_not_make_up_for_the_other() -> None:
    quorum = Quorum([QuorumGroup(2, {*"abc"}, 3), QuorumGroup(2, {*"cd"}, 2, "east")], {*"abcd"})
    for node in "abc":
        quorum.add_ack(node)
    assert not quorum.is_reached
    assert quorum.min_acks == 1
    assert quorum.dcs_without_quorum() == {"east": (1, 2)}
    quorum.add_ack("d")
    assert quorum.is_reached


def test_nobody_waits_for_nodes_that_are_in_no_group() -> None:
    quorum = Quorum([QuorumGroup(2, {*"ab"}, 3)], {*"abc"})
    quorum.add_failure("a")
    assert quorum.is_pending
    quorum.add_ack("b")
    assert not quorum.is_pending and quorum.is_waiting_for("c")


members = st.sets(st.sampled_from(NODES), min_size=1, max_size=4)
groups = st.builds(QuorumGroup, st.integers(1, 4), members, st.just(4))
answers = st.lists(st.tuples(st.booleans(), st.sampled_from(NODES + "x")), max_size=12)


@given(st.lists(groups, min_size=1, max_size=3), answers)
def test_each_node_is_heard_once_and_each_group_needs_its_own(
    groups: list[QuorumGroup], answers: list[tuple[bool, str]]
) -> None:
    def suffices(nodes: set[str]) -> bool:
        return all(len(nodes.intersection(group.nodes)) >= group.needed for group in groups)

    asked = {node for group in groups for node in group.nodes}
    quorum = Quorum(groups, asked)
    heard: dict[str, bool] = {}
    for says_yes, node in answers:
        is_new = node in asked and node not in heard
        if says_yes:
            assert quorum.add_ack(node) == is_new
        else:
            quorum.add_failure(node)
        if is_new:
            heard[node] = says_yes
        assert quorum.is_reached == suffices({one for one, yes in heard.items() if yes})
        assert quorum.is_missed != suffices({one for one in asked if heard.get(one, True)})
        assert quorum.is_complete == (heard.keys() == asked)
    again = Quorum(groups, asked).add_all(quorum)
    assert (again.is_reached, again.is_missed) == (quorum.is_reached, quorum.is_missed)
