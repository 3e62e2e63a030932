"""Readiness checks, and the error reported when a node fails to start."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import nullcontext
from pathlib import Path

import pytest

from kvctl.cluster.monitoring import admin_connections
from kvctl.cluster.monitoring.admin_connections import Snapshots
from kvctl.cluster.processes import readiness
from kvctl.cluster.processes.discovery import ProcessIdentity
from kvctl.cluster.processes.readiness import check_read_quorums, check_readiness, start_failure
from kvctl.errors import PortTakenError, WaitTimeoutError
from kvctl.paths import cluster_directory
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.node_layout import EXIT_FILE
from kvctl_node.protocol.status import NodeSnapshot, PeerSnapshot, TransportSnapshot

NAMES = ("n1", "n2", "n3")
PROCESSES = {name: ProcessIdentity(1, 0.0, f"nonce of {name}") for name in NAMES}


def snapshot(name: str, *reachable: str) -> NodeSnapshot:
    peers = {peer: PeerSnapshot(reachable=peer in reachable) for peer in NAMES if peer != name}
    return NodeSnapshot(nonce=f"nonce of {name}", peers=peers)


def all_see_all() -> Snapshots:
    return {name: snapshot(name, *NAMES) for name in NAMES}


def test_every_node_that_was_started_has_to_answer_itself() -> None:
    snapshots = all_see_all()
    assert check_readiness(NAMES, PROCESSES, snapshots) == ""
    snapshots["n2"].nonce = "of the process before"
    assert "responding as n2" in check_readiness(NAMES, PROCESSES, snapshots)
    del snapshots["n2"]
    assert check_readiness(NAMES, PROCESSES, snapshots) == "n2 is not responding"


@pytest.mark.parametrize(("blind", "unseen"), [("n1", "n3"), ("n3", "n1")])
def test_one_direction_that_is_not_seen_is_enough_to_wait(blind: str, unseen: str) -> None:
    snapshots = all_see_all()
    snapshots[blind] = snapshot(blind, *(name for name in NAMES if name != unseen))
    assert check_readiness(NAMES, PROCESSES, snapshots) == f"{blind} cannot reach {unseen}"
    assert check_readiness([unseen], PROCESSES, snapshots) != ""


def test_a_start_waits_neither_for_links_of_others_nor_for_nodes_that_hang() -> None:
    snapshots = all_see_all()
    snapshots["n1"] = snapshot("n1", "n2")  # cannot reach n3
    del snapshots["n3"]
    assert check_readiness(["n2"], PROCESSES, snapshots) == ""
    snapshots = {**all_see_all(), "n1": snapshot("n1", "n2")}
    assert check_readiness(["n2"], PROCESSES, snapshots) == ""


def test_nobody_waits_to_see_a_node_that_has_left() -> None:
    snapshots = {**all_see_all(), "n1": snapshot("n1", "n2"), "n2": snapshot("n2", "n1")}
    assert check_readiness(["n1"], PROCESSES, snapshots) == "n1 cannot reach n3"
    snapshots["n3"].state = "leaving"
    assert check_readiness(["n1"], PROCESSES, snapshots) == ""


def test_nobody_waits_for_servers_that_were_to_join_and_never_did() -> None:
    """The joining nodes know each other, but no member knows them."""
    snapshots = {name: snapshot(name, "n1", "n2") for name in NAMES}
    for name in ("n2", "n3"):
        snapshots[name].state = "rebuilding"
        snapshots[name].rebuilding = True
    assert check_readiness(["n1"], PROCESSES, snapshots) == "n1 cannot reach n3"
    assert check_read_quorums(config_of(2), snapshots) != ""
    snapshots["n1"].peers.clear()
    assert check_readiness(["n1"], PROCESSES, snapshots) == ""
    assert check_read_quorums(config_of(2), snapshots) == ""


def test_a_node_that_ended_is_reported_in_its_own_words(tmp_path: Path) -> None:
    directory = cluster_directory("shop", tmp_path)
    directory.node("n1").mkdir(parents=True)
    assert "no error was logged" in start_failure(directory, "n1").message
    directory.stderr_path("n1").write_text("Traceback\n  ...\nImportError: no module named zmq\n")
    assert "ImportError: no module named zmq" in start_failure(directory, "n1").message
    (directory.node("n1") / EXIT_FILE).write_text(
        '{"code": 75, "kind": "port", "message": "port 7000 of n1 is taken.", "hint": "free it."}'
    )
    error = start_failure(directory, "n1")
    assert isinstance(error, PortTakenError)
    assert error.message == "n1 exited during startup: port 7000 of n1 is taken"
    assert error.hint == "free it."


def config_of(r: int) -> ClusterConfig:
    return ClusterConfig(nodes=tuple(map(NodeSpec, NAMES)), quorum=QuorumConfig(3, r, 3))


@pytest.mark.parametrize(
    ("r", "rebuilding", "waits"),
    [(2, "", False), (2, "n1", False), (2, "n1 n2", True), (1, "n1 n2", False), (3, "n3", True)],
)
def test_reads_are_waited_for_while_fewer_than_r_nodes_can_vouch_for_a_key(
    r: int, rebuilding: str, waits: bool
) -> None:
    snapshots = {
        name: NodeSnapshot(rebuilding="its disk was wiped" * (name in rebuilding)) for name in NAMES
    }
    missing = check_read_quorums(config_of(r), snapshots)
    assert bool(missing) is waits
    assert all(name in missing for name in rebuilding.split()) or not waits


def test_a_rebuild_is_not_waited_for_when_the_node_to_rebuild_from_is_down() -> None:
    snapshots = {name: NodeSnapshot(rebuilding="its disk was wiped") for name in ("n1", "n2")}
    assert check_read_quorums(config_of(2), snapshots) == ""


def test_a_rebuild_is_not_waited_for_across_a_link_that_is_cut() -> None:
    snapshots = {name: NodeSnapshot(rebuilding="its machine went down") for name in NAMES}
    snapshots["n1"].transport = TransportSnapshot(cut_peers=("n2",))
    assert check_read_quorums(config_of(2), snapshots) == ""


class BusyNodes:
    """Nodes that take 0.2 s to respond and reach no peers. Also serves as the fake clock."""

    def __init__(self) -> None:
        self.now = 0.0

    def query_status(self, names: Iterable[str], *, timeout_s: float) -> Snapshots:
        self.sleep(min(timeout_s, 0.2))
        return {name: snapshot(name) for name in names} if timeout_s >= 0.2 else {}

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds


def test_a_busy_node_is_not_called_silent_when_the_time_is_up(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    busy = BusyNodes()
    monkeypatch.setattr(admin_connections, "time", busy)
    monkeypatch.setattr(readiness, "AdminConnections", lambda *_: nullcontext(busy))
    monkeypatch.setattr(readiness, "_running", lambda *_: NAMES)
    config = ClusterConfig(tuple(map(NodeSpec, NAMES)))
    with pytest.raises(WaitTimeoutError, match="within 1 s: n1 cannot reach n2"):
        readiness.wait_until_ready(
            cluster_directory("shop"), config, PROCESSES, NAMES, timeout_s=1.0
        )
