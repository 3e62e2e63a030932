"""Tests for the cleanup after a Cassandra node fails to join."""

from unittest.mock import Mock

import pytest

from kvctl.extensions.cassandra.local import membership
from kvctl.extensions.cassandra.local.cluster_directory import JoinMode


@pytest.mark.parametrize(
    ("log", "is_kept"),
    [
        ("Node /127.0.0.1:7001 state jump to NORMAL\n", False),
        ("Node /127.0.0.1:7004 state jump to NORMAL\n", True),
        ("Starting listening for CQL clients\n", True),
    ],
)
def test_a_killed_node_is_deleted_only_if_it_never_joined(log, is_kept, tmp_path, monkeypatch):
    (tmp_path / "n4.log").write_text(log)
    cluster = Mock()
    cluster.config.names = ("n4",)
    cluster.config.node.return_value.peer_port = 7004
    cluster.directory.log_path.return_value = tmp_path / "n4.log"
    cluster.state.nodes = {"n4": Mock(join=JoinMode.BOOTSTRAP)}
    forget = Mock()
    monkeypatch.setattr(membership, "_forget", forget)
    monkeypatch.setattr(membership.nodes, "settle_joins", Mock())

    membership._abandon(cluster, "timed out")

    assert forget.called is not is_kept
    assert (cluster.state.nodes["n4"].join is JoinMode.MEMBER) is is_kept
