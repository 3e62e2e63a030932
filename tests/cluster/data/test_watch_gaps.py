"""Tests that `watch --after` shows each write from a time without a watch, or fails."""

from contextlib import closing

import pytest

from kvctl.api import Cluster
from kvctl.cli.watch.feed import ChangeFeed
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from tests.cli.cli_run import Command

CONFIG = ClusterConfig(nodes=(NodeSpec("n1"),), quorum=QuorumConfig(1, 1, 1))


@pytest.mark.parametrize(("writes", "code"), [(3, 0), (1000, 1)])
def test_a_resumed_watch_is_complete_or_fails(
    writes: int, code: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Cluster(config=CONFIG) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        with closing(ChangeFeed(cluster.directory, None)) as feed:
            start = feed.position
        with cluster.client() as client, client.batch() as batch:
            batch.put_all((f"k{number}", b"v") for number in range(writes))
        options = ("--after", start, "--for", "1ms", "--keys-only", "-o", "jsonl")
        watched = Command(monkeypatch)("watch", "k", *options)

    assert (watched.code, len(watched.lines) == writes) == (code, code == 0)
    assert ("--initial" in watched.stderr) == bool(code)
