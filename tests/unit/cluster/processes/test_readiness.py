"""Tests for readiness checks, and the error reported when a node fails to start."""

from collections.abc import Iterable
from contextlib import nullcontext
from functools import partial
from pathlib import Path

import pytest

from kvctl.cluster.monitoring import admin_client
from kvctl.cluster.monitoring.admin_connections import Snapshots
from kvctl.cluster.processes import readiness
from kvctl.cluster.processes.readiness import check_read_quorums, check_readiness, start_failure
from kvctl.errors import PortTakenError, WaitTimeoutError
from kvctl.paths import cluster_directory
from kvctl.processes import polling
from kvctl.processes.discovery import ProcessIdentity
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.node_layout import EXIT_FILE
from kvctl_node.protocol.admin_messages import ChangesAnswer
from kvctl_node.protocol.status import NodeSnapshot, PeerSnapshot, TransportSnapshot

NAMES = ("n1", "n2", "n3")
PROCESSES = {name: ProcessIdentity(1, 0.0, f"nonce of {name}") for name in NAMES}


def snapshot(name: str, *reachable: str) -> NodeSnapshot:
    peers = {peer: PeerSnapshot(reachable=peer in reachable) for peer in NAMES if peer != name}
    return NodeSnapshot(nonce=f"nonce of {name}", peers=peers)


def fully_connected() -> Snapshots:
    return {name: snapshot(name, *NAMES) for name in NAMES}


def test_every_started_node_must_respond_with_its_own_nonce() -> None:
    snapshots = fully_connected()
    assert check_readiness(NAMES, PROCESSES, snapshots) == ""
    snapshots["n2"].nonce = "of the process before"
    assert "responding as n2" in check_readiness(NAMES, PROCESSES, snapshots)
    del snapshots["n2"]
    assert check_readiness(NAMES, PROCESSES, snapshots) == "n2 is not responding"


@pytest.mark.parametrize(("blind", "unseen"), [("n1", "n3"), ("n3", "n1")])
def test_one_unreachable_direction_delays_readiness(blind: str, unseen: str) -> None:
    snapshots = fully_connected()
    snapshots[blind] = snapshot(blind, *(name for name in NAMES if name != unseen))
    assert check_readiness(NAMES, PROCESSES, snapshots) == f"{blind} cannot reach {unseen}"
    assert check_readiness([unseen], PROCESSES, snapshots) != ""
    snapshots[unseen].screening = "in progress"
    assert "stale disk" in check_readiness(NAMES, PROCESSES, snapshots)


def test_start_ignores_unrelated_links_and_hung_nodes() -> None:
    snapshots = fully_connected()
    snapshots["n1"] = snapshot("n1", "n2")  # cannot reach n3
    del snapshots["n3"]
    assert check_readiness(["n2"], PROCESSES, snapshots) == ""
    snapshots = {**fully_connected(), "n1": snapshot("n1", "n2")}
    assert check_readiness(["n2"], PROCESSES, snapshots) == ""


def test_readiness_ignores_a_node_that_was_removed_while_it_was_down() -> None:
    snapshots = fully_connected()
    for name in ("n1", "n2"):
        snapshots[name].ring_epoch += 3
        del snapshots[name].peers["n3"]
    assert check_readiness(NAMES, PROCESSES, snapshots) == ""


def test_leaving_node_is_waited_for_until_it_has_left() -> None:
    snapshots = {**fully_connected(), "n1": snapshot("n1", "n2"), "n2": snapshot("n2", "n1")}
    snapshots["n3"].state = "leaving"
    assert check_readiness(["n1"], PROCESSES, snapshots) == "n1 cannot reach n3"
    for name in ("n3", "n2", "n1"):  # They learn of the removal one by one.
        assert check_readiness(["n1"], PROCESSES, snapshots) != ""
        snapshots[name].ring_epoch += 1
        snapshots[name].peers.pop("n3", None)
    assert check_readiness(["n1"], PROCESSES, snapshots) == ""


def test_readiness_ignores_nodes_that_never_finished_joining() -> None:
    """The joining nodes know each other, but no member knows them."""
    snapshots = {name: snapshot(name, "n1", "n2") for name in NAMES}
    for name in ("n2", "n3"):
        snapshots[name].state = "rebuilding"
        snapshots[name].rebuilding = True
    assert check_readiness(["n1"], PROCESSES, snapshots) == "n1 cannot reach n3"
    assert check_read_quorums(config_with_r(2), snapshots) != ""
    snapshots["n1"].peers.clear()
    assert check_readiness(["n1"], PROCESSES, snapshots) == ""
    assert check_read_quorums(config_with_r(2), snapshots) == ""


def test_startup_failure_reports_the_nodes_own_error(tmp_path: Path) -> None:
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


def config_with_r(r: int) -> ClusterConfig:
    return ClusterConfig(nodes=tuple(map(NodeSpec, NAMES)), quorum=QuorumConfig(3, r, 3))


@pytest.mark.parametrize(
    ("r", "rebuilding", "waits"),
    [(2, "", False), (2, "n1", False), (2, "n1 n2", True), (1, "n1 n2", False), (3, "n3", True)],
)
def test_startup_waits_while_fewer_than_r_replicas_are_authoritative(
    r: int, rebuilding: str, waits: bool
) -> None:
    snapshots = {
        name: NodeSnapshot(rebuilding="its disk was wiped" * (name in rebuilding)) for name in NAMES
    }
    missing = check_read_quorums(config_with_r(r), snapshots)
    assert bool(missing) is waits
    assert all(name in missing for name in rebuilding.split()) or not waits


