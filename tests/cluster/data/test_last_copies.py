"""Tests for the guard that keeps `wipe` and `--lost` from discarding the last copy of some data."""

import shutil
from collections.abc import Callable
from contextlib import nullcontext

import pytest

import kvctl
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.lifecycle import unique_versions
from kvctl.cluster.membership.manager import Members
from kvctl.cluster.state.locked_state import lock_cluster
from kvctl.engine.base import EngineOptions
from kvctl.engine.caller import Caller
from kvctl.engine.change_request import MembershipChange
from kvctl.errors import ExitCode
from kvctl.paths.selection import mark_as_temporary
from kvctl_node.config.forced_removals import ForcedRemoval
from tests.cli.cli_run import Command


def make_persistent(cluster: kvctl.Cluster) -> None:
    """Make a temporary cluster look like a user's own, whose data `wipe` guards."""
    (cluster.home / "temporary").unlink()


def commands(cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch) -> Callable[..., bool]:
    """Return a function that runs command lines, and reports whether any of them needed --force."""
    make_persistent(cluster)
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
    run = Command(monkeypatch)

    def run_line(line: str) -> bool:
        result = run(*line.split())
        if is_refused := "last copy" in result.stderr:
            assert result.code == ExitCode.USAGE
            result = run(*line.split(), "--force")
        assert result.code == ExitCode.DONE
        return is_refused

    return lambda *lines: sum(map(run_line, lines)) > 0


