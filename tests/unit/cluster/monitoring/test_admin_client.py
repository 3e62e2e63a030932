"""Tests for admin requests to nodes that are down or that reject them."""

import time
from pathlib import Path

from kvctl.cluster.monitoring.admin_client import AdminClient, rejection_error
from kvctl.paths import ClusterDirectory
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import FailureKind, UnavailableError
from kvctl_node.protocol.admin_messages import CHANGES
from kvctl_node.protocol.client_messages import Failed, FailureCause
from kvctl_node.runtime.curve_keys import create_keys
from tests.support.ports import free_ports


def test_broadcast_does_not_wait_for_a_node_that_refuses_connections(tmp_path: Path) -> None:
    [port] = free_ports(1)
    config = ClusterConfig(nodes=(NodeSpec("n1", client_port=port),))
    directory = ClusterDirectory(tmp_path)
    create_keys(directory.keys, ("n1",))
    began_s = time.monotonic()
    with AdminClient(directory, config, timeout_s=600) as nodes:
        assert nodes.broadcast(CHANGES) == {}
    assert time.monotonic() - began_s < 300, "it waited for a node that cannot answer"


def test_a_rejection_keeps_its_kind_and_its_cause() -> None:
    cause = FailureCause.LEAVING_NODE_STOPPED
    error = rejection_error("n1", Failed(0, FailureKind.UNAVAILABLE, "n2 is down", cause=cause))
    assert isinstance(error, UnavailableError)
    assert error.cause == cause
