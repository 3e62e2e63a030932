"""Tests that `watch --after` shows each write from a time without a watch, or counts it."""

from __future__ import annotations

import re

import pytest

from kvctl.api import Cluster
from kvctl.cli.watch.feed import ChangeFeed
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.node_layout import EVENT_FILE
from tests.cli.cli_run import Command
from tests.support.waiting import attempts

BATCHED, SINGLE = 1000, 50
CONFIG = ClusterConfig(nodes=(NodeSpec("n1"),), quorum=QuorumConfig(1, 1, 1))


@pytest.mark.sample("True")
@pytest.mark.parametrize("restart", [False, True])
def test_records_and_missed_writes_add_up(restart: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(config=CONFIG) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        feed = ChangeFeed(cluster.directory, None)
        start = feed.position
        with cluster.client() as client:
            with client.batch() as batch:
                batch.put_all((f"k{number}", b"v") for number in range(BATCHED))
            for number in range(SINGLE):
                client.put(f"single{number}", "v")
        if not restart:  # An idle node reports the end of the gap without another write.
            total = 0
            for _ in attempts("the count of skipped writes"):
                for event in feed.poll():
                    total += event.kind == "key_written"
                    total += event.fields["count"] if event.kind == "writes_skipped" else 0
                if total >= BATCHED + SINGLE:
                    break
        feed.close()
        cluster.restart("n1")  # Also refills the sampling budget, so the next write is recorded.
        with cluster.client() as client:
            client.put("last", "v")
        recorded = (cluster.directory.node("n1") / EVENT_FILE).read_text().count('"key_written"')
        options = ("--after", start, "--limit", str(recorded), "--keys-only", "-o", "jsonl", "-q")
        watched = Command(monkeypatch)("watch", *options)

    missed = sum(line["missed"] for line in watched.lines)
    assert missed > 0
    assert len(watched.lines) + missed == BATCHED + SINGLE + 1
    warned = re.findall(r"warning: missed ([\d,]+) write", watched.stderr)
    assert sum(int(count.replace(",", "")) for count in warned) == missed
