"""What a driver proposes, and what it waits for."""

from __future__ import annotations

import math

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
from tests.unit.node.topology.cluster_maps import founding_map, removal

Told = dict[str, dict[str, object]]


def without(nodes: int | str, *names: str) -> ClusterMap:
    """The map that begins their removal."""
    return removal(founding_map(nodes), names).first_topology


def with_quorums(r: int, w: int) -> ClusterMap:
    """The map that begins a change of R and W alone."""
    current = founding_map(3)
    return begin_change(current, Goal.from_nodes(current.members, replace(current.old, r=r, w=w)))


def report(current: ClusterMap, name: str, told: dict[str, object]) -> MemberReport:
    """A member follows, and is whole and drained, but for what it is told to say."""
    told = dict(told)
    member = current.by_name[name]
    silent_s = told.pop("silent_s", math.inf if member.lost else 0.0)
    status = MapStatus(member.uuid, current.epoch, current.hash, False, False, True, True)
    return MemberReport(replace(status, **told), silent_s)  # type: ignore[arg-type]


def say(names: str, **told: object) -> Told:
    """These members say something else."""
    return dict.fromkeys(names.split(), told)


PENDING = without(4, "n4")
"""Each of the others gains something."""
SWITCHED = switch_reads(PENDING)
FIRST_OF_TWO = finish_change(switch_reads(without(5, "n4", "n5")))
THINNER, SMALLER_READS = without(3, "n3"), with_quorums(1, 3)
OF_SIX = without(6, "n6")
IN_A = without("aaaabbb", "n4")
SWITCHED_IN_A = switch_reads(without("aaaabb", "n1"))
LOST_GAINER, LOST_LEAVER = declare_lost(PENDING, ["n2"]), declare_lost(SWITCHED, ["n4"])
WITH_NEW_DISK = admit_disk(founding_map(3), "n2", "x")
B_IS_AWAY = say("n5 n6 n7", hash=b"", whole=False, silent_s=60.0)
assert FIRST_OF_TWO.goal is not None

CASES: dict[str, tuple[ClusterMap, Told, ClusterMap | str | None]] = {
    "reads switch when all is moved": (PENDING, {}, switch_reads(PENDING)),
    "then the change is through": (SWITCHED, {}, finish_change(SWITCHED)),
    "and nothing is left to do": (finish_change(SWITCHED), {}, None),
    "unless there is a goal": (FIRST_OF_TWO, {}, begin_change(FIRST_OF_TWO, FIRST_OF_TWO.goal)),
    "a new disk is admitted": (PENDING, say("n2", uuid="x"), admit_disk(PENDING, "n2", "x")),
    "but not by a report from before the listed one": (
        WITH_NEW_DISK,
        say("n2", uuid="earlier", epoch=WITH_NEW_DISK.epoch - 1),
        None,
    ),
    "reads wait for every gainer": (PENDING, say("n2", whole=False), "n2 has not finished"),
    "which is whole under this map": (PENDING, say("n2", hash=b""), "n2 has not finished"),
    "a row grows thinner": (THINNER, say("n1", whole=False), "too few of"),
    "reads grow smaller": (SMALLER_READS, say("n3", whole=False), "too few of"),
    "a silent gainer": (PENDING, say("n2", whole=False, silent_s=59.0), "n2 has not finished"),
    "is gone after a minute": (
        PENDING,
        say("n2", whole=False, silent_s=60.0),
        cancel_change(PENDING),
    ),
    "or if it is lost": (LOST_GAINER, say("n2", whole=False), cancel_change(LOST_GAINER)),
    "two of three new owners answer": (
        OF_SIX,
        say("n1", whole=False, silent_s=15.0),
        "n1 has not finished",
    ),
    "and one does": (OF_SIX, say("n1 n2", whole=False, silent_s=15.0), cancel_change(OF_SIX)),
    "old owners may answer reads": (SWITCHED, say("n1 n2", hash=b"", silent_s=99.0), "n1 still"),
    "a straggler gets a moment": (
        SWITCHED,
        say("n1", hash=b"", silent_s=9.0),
        "n1 has not switched",
    ),
    "and no more": (SWITCHED, say("n1", hash=b"", silent_s=10.0), finish_change(SWITCHED)),
    "a leaver hands over": (SWITCHED, say("n4", drained=False), "n4 still has data"),
    "unless it is lost": (LOST_LEAVER, say("n4", drained=False), finish_change(LOST_LEAVER)),
    "nobody could vote then": (
        switch_reads(without(2, "n1")),
        say("n2", silent_s=99.0),
        "too few voters",
    ),
    "another center is away": (IN_A, B_IS_AWAY, switch_reads(IN_A)),
    "to the end": (switch_reads(IN_A), B_IS_AWAY, finish_change(switch_reads(IN_A))),
    "local reads": (SWITCHED_IN_A, say("n2 n3", hash=b"", silent_s=99.0), "n2 still serves"),
}


@pytest.mark.parametrize(("current", "told", "expected"), CASES.values(), ids=CASES)
def test_the_next_map(current: ClusterMap, told: Told, expected: ClusterMap | str | None) -> None:
    """`expected`: what is proposed, or what is waited for."""
    reports = {name: report(current, name, told.get(name, {})) for name in current.by_name}
    driving = choose_next_topology(current, reports)
    if isinstance(expected, str):
        assert any(one.startswith(expected) for one in driving.waits), driving.waits
        assert driving.proposal is None
    else:
        assert driving.proposal == expected, driving.waits
