"""Tests for which topology the driver proposes next and what it waits for."""

import math
import re

import pytest
from msgspec.structs import replace

from kvctl_node.consensus.next_topology import MemberReport, choose_next_topology
from kvctl_node.protocol.consensus_messages import MapStatus
from kvctl_node.topology.cluster_map import ClusterMap, Goal
from kvctl_node.topology.transitions import (
    admit_disk,
    begin_change,
    cancel_change,
    declare_lost,
    finish_change,
    switch_reads,
)
from tests.unit.node.topology.cluster_maps import founding_map, plan_removal

Overrides = dict[str, dict[str, object]]


def begin_removal(nodes: int | str, *names: str) -> ClusterMap:
    """Return the first topology of a change that removes the named nodes."""
    return plan_removal(founding_map(nodes), names).first_topology


def with_quorums(r: int, w: int) -> ClusterMap:
    """Return the first topology of a change to R and W only."""
    current = founding_map(3)
    return begin_change(current, Goal.from_nodes(current.members, replace(current.old, r=r, w=w)))


def make_report(current: ClusterMap, name: str, overrides: dict[str, object]) -> MemberReport:
    """Return the report of an up-to-date, caught-up and drained member, with overrides applied."""
    overrides = dict(overrides)
    member = current.by_name[name]
    silent_s = overrides.pop("silent_s", math.inf if member.lost else 0.0)
    status = MapStatus(member.uuid, current.epoch, current.hash, False, False, True, True)
    return MemberReport(replace(status, **overrides), silent_s)  # type: ignore[arg-type]


def override(names: str, **fields: object) -> Overrides:
    """Override `fields` in the reports of the named members."""
    return dict.fromkeys(names.split(), fields)


PENDING = begin_removal(4, "n4")
"""A removal in which every remaining node gains ranges."""
SWITCHED = switch_reads(PENDING)
FIRST_OF_TWO = finish_change(switch_reads(begin_removal(5, "n4", "n5")))
FEWER_REPLICAS, SMALLER_READS = begin_removal(3, "n3"), with_quorums(1, 3)
ONE_OF_SIX = begin_removal(6, "n6")
REMOVAL_IN_A = begin_removal("aaaabbb", "n4")
SWITCHED_IN_A = switch_reads(begin_removal("aaaabb", "n1"))
LOST_GAINER, LOST_LEAVER = declare_lost(PENDING, ["n2"]), declare_lost(SWITCHED, ["n4"])
WITH_NEW_DISK = admit_disk(founding_map(3), "n2", "x")
B_IS_DOWN = override("n5 n6 n7", hash=b"", whole=False, silent_s=60.0)
assert FIRST_OF_TWO.goal is not None

CASES: dict[str, tuple[ClusterMap, Overrides, ClusterMap | str | None]] = {
    "reads switch after streaming": (PENDING, {}, switch_reads(PENDING)),
    "change finishes after reads switch": (SWITCHED, {}, finish_change(SWITCHED)),
    "no proposal after the change": (finish_change(SWITCHED), {}, None),
    "remaining goal begins the next change": (
        FIRST_OF_TWO,
        {},
        begin_change(FIRST_OF_TWO, FIRST_OF_TWO.goal),
    ),
    "new disk is admitted": (PENDING, override("n2", uuid="x"), admit_disk(PENDING, "n2", "x")),
    "outdated report does not admit a disk": (
        WITH_NEW_DISK,
        override("n2", uuid="earlier", epoch=WITH_NEW_DISK.epoch - 1),
        None,
    ),
    "reads wait for every pending replica": (
        PENDING,
        override("n2", whole=False),
        "n2 has not finished",
    ),
    "report for another topology does not count": (
        PENDING,
        override("n2", hash=b""),
        "n2 has not finished",
    ),
    "shrinking replica set waits for repair": (
        FEWER_REPLICAS,
        override("n1", whole=False),
        "too few of",
    ),
    "smaller read quorum waits for repair": (
        SMALLER_READS,
        override("n3", whole=False),
        "too few of",
    ),
    "pending replica silent for 59 s is awaited": (
        PENDING,
        override("n2", whole=False, silent_s=59.0),
        "n2 has not finished",
    ),
    "pending replica silent for 60 s cancels": (
        PENDING,
        override("n2", whole=False, silent_s=60.0),
        cancel_change(PENDING),
    ),
    "lost pending replica cancels": (
        LOST_GAINER,
        override("n2", whole=False),
        cancel_change(LOST_GAINER),
    ),
    "two of three new replicas respond": (
        ONE_OF_SIX,
        override("n1", whole=False, silent_s=15.0),
        "n1 has not finished",
    ),
    "one of three new replicas responds": (
        ONE_OF_SIX,
        override("n1 n2", whole=False, silent_s=15.0),
        cancel_change(ONE_OF_SIX),
    ),
    "old replicas may still serve reads": (
        SWITCHED,
        override("n1 n2", hash=b"", silent_s=99.0),
        "n1 still",
    ),
    "straggler silent for 9 s is awaited": (
        SWITCHED,
        override("n1", hash=b"", silent_s=9.0),
        "n1 has not switched",
    ),
    "straggler silent for 10 s is skipped": (
        SWITCHED,
        override("n1", hash=b"", silent_s=10.0),
        finish_change(SWITCHED),
    ),
    "leaving node must hand off its data": (
        SWITCHED,
        override("n4", drained=False),
        "n4 still has data",
    ),
    "lost leaving node is not awaited": (
        LOST_LEAVER,
        override("n4", drained=False),
        finish_change(LOST_LEAVER),
    ),
    "too few voters would remain": (
        switch_reads(begin_removal(2, "n1")),
        override("n2", silent_s=99.0),
        "too few voters",
    ),
    "reads switch with another dc down": (REMOVAL_IN_A, B_IS_DOWN, switch_reads(REMOVAL_IN_A)),
    "change finishes with another dc down": (
        switch_reads(REMOVAL_IN_A),
        B_IS_DOWN,
        finish_change(switch_reads(REMOVAL_IN_A)),
    ),
    "local reads": (SWITCHED_IN_A, override("n2 n3", hash=b"", silent_s=99.0), "n2 still serves"),
}


@pytest.mark.parametrize(("current", "told", "expected"), CASES.values(), ids=CASES)
def test_choose_next_topology(
    current: ClusterMap, told: Overrides, expected: ClusterMap | str | None
) -> None:
    """`expected` is the proposal, or the start of a reason for waiting."""
    reports = {name: make_report(current, name, told.get(name, {})) for name in current.by_name}
    decision = choose_next_topology(current, reports)
    if isinstance(expected, str):
        assert any(blocker.reason.startswith(expected) for blocker in decision.blockers), decision
        for blocker in decision.blockers:
            named = [word for word in re.findall(r"\w+", blocker.reason) if word in current.by_name]
            assert blocker.node == (named or ["n1"])[0]
        assert decision.proposal is None
    else:
        assert decision.proposal == expected, decision.blockers
