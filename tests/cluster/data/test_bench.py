"""Tests that `kvctl bench` measures linearizable keys and counters, and deletes them afterward."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kvctl.api import Cluster
from tests.cli.cli_run import Command


@pytest.fixture(scope="module", params=[(), ("",)], ids=["plain", "linearizable"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with Cluster(nodes=1, linearizable=request.param) as cluster:
        yield cluster


@pytest.mark.sample(every=5)
@pytest.mark.parametrize("workload", ["incr", "mixed", "mixed --put blind"])
def test_workload_has_no_errors_and_leaves_no_keys(
    cluster: Cluster, workload: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    options = f"--workload {workload} --time 300ms --keys 16 -o json"
    outcome = Command(monkeypatch)("bench", "-c", cluster.name, *options.split())
    assert (outcome.code, outcome.document["errors"]) == (0, 0), outcome.stderr
    assert outcome.document["ops"] > 0
    assert not list(cluster.client().scan("bench/"))
