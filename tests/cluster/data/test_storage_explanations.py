"""Tests for the storage paths that `--explain` reports, on real nodes."""

from collections.abc import Iterator
from typing import Any

import pytest

from kvctl.api import Cluster
from tests.cli.cli_run import Command

NODES = ("n1", "n2", "n3")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3, linearizable=["lock"]) as running:
        yield running


@pytest.fixture
def run(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> Command:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
    return Command(monkeypatch)


def explanation(run: Command, *arguments: str) -> dict[str, Any]:
    document: dict[str, Any] = run(*arguments, "--explain", "-o", "json").document["explanation"]
    return document


def sources(run: Command, key: str, *options: str) -> dict[str, str]:
    paths = explanation(run, "get", key, "-r", "3", *options)["storage"]
    return {node: path["source"] for node, path in paths.items()}


@pytest.mark.parametrize("key", ["plain", "lock"])
def test_put_and_get_report_the_commit_log_and_the_memtable(run: Command, key: str) -> None:
    first, second = (explanation(run, "put", key, value) for value in "ab")
    place = run("where", key, "-o", "json").document
    assert (second["partition"], second["primaries"]) == (place["partition"], place["primaries"])
    for node in NODES:
        assert 0 < first["storage"][node]["sequence"] < second["storage"][node]["sequence"]
    assert sources(run, key) == dict.fromkeys(NODES, "memtable")
    assert run("put", key, "c", "--explain").stderr.count("commit log") == 3


def test_get_reports_its_own_lookup_and_makes_no_other(run: Command, cluster: Cluster) -> None:
    run("put", "cold", "v", "-w", "3")
    run("flush")
    assert sources(run, "cold") == dict.fromkeys(NODES, "row_cache")
    run("put", "other", "v", "-w", "3")
    run("flush")  # This replaces the contents of the row cache.
    paths = explanation(run, "get", "cold", "-r", "3")["storage"]
    assert [paths[node] for node in NODES] == 3 * [
        {
            "source": "sstable",
            "sstable": "00000001.sqlite",
            "ruled_out": ["00000002.sqlite"],
            "false_positives": [],
        }
    ]
    assert run("get", "cold", "-r", "3", "--explain").stderr.count("row cache") == 3
    assert run("metrics").stdout.count(b'kvctl_row_cache_hits_total{cluster="') == 3
    assert sources(run, "missing") == dict.fromkeys(NODES, "none")


def test_del_and_incr_are_explained(run: Command) -> None:
    for command in (("incr", "counted"), ("del", "counted"), ("del", "never written")):
        assert run(*command, "--explain").stderr.count("added it to its memtable") == 3
    for command in (("incr", "counted"), ("del", "counted"), ("del", "never written")):
        assert tuple(explanation(run, *command)["storage"]) == NODES
    assert run("del", "--prefix", "counted", "--explain").code == 2


@pytest.mark.ci
def test_put_reports_hints_even_if_it_fails(run: Command, cluster: Cluster) -> None:
    with cluster.isolate("n3"):
        failed = run("put", "hinted", "a", "--via", "n1", "-w", "3", "--explain")
        missed = run("get", "hinted", "--via", "n1", "-r", "3", "--explain")
        paths = explanation(run, "put", "hinted", "b", "--via", "n1")["storage"]
    assert failed.code in (3, 4)
    assert "token range" in failed.stderr
    assert (missed.code, "\n  n3    no " in missed.stderr) == (3, True)
    assert {node: path["hints"] for node, path in paths.items()} == {"n1": ["n3"], "n2": []}
