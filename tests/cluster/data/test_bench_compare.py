"""Tests that `kvctl bench --compare` shows the trade-offs of R and W on real nodes."""

from collections.abc import Iterator
from typing import Any
from unittest.mock import AsyncMock

import pytest

from kvctl.api import Cluster
from kvctl.bench.quorum_load import QuorumLoad
from tests.cli.cli_run import Command
from tests.support.waiting import DEADLINE_S, attempts

Rows = dict[tuple[int, int, str], dict[str, Any]]
"""The results by R, W and mode."""


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    with Cluster(nodes=5) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        cluster.wait("converged", timeout_s=DEADLINE_S)
        yield cluster


def compare(kvctl: Command) -> Rows:
    outcome = kvctl("bench", "--compare", "--time", "5s", "-o", "json")
    assert outcome.code == 0, outcome.stderr
    rows = {
        (row["predicted"]["r"], row["predicted"]["w"], row["predicted"]["mode"]): row
        for row in outcome.document["quorums"]
    }
    assert not any(rows[r, w, "strict"]["stale"] for r, w in [(2, 2), (1, 3), (3, 1)])
    return rows


def assert_no_keys_remain(cluster: Cluster) -> None:
    cluster.heal()
    cluster.start()
    cluster.wait("converged", timeout_s=DEADLINE_S)
    assert not list(cluster.client().scan("bench/", r="all"))


@pytest.mark.slow
def test_a_slow_replica_costs_either_latency_or_stale_reads(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.link("n3<>*", delay="500ms")
    # On a starved machine, a probe can take longer to reach n3 than the delayed write does.
    for _ in attempts("stale reads with R=1 and W=1"):
        rows = compare(Command(monkeypatch))
        if rows[1, 1, "strict"]["stale"] and rows[1, 1, "sloppy"]["stale"]:
            break
    assert rows[1, 3, "strict"]["put"]["p99_ms"] > 980
    assert rows[3, 1, "strict"]["get"]["p99_ms"] > 980
    assert_no_keys_remain(cluster)


@pytest.mark.ci
@pytest.mark.parametrize(("verb", "nodes"), [("kill", "n1 n2"), ("partition", "n1,n2 n3,n4,n5")])
def test_strict_shares_match_the_dry_run(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, verb: str, nodes: str
) -> None:
    kvctl = Command(monkeypatch)
    dry_run = kvctl(verb, *nodes.split(), "--dry-run", "-o", "json").document["quorums"]
    getattr(cluster, verb)(*nodes.split())
    cluster.wait("noticed", timeout_s=DEADLINE_S)
    rows = compare(kvctl)
    assert list(rows) == [(row["r"], row["w"], row["mode"]) for row in dry_run]
    for predicted, ((r, w, mode), row) in zip(dry_run, rows.items(), strict=True):
        assert row["predicted"]["get"] == predicted["get"]
        if mode == "strict":
            assert row["get"]["succeeded"] == pytest.approx(predicted["get"], abs=0.1)
            put = predicted["put"] if w >= r else 1  # With a context, a put does not wait for R.
            assert row["put"]["succeeded"] == pytest.approx(put, abs=0.1)
    assert_no_keys_remain(cluster)


@pytest.mark.ci
def test_the_search_for_unknown_writes_spares_other_keys(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    kvctl = Command(monkeypatch)
    assert kvctl("bench", "--keep", "--keys", "4", "--time", "100ms").code == 0
    kept = {result.key for result in cluster.client().scan("bench/", r="all")}
    monkeypatch.setattr(QuorumLoad, "delete_keys", AsyncMock(return_value=False))
    assert kvctl("bench", "--compare", "--time", "500ms").code == 0
    cluster.wait("converged", timeout_s=DEADLINE_S)
    assert len(kept) == 4
    assert {result.key for result in cluster.client().scan("bench/", r="all")} == kept
