"""Tests for the warning that `wipe` may erase the last copy of some data."""

from __future__ import annotations

from collections.abc import Callable

import pytest

import kvctl
from kvctl.errors import ExitCode
from tests.cli.cli_run import Command


def commands(cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch) -> Callable[..., bool]:
    """Return a function that runs command lines, and reports whether any of them warned."""
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
    run = Command(monkeypatch)

    def warns(*lines: str) -> bool:
        results = [run(*line.split()) for line in lines]
        assert [result.code for result in results] == [ExitCode.DONE] * len(lines)
        return any("last copy" in result.stderr for result in results)

    return warns


@pytest.mark.ci
@pytest.mark.parametrize("is_converged", [False, True])
def test_wiping_stopped_nodes_in_turn_warns_only_of_the_last_copy(
    is_converged: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    with kvctl.Cluster(nodes=3) as cluster:
        warns = commands(cluster, monkeypatch)
        assert not warns("put flushed v -w all", "flush", "put logged v -w all")
        if not is_converged:
            assert not warns("stop n3", "put k v")
        assert not warns("stop --all", "wipe n1")
        assert warns("wipe n2") is not is_converged
        assert warns("wipe n3")


@pytest.mark.long
@pytest.mark.parametrize("command", ["stop", "pause"])
def test_a_node_that_stopped_during_its_rebuild_is_not_intact(
    command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with kvctl.Cluster(nodes=3) as cluster:
        warns = commands(cluster, monkeypatch)
        assert not warns("stop n3", "put k v", "stop n2", "wipe n1", f"{command} n1")
        assert warns("wipe n2 --no-wait")


@pytest.mark.long
def test_wiping_a_local_write_quorum_warns_only_of_unreplicated_writes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with kvctl.Cluster(dc={"a": 2, "b": 1}, level="local") as cluster:
        warns = commands(cluster, monkeypatch)
        assert not warns("put k v -w all", "wait converged", "wipe n3", "wait converged")
        assert not warns("stop n3", "wipe n3", "start n3", "wait converged")
        assert not warns("partition n1,n2 n3", "put k new --via n3")
        assert warns("wipe n3 --no-wait")


@pytest.mark.sample("corrupt", ci="all")
@pytest.mark.parametrize("peer", ["intact", "corrupt", "corrupt but replicated"])
def test_a_stopped_peer_with_a_corrupt_sstable_is_not_intact(
    peer: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with kvctl.Cluster(nodes=3) as cluster:
        warns = commands(cluster, monkeypatch)
        if peer == "corrupt but replicated":
            assert not warns("put k precious -w all", "flush", "stop --all")
        else:
            assert not warns("stop n3", "put k precious", "flush n1 n2", "stop --all")
        if peer != "intact":
            [table] = (cluster.directory.node("n2") / "sstables").iterdir()
            table.write_bytes(table.read_bytes().replace(b"precious", b"Precious"))
        assert warns("wipe n1") is (peer == "corrupt")


@pytest.mark.sample("dead", ci=("up",))
@pytest.mark.parametrize("holder", ["dead", "up", "paused"])
def test_a_hinted_version_warns_only_while_no_other_node_has_it(
    holder: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with kvctl.Cluster(nodes=3) as cluster:
        warns = commands(cluster, monkeypatch)
        assert not warns("put order new -w all", "kill n3", "put other v --via n1")
        assert not warns("wipe n1 --no-wait", "start n3", "wait converged")  # n2 had the version.
        assert not warns("kill n3")
        assert not warns("kill n2", "put order paid -w 1")
        if holder == "up":
            assert not warns("isolate n1")
        else:
            assert not warns("kill n1" if holder == "dead" else "pause n1")
        assert not warns("start n2 n3 --no-wait")
        assert warns("wipe n1 --no-wait")