def test_startup_does_not_wait_for_a_rebuild_whose_source_is_down() -> None:
    snapshots = {name: NodeSnapshot(rebuilding="its disk was wiped") for name in ("n1", "n2")}
    assert check_read_quorums(config_with_r(2), snapshots) == ""


def test_startup_does_not_wait_for_a_rebuild_across_a_cut_link() -> None:
    snapshots = {name: NodeSnapshot(rebuilding="its machine went down") for name in NAMES}
    snapshots["n1"].transport = TransportSnapshot(cut_peers=("n2",))
    assert check_read_quorums(config_with_r(2), snapshots) == ""


class BusyNodes:
    """Nodes that take 0.2 s to respond and reach no peers. Also serves as the fake clock."""

    def __init__(self) -> None:
        self.now = 0.0

    def query_status(self, names: Iterable[str], *, timeout_s: float) -> Snapshots:
        self.sleep(min(timeout_s, 0.2))
        return {name: snapshot(name) for name in names} if timeout_s >= 0.2 else {}

    def close(self) -> None:
        pass

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds


def test_slow_node_is_not_reported_as_unresponsive_on_timeout(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    busy = BusyNodes()
    monkeypatch.setattr(polling, "time", busy)
    monkeypatch.setattr(admin_client, "AdminConnections", lambda *_: busy)
    monkeypatch.setattr(readiness, "_running", lambda *_: NAMES)
    config = ClusterConfig(tuple(map(NodeSpec, NAMES)))
    with pytest.raises(WaitTimeoutError, match="within 1 s: n1 cannot reach n2"):
        readiness.wait_until_ready(
            cluster_directory("shop"), config, PROCESSES, NAMES, timeout_s=1.0
        )


@pytest.mark.parametrize(("size", "is_stranded"), [(3, True), (5, False)])
def test_wiped_node_is_waited_for_unless_it_needs_a_stopped_node(
    monkeypatch: pytest.MonkeyPatch, size: int, is_stranded: bool
) -> None:
    disks = {f"n{index}": f"disk {index}" for index in range(1, size + 1)}
    snapshots = {name: snapshot(name) for name in disks if name != "n2"}
    snapshots["n1"].rebuilding = "its disk was wiped"
    running = {name: ProcessIdentity(1, 0.0, f"nonce of {name}") for name in snapshots}
    response = partial(ChangesAnswer, epoch=4, phase="stable", pending=False, members=disks)
    responses = {name: response(uuid=disks[name]) for name in running}
    responses["n1"] = response(uuid="new", in_doubt=True)
    nodes = BusyNodes()
    monkeypatch.setattr(nodes, "query_status", lambda *_, **__: snapshots)
    monkeypatch.setattr(polling, "time", nodes)
    monkeypatch.setattr(admin_client, "AdminConnections", lambda *_: nodes)
    monkeypatch.setattr(admin_client.AdminClient, "broadcast", lambda *_: responses)
    monkeypatch.setattr(readiness, "_running", lambda *_: list(running))
    config = ClusterConfig(tuple(map(NodeSpec, disks)), members_changed=True)
    warnings: list[str] = []
    with nullcontext() if is_stranded else pytest.raises(WaitTimeoutError):
        readiness.wait_until_ready(
            cluster_directory("shop"), config, running, ["n1"], timeout_s=1, warn=warnings.append
        )
    assert any("`kvctl start n2`" in warning for warning in warnings) == is_stranded


@pytest.mark.parametrize(
    ("extends", "last_link", "error"),
    [(True, 3, ""), (True, 2, "no progress for 30 s"), (False, 3, "not ready within 30 s")],
)
def test_wait_outlasts_the_timeout_only_while_links_come_up(
    monkeypatch: pytest.MonkeyPatch, extends: bool, last_link: int, error: str
) -> None:
    nodes = BusyNodes()

    def query_status(*_: object, **__: object) -> Snapshots:
        nodes.sleep(5)
        assert nodes.now < 200
        linked = NAMES[: min(int(nodes.now // 20), last_link)]
        flaps = int(nodes.now) % 2
        return {name: snapshot(name, *linked[flaps:]) for name in NAMES}

    monkeypatch.setattr(nodes, "query_status", query_status)
    monkeypatch.setattr(polling, "time", nodes)
    monkeypatch.setattr(admin_client, "AdminConnections", lambda *_: nodes)
    monkeypatch.setattr(readiness, "_running", lambda *_: NAMES)
    fractions: list[float] = []
    with pytest.raises(WaitTimeoutError, match=error) if error else nullcontext():
        readiness.wait_until_ready(
            cluster_directory("shop"),
            ClusterConfig(tuple(map(NodeSpec, NAMES))),
            PROCESSES,
            NAMES,
            timeout_s=30,
            show_progress=lambda _, fraction: fractions.append(fraction),
            extends_timeout=extends,
        )
    assert fractions == sorted(fractions) and 0 == fractions[0] < fractions[-1] < 1


def test_many_silent_nodes_are_counted_instead_of_listed() -> None:
    reason = check_readiness([f"n{number}" for number in range(1, 101)], {}, {})
    assert reason == "n1, n2, n3, n4, n5 and 95 more are not responding"