def test_wiping_the_last_copy_needs_force_unless_the_cluster_is_temporary(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    run = Command(monkeypatch)
    with kvctl.Cluster(nodes=3) as cluster:
        with pytest.raises(kvctl.InvalidRequestError, match="no nodes"):
            cluster.wipe()
        assert not commands(cluster, monkeypatch)("stop n3", "put k v", "stop --all")
        assert run("wipe", "n1", "n2").code == ExitCode.USAGE
        with pytest.raises(kvctl.ContradictionError, match="last copy"):
            cluster.wipe("n1", "n2")
        cluster.start("n1", "n2")
        assert run("get", "k").text == "v"
        mark_as_temporary(cluster.home)
        assert run("wipe", "n1", "n2", "--no-wait").code == ExitCode.DONE


@pytest.mark.ci
@pytest.mark.parametrize("is_converged", [False, True])
def test_wiping_stopped_nodes_in_turn_needs_force_only_for_the_last_copy(
    is_converged: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    with kvctl.Cluster(nodes=3) as cluster:
        needs_force = commands(cluster, monkeypatch)
        assert not needs_force("put flushed v -w all", "flush", "put logged v -w all")
        if not is_converged:
            assert not needs_force("stop n3", "put k v")
        assert not needs_force("stop --all", "wipe n1")
        assert needs_force("wipe n2") is not is_converged
        assert needs_force("wipe n3")


@pytest.mark.long
@pytest.mark.parametrize("command", ["stop", "pause"])
def test_a_node_that_stopped_during_its_rebuild_is_not_intact(
    command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with kvctl.Cluster(nodes=3) as cluster:
        needs_force = commands(cluster, monkeypatch)
        assert not needs_force("stop n3", "put k v", "stop n2", "wipe n1", f"{command} n1")
        assert needs_force("wipe n2 --no-wait")


@pytest.mark.long
def test_wiping_a_local_write_quorum_needs_force_only_for_unreplicated_writes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with kvctl.Cluster(dc={"a": 2, "b": 1}, level="local") as cluster:
        needs_force = commands(cluster, monkeypatch)
        assert not needs_force("put k v -w all", "wait converged", "wipe n3", "wait converged")
        assert not needs_force("stop n3", "wipe n3", "start n3", "wait converged")
        assert not needs_force("partition n1,n2 n3", "put k new --via n3")
        assert needs_force("wipe n3 --no-wait")


@pytest.mark.sample("corrupt", ci="all")
@pytest.mark.parametrize("peer", ["intact", "corrupt", "corrupt but replicated"])
def test_a_stopped_peer_with_a_corrupt_sstable_is_not_intact(
    peer: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with kvctl.Cluster(nodes=3) as cluster:
        needs_force = commands(cluster, monkeypatch)
        if peer == "corrupt but replicated":
            assert not needs_force("put k precious -w all", "flush", "stop --all")
        else:
            assert not needs_force("stop n3", "put k precious", "flush n1 n2", "stop --all")
        if peer != "intact":
            [table] = (cluster.directory.node("n2") / "sstables").iterdir()
            table.write_bytes(table.read_bytes().replace(b"precious", b"Precious"))
        assert needs_force("wipe n1") is (peer == "corrupt")


@pytest.mark.sample("dead", ci=("up",))
@pytest.mark.parametrize("holder", ["dead", "up", "paused"])
def test_a_hinted_version_needs_force_only_while_no_other_node_has_it(
    holder: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with kvctl.Cluster(nodes=3) as cluster:
        needs_force = commands(cluster, monkeypatch)
        assert not needs_force("put order new -w all", "kill n3", "put other v --via n1")
        assert not needs_force(
            "wipe n1 --no-wait", "start n3", "wait converged"
        )  # n2 had the version.
        assert not needs_force("kill n3")
        assert not needs_force("kill n2", "put order paid -w 1")
        if holder == "up":
            assert not needs_force("isolate n1")
        else:
            assert not needs_force("kill n1" if holder == "dead" else "pause n1")
        assert not needs_force("start n2 n3 --no-wait")
        assert needs_force("wipe n1 --no-wait")


@pytest.mark.ci
def test_a_force_removal_needs_force_only_while_its_disks_hold_a_last_copy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    run = Command(monkeypatch)
    with kvctl.Cluster(nodes=5) as cluster:
        needs_force = commands(cluster, monkeypatch)
        assert not needs_force("kill n3 n4 n5", "put k v", "kill n1 n2", "start n3 n4 n5")
        for options in ((), ("--plan",)):
            refused = run("node", "rm", "n1", "n2", "--lost", *options)
            assert (refused.code, "last copy" in refused.stderr) == (ExitCode.USAGE, True)
        with pytest.raises(kvctl.LastCopyError):
            cluster.remove_node("n1", "n2", lost=True)
        assert len(cluster.nodes) == 5

        def cost(*names: str) -> bool:
            change = MembershipChange(leaving=names, gives_up=True)
            return Members(cluster.directory, Caller()).cost(change).needs_force

        assert not cost("n1"), "the disk of n2 remains"
        shutil.rmtree(cluster.directory.node("n2"))
        assert cost("n1") and not cost("n2")
        disk = cluster.directory.node("n1")
        disk.rename(disk.with_name("elsewhere"))
        disk.symlink_to("unmounted")
        assert cost("n1", "n2"), "an unmounted disk may still hold the write"
        disk.unlink()
        assert not needs_force("node rm n1 n2 --lost")


def test_disks_that_are_merely_behind_need_no_force(monkeypatch: pytest.MonkeyPatch) -> None:
    with kvctl.Cluster(nodes=3, r=1, w=1) as cluster:
        needs_force = commands(cluster, monkeypatch)
        assert not needs_force("put old 1 -w all", "put gone 1 -w all", "kill n1 n2")
        assert not needs_force("put old 2", "put new 1", "del gone")
        assert not needs_force("wipe n1 n2 --no-wait")


def test_the_disk_of_a_force_removed_node_is_not_a_remaining_copy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with kvctl.Cluster(nodes=3) as cluster:
        assert not commands(cluster, monkeypatch)("kill n3", "put k v", "kill n1 n2")
        engine = BuiltinEngine(EngineOptions(cluster.name, home=cluster.home))
        assert not engine.has_last_copies("n1"), "n2 has the write"
        cluster.directory.save_removals({"n2": ForcedRemoval(epoch=1)})
        with pytest.raises(kvctl.LastCopyError):
            cluster.wipe("n1")


def refusals(monkeypatch: pytest.MonkeyPatch, node: str) -> list[str]:
    """Return the error of each command that would discard a node's disk."""
    lines = (f"node replace {node} --lost --plan", f"node rm {node} --lost", f"wipe {node}")
    messages = [
        Command(monkeypatch)(*line.split(), "-o", "json").error["message"] for line in lines
    ]
    assert all("last copy" in message for message in messages)
    return messages


def test_a_refusal_says_if_the_last_copies_were_never_acknowledged(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with kvctl.Cluster(nodes=4, mode="strict") as cluster:
        run = commands(cluster, monkeypatch)
        node, second, _ = Command(monkeypatch)("where", "k", "-o", "json").document["primaries"]
        assert not run("put k v -w all", f"link {node}>* --kind put")
        failed = Command(monkeypatch)("put", "k", "w", "--blind", "--via", node, "--timeout", "1s")
        assert failed.code == ExitCode.INDETERMINATE
        assert not run(f"kill {node}")
        assert all("never acknowledged" in text for text in refusals(monkeypatch, node))
        assert not run("config set w=1")
        assert not any("acknowledged" in text for text in refusals(monkeypatch, node))
        assert not run("config set w=2")
        for epoch, is_certain in ((0, False), (1, True)):  # The node may have missed a removal.
            with lock_cluster(cluster.directory, Caller()) as state:
                state.update_nodes([node], ring_epoch=epoch)
            assert ("acknowledged" in refusals(monkeypatch, node)[0]) is is_certain
        assert not run(f"kill {second}")
        with pytest.raises(kvctl.LastCopyError, match=r"some data$"):
            cluster.wipe(node)


@pytest.mark.ci
def test_the_comparison_of_the_disks_reports_its_progress() -> None:
    shown: list[float] = []
    caller = Caller(progress=lambda _: nullcontext(lambda _, fraction: shown.append(fraction)))
    with kvctl.Cluster(nodes=3) as cluster:
        make_persistent(cluster)
        client = cluster.client()
        for number in range(100):
            client.put(f"k{number}", "v", w="all")
        cluster.kill("n3")
        Members(cluster.directory, caller).cost(MembershipChange(leaving=("n3",), gives_up=True))
    assert shown == sorted(set(shown))
    assert 0 <= shown[0] < 0.1 and 0.9 < shown[-1] < 1


@pytest.mark.ci
def test_a_write_in_flight_is_not_a_last_copy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unique_versions, "IN_FLIGHT_WAIT_S", 60.0)
    with kvctl.Cluster(nodes=2) as cluster:
        needs_force = commands(cluster, monkeypatch)
        assert not needs_force("link n1>n2 --delay 500ms", "put k v -w 1 --via n1")
        assert not needs_force("wipe n1 --no-wait")
