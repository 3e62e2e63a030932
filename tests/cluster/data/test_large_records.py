"""Tests for records with many large siblings. A put that would overflow a frame is rejected."""

from pathlib import Path

import pytest

from kvctl.api import Cluster
from kvctl.client import Client
from kvctl.transfer.backup import write_backup
from kvctl.transfer.restore import Restorer
from kvctl_node.config import ClusterConfig, LimitsConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import OverloadedError, TooLargeError

LIMITS = LimitsConfig(value_bytes_max=200_000, frame_bytes_max=400_000, siblings_max=4)
VALUE_BYTES = {"n1": LIMITS.value_bytes_max, **dict.fromkeys(("n2", "n3", "n4", "n5"), 90_000)}
"""The value size to write through each node: either the maximum, or a size of which several fit."""
NODES = tuple(VALUE_BYTES)


def fill_record(client: Client, via: str) -> list[bytes]:
    """Write siblings through a node until it rejects one, and return the accepted values."""
    accepted: list[bytes] = []
    for number in range(LIMITS.siblings_max):
        value = f"{via} {number} ".encode().ljust(VALUE_BYTES[via], b".")
        try:
            client.put("k", value, via=via, blind=True, w=1)
        except OverloadedError as error:
            assert "siblings would total" in error.message
            return accepted
        accepted.append(value)
    raise AssertionError("no put was rejected")


@pytest.mark.ci
def test_record_filled_on_five_partitioned_nodes_survives_repair_and_backup(tmp_path: Path) -> None:
    """The merged record exceeds both the limit of a multi-message frame and three full records."""
    config = ClusterConfig(
        nodes=tuple(map(NodeSpec, NODES)), quorum=QuorumConfig(5, 1, 1), partitions=8, limits=LIMITS
    )
    with Cluster(config=config) as cluster:
        client = cluster.client()
        cluster.partition(*NODES)
        accepted = [value for via in NODES for value in fill_record(client, via)]
        assert sum(map(len, accepted)) > 3 * LIMITS.record_bytes_max
        cluster.heal()
        cluster.wait("converged")
        for via in NODES:
            assert len(client.get("k", via=via, r=5).siblings) == len(accepted)
        cluster.wipe("n1")
        cluster.wait("converged")
        assert len(client.get("k", r=5).siblings) == len(accepted)
        write_backup(client, "large", tmp_path, r=5)
        client.delete("k", w=5)
        Restorer(client, lambda _, __, error: pytest.fail(str(error))).restore(
            tmp_path, replace=False
        )
        assert sorted(client.get("k", r=5).values) == sorted(accepted)
        cluster.wait("converged")
        with pytest.raises(OverloadedError):
            client.put("k", b"more", via="n1", blind=True)
        client.put("k", b"settled", via="n2", w=5)
        assert client.get("k", r=5).value == b"settled"
        with pytest.raises(TooLargeError):
            client.batch().check_siblings(accepted)
