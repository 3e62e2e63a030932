"""Tests that the baseline is measured while the nodes are idle and leaves no process running."""

from unittest.mock import Mock

import psutil
import pytest

from kvctl.bench import echo_baseline
from kvctl.bench.echo_baseline import Baseline, measure_echo, wait_for_compaction
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.status import NodeSnapshot, StorageStats


def test_wait_for_compaction_skips_nodes_that_are_down(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(echo_baseline, "POLL_INTERVAL_S", 0.0)
    busy, idle = (NodeSnapshot(storage=StorageStats(compaction_due=due)) for due in (True, False))
    down = UnavailableError("n1 does not answer.")
    client = Mock(**{"status.side_effect": [down, busy, busy, down, idle]})
    client.describe().members = ("n1", "n2")
    wait_for_compaction(client)
    assert client.status.call_count == 5


@pytest.mark.slow
def test_baseline_measures_throughput_and_latency_and_cleans_up() -> None:
    before = set(psutil.Process().children())
    measured = measure_echo(seconds=0.1)
    assert measured.echo_per_s > 0
    assert measured.echo_ms > 0
    assert set(psutil.Process().children()) <= before


def test_baselines_before_and_after_a_run_are_averaged() -> None:
    assert Baseline(60_000.0, 0.1).mean_with(Baseline(40_000.0, 0.3)) == (50_000.0, 0.2)
