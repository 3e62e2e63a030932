"""Unit tests for the components of topology consensus."""

import random

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.memory_storage import DiskImage, MemoryStorageEngine
from kvctl_node.consensus.progress_reports import MemberReports
from kvctl_node.consensus.topology_log import TopologyLog
from kvctl_node.protocol.consensus_messages import MapPrepare, MapStatus
from kvctl_node.topology.cluster_map import ClusterMap
from kvctl_node.topology.transitions import declare_lost
from tests.simulation.consensus.oracle import ConsensusOracle
from tests.simulation.consensus.world import ConsensusWorld
from tests.unit.node.topology.cluster_maps import founding_map


def make_status(current: ClusterMap, name: str, **changes: object) -> MapStatus:
    """Return the status of an idle member, with `changes` applied."""
    uuid = f"disk-of-{name}"
    status = MapStatus(uuid, current.epoch, current.hash, False, False, True, True, answers=7)
    return replace(status, **changes)


@pytest.mark.parametrize(
    ("n2", "n3", "is_at_the_end"),
    [
        ({}, None, False),
        ({}, {"undecided": True}, False),
        ({}, {"hash": b"another"}, False),
        ({}, {}, True),
        ({"in_doubt": True}, None, False),
        ({"in_doubt": True}, {"in_doubt": True}, True),
    ],
    ids=[
        "one of three",
        "undecided proposal",
        "different topology",
        "a quorum",
        "in doubt",
        "all in doubt",
    ],
)
def test_topology_log_is_caught_up(
    n2: dict[str, object], n3: dict[str, object] | None, is_at_the_end: bool
) -> None:
    """`n2` and `n3` override the status of an idle member; None means no response."""
    current = founding_map(3)
    log = TopologyLog(MemoryStorageEngine(), current, may_be_stale=False)
    statuses = {"n2": make_status(current, "n2", **n2)}
    if n3 is not None:
        statuses["n3"] = make_status(current, "n3", **n3)
    assert log.is_caught_up("n1", statuses) is is_at_the_end


def test_only_responses_to_latest_poll_count() -> None:
    reports, status = MemberReports(), make_status(founding_map(3), "n2")
    reports.record("n2", status, 1.0)
    assert reports.responses_to(7) == {"n2": status}
    assert reports.responses_to(8) == {}


@pytest.mark.parametrize(
    ("name", "reachable", "from_s", "to_s"),
    [("n1", "n2 n3", 0, 1), ("n2", "n1 n3", 5, 7), ("n3", "n1 n2", 10, 13), ("n3", "", 0, 1)],
)
def test_voters_start_proposing_in_order(name: str, reachable: str, from_s: int, to_s: int) -> None:
    world = ConsensusWorld(random.Random(0), 3)
    part = world.hosts[name].consensus
    assert part is not None
    new_disk = MapStatus("a new disk", 1, b"", False, False, True, True)
    part.on_map_status("n3" if name == "n2" else "n2", new_disk, world.now)
    while not any(isinstance(message, MapPrepare) for _, _, message in world.messages):
        assert world.time_s < to_s
        world.turn(world.hosts[name], lambda part: part.on_tick(world.now, reachable.split()))
        world.time_s += 0.25
    assert world.time_s > from_s


def test_silence_is_measured_only_while_polling() -> None:
    current, reports = founding_map(2), MemberReports()
    assert reports.start_poll_if_due(100.0)
    reports.record("n1", make_status(current, "n1"), 100.5)
    assert not reports.start_poll_if_due(100.6)
    assert reports.start_poll_if_due(500.0)
    by_member = reports.for_members(current, 503.0)
    assert by_member["n1"].silent_s == by_member["n2"].silent_s == 3.0


def test_ballots_are_unique_after_disk_rollback() -> None:
    world = ConsensusWorld(random.Random(0), 3)
    host = world.hosts["n1"]
    before = host.storage.image()
    ballots = set()
    for _ in range(2):
        assert host.consensus is not None
        host.consensus.requested = declare_lost(world.initial, ["n3"])
        world.tick("n1")
        ballots |= {
            message.ballot for _, _, message in world.messages if isinstance(message, MapPrepare)
        }
        world.messages.clear()
        world.crash("n1")
        host.storage.restore(DiskImage(metadata=before.metadata))
        world.oracle = ConsensusOracle()
        world.oracle.begin(world.initial)
        world.start("n1")
    assert len(ballots) == 2
