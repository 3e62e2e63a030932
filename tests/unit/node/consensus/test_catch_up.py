"""Tests for the queries with which a joining node catches up on the topology log."""

import random
from unittest.mock import Mock

import pytest

from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.consensus.topology_agreement import ConsensusCoordinator
from kvctl_node.consensus.topology_log import TopologyLog
from kvctl_node.membership.identity import NodeIdentity
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.consensus_messages import MapNews, MapStatus
from tests.unit.node.topology.cluster_maps import founding_map

NOW = Mock(monotonic_s=100.0)


@pytest.mark.parametrize(
    ("asks", "answers", "is_repeated"),
    [
        pytest.param(0, 0, True, id="unsolicited"),
        pytest.param(99, 0, False, id="query"),  # Two stale nodes would query each other forever.
        pytest.param(0, 99, False, id="response"),
    ],
)
def test_only_an_unsolicited_status_repeats_the_query(
    asks: int, answers: int, is_repeated: bool
) -> None:
    """A member's response is dropped until its link to the joining node opens."""
    topology, storage, outbox = founding_map(3), MemoryStorageEngine(), Outbox()
    joining = ConsensusCoordinator(
        NodeIdentity("n4", "disk-of-n4", generation=1, actor_epoch=1, nonce="", pid=0),
        TopologyLog(storage, topology, may_be_stale=True),
        storage,
        outbox,
        random.Random(1),
        Mock(),
    )
    joining.on_map_news("n1", MapNews(topology.document), NOW)
    [query] = outbox.to_peers["n2"]
    assert query.asks
    outbox.clear()

    flags = (False, False, True, True)
    status = MapStatus("disk-of-n2", topology.epoch, topology.hash, *flags, asks, answers)
    joining.on_map_status("n2", status, NOW)
    queries = [message for message in outbox.to_peers.get("n2", ()) if message.asks]
    assert queries == ([query] if is_repeated else [])
