"""Tests for a fault proxy that another release started."""

from pathlib import Path
from unittest.mock import MagicMock

import pytest

from kvctl.engine.faults import FaultOptions
from kvctl.engine.link_selectors import LinkSelector
from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.cassandra.local import network
from kvctl.extensions.cassandra.local.cluster_directory import CassandraDirectory, write_document
from kvctl.extensions.cassandra.local.proxy import ProxyStatus
from kvctl_node import VERSION
from kvctl_node.config import ClusterConfig, NodeSpec


@pytest.mark.parametrize(
    ("version", "is_running", "is_refused"),
    [("", True, True), ("", False, False), (VERSION, True, False)],
)
def test_faults_cannot_change_while_the_proxy_runs_another_release(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    version: str,
    is_running: bool,
    is_refused: bool,
) -> None:
    directory = CassandraDirectory(tmp_path)
    write_document(directory.proxy_status_path, ProxyStatus(revision=99, version=version))
    monkeypatch.setattr(network, "with_role", lambda *_: [MagicMock()] * is_running)
    config = ClusterConfig(nodes=(NodeSpec("n1"), NodeSpec("n2")))
    proxied = network.ProxiedNetwork(MagicMock(config=config, directory=directory))
    link, effect = LinkSelector.parse("link", ["n1>n2"]), FaultOptions(drop=True)
    if is_refused:
        with pytest.raises(ClusterUnreachableError):
            proxied.inject(link, effect)
        with pytest.raises(ClusterUnreachableError):
            proxied.heal()
    else:
        proxied.inject(link, effect)
    assert len(proxied.faults()) == (0 if is_refused else 1)
