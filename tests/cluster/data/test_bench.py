"""Tests that `kvctl bench` measures linearizable keys and counters, and deletes them afterward."""

from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.api import Cluster
from kvctl.bench.cleanup import remove_keys
from kvctl.bench.worker import WorkerConfig, run_workers
from kvctl.bench.workload import WorkloadOptions
from kvctl.errors import ClusterUnreachableError
from kvctl_node.advice import Referral
from tests.cli.cli_run import Command
from tests.support.waiting import DEADLINE_S


@pytest.fixture(scope="module", params=[(), ("",)], ids=["plain", "linearizable"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with Cluster(nodes=1, linearizable=request.param) as cluster:
        yield cluster


@pytest.mark.ci
@pytest.mark.sample(every=5)
@pytest.mark.parametrize("workload", ["incr", "mixed", "mixed --put blind", "incr --rate 100"])
def test_workload_has_no_errors_and_leaves_no_keys(
    cluster: Cluster, workload: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    options = f"--workload {workload} --time 300ms --keys 16 -o json"
    outcome = Command(monkeypatch)("bench", "-c", cluster.name, *options.split())
    assert (outcome.code, outcome.document["errors"]) == (0, 0), outcome.stderr
    assert outcome.document["ops"] > 0
    assert not list(cluster.client().scan("bench/"))


@pytest.mark.sample("plain")
@pytest.mark.parametrize("cluster", [(), ("",)], ids=["plain", "linearizable"], indirect=True)
def test_cleanup_deletes_only_what_a_benchmark_wrote(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    kvctl, client = Command(monkeypatch), cluster.client()
    values = {
        "bench/results/monday": "fast",
        "bench/2025/10/17": "ops=5000 p99=3ms",
        "bench/0083c2ed/1/0": "51200",
        "bench/b9266743/1/0": "pending......",
    }
    counters = (
        *("bench/runs", "bench/2025/10/0", "bench/20251017/9/30"),
        *("bench/20270103/1/0", "bench/20270103/1/1"),
        *("bench/a1b2c3d/1/0", "bench/a1b2c3d/1/1"),
    )
    for key, value in values.items():
        client.put(key, value)
    for key in counters:
        client.increment(key)
    for workload in ("incr", "put --value-size 8", "mixed --put blind"):
        options = f"--workload {workload} --time 20ms --keys 4 --keep"
        assert kvctl("bench", "-c", cluster.name, *options.split()).code == 0

    outcome = kvctl("bench", "-c", cluster.name, "--cleanup")
    left = {record.text for record in client.scan("bench/")}
    named = kvctl("bench", "-c", cluster.name, "--cleanup", "--run-id", "20270103")
    for key in left:
        client.delete(key)
    assert (outcome.code, left) == (0, {*values, *counters})
    assert (outcome.stderr, int(named.text)) == ("", 0)


@pytest.mark.ci
def test_cleanup_deletes_a_version_that_only_one_replica_has(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with Cluster(nodes=3) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        kvctl, client = Command(monkeypatch), cluster.client()
        assert kvctl("hints", "hold").code == 0
        assert kvctl("partition", *cluster.nodes).code == 0
        for node in cluster.nodes:
            client.put("bench/2a/1/0", node, w=1, blind=True, via=node)
        assert kvctl("heal").code == 0
        # Whichever node coordinates the delete, one replica responds too late for its quorum.
        assert kvctl("link", "n1>n2", "--delay", "50ms").code == 0
        assert kvctl("link", "n1>n3", "--delay", "200ms").code == 0

        assert remove_keys(client, 0x2A) == 1
        assert list(client.scan("bench/", r="all")) == []


@pytest.mark.ci
@pytest.mark.parametrize("cluster", [()], ids=["plain"], indirect=True)
def test_each_client_process_writes_and_verifies_its_own_keys(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    kvctl, client = Command(monkeypatch), cluster.client()
    options = f"--clients 2 --time 20ms --keys 4 --verify --keep --timeout {DEADLINE_S}s -o json"
    outcome = kvctl("bench", "-c", cluster.name, *options.split())
    writers = Counter(record.text.split("/")[2] for record in client.scan("bench/"))
    kvctl("bench", "-c", cluster.name, "--cleanup")
    assert (outcome.code, outcome.document["clients"], outcome.document["lost"]) == (0, 2, 0)
    assert writers == {"1": 4, "2": 4}


@pytest.mark.ci
def test_the_error_of_a_client_process_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    with pytest.raises(ClusterUnreachableError, match="absent"):
        run_workers([WorkerConfig(WorkloadOptions(), cluster="absent")])


@pytest.mark.ci
def test_the_error_of_a_client_process_keeps_its_referral(monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(nodes=1) as stopped:
        stopped.stop()
        monkeypatch.setenv("KVCTL_HOME", str(stopped.home))
        config = WorkerConfig(WorkloadOptions(in_flight=1), cluster=stopped.name, timeout_s=0.2)
        with pytest.raises(ClusterUnreachableError) as caught:
            run_workers([config])
    assert isinstance(caught.value.advice, Referral)
