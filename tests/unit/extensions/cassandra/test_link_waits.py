"""Tests for the links that `heal`, `resume` and `up` wait for on Cassandra."""

from contextlib import nullcontext
from unittest.mock import MagicMock, Mock

import pytest

from kvctl.extensions.cassandra.local import network, readiness
from kvctl.extensions.cassandra.local.engine import LocalCassandraEngine
from kvctl.extensions.cassandra.local.network import ProxiedNetwork
from tests.unit.cluster.test_link_recovery import fault

NODES = ("n1", "n2", "n3")
DOWN = "n1 does not see n2 as up"


class Nodes:
    """Three serving nodes, of which n1 has marked n2 down."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.running, self.serving, self.faults = {*NODES, "removed"}, {*NODES, "removed"}, []
        self.verdicts = {"n1": {"n2": False, "n3": True}, "removed": {"n1": False}}
        cluster = self.cluster = MagicMock()
        cluster.config.names = NODES
        running, serving = {cluster.directory: self.running}, {cluster: self.serving}
        verdicts = {cluster: self.verdicts}
        monkeypatch.setattr(network, "active_nodes", running.__getitem__)
        monkeypatch.setattr(network, "is_serving", lambda of, name: name in serving[of])
        monkeypatch.setattr(network, "peer_verdicts", lambda of, name: verdicts[of].get(name, {}))
        monkeypatch.setattr(network, "SharedCounts", Mock())
        monkeypatch.setattr(network, "read_document", lambda *_: None)
        monkeypatch.setattr(ProxiedNetwork, "faults", lambda _: self.faults)
        self.network = ProxiedNetwork(cluster)


@pytest.fixture
def nodes(monkeypatch: pytest.MonkeyPatch) -> Nodes:
    return Nodes(monkeypatch)


def test_a_link_is_awaited_for_either_of_its_ends(nodes: Nodes) -> None:
    assert [nodes.network.unusable_link([name]) for name in NODES] == [DOWN, DOWN, None]


@pytest.mark.parametrize("name", ["n1", "n2"])
@pytest.mark.parametrize("state", ["running", "serving"])
def test_the_links_of_an_absent_node_are_not_awaited(nodes: Nodes, state: str, name: str) -> None:
    getattr(nodes, state).remove(name)
    assert nodes.network.unusable_link(NODES) is None


@pytest.mark.parametrize(
    ("remaining", "reason"),
    [
        (fault("n1>n2", drop=True), None),
        (fault("n2>n1", drop=True), None),
        (fault("n1>n3", drop=True), DOWN),
        (fault("n1>n2", delay_ms=5), DOWN),
    ],
)
def test_a_link_that_is_still_cut_is_not_awaited(nodes: Nodes, remaining, reason) -> None:
    nodes.faults.append(remaining)
    assert nodes.network.unusable_link(NODES) == reason


def test_only_a_wait_that_times_out_warns(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(network, "_LINK_TIMEOUT_S", 0.0)
    nodes.network.wait_for_links(["n3"])
    nodes.cluster.caller.warn.assert_not_called()
    nodes.network.wait_for_links(["n2"])
    nodes.cluster.caller.warn.assert_called_once_with(f"stopped waiting after 0s: {DOWN}")


def test_a_wait_ends_once_the_link_recovers(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(network, "_LINK_POLL_INTERVAL_S", 0.001)
    nodes.network.unusable_link = Mock(side_effect=[DOWN, DOWN, None])
    nodes.network.wait_for_links(["n2"])
    assert nodes.network.unusable_link.call_count == 3
    nodes.cluster.caller.warn.assert_not_called()


def test_heal_waits_for_the_ends_of_the_removed_fault(nodes: Nodes) -> None:
    nodes.faults.append(fault("n1>n2", drop=True))
    nodes.network._edit, nodes.network.wait_for_links = MagicMock(), Mock()
    plan = nodes.network._edit.return_value.__enter__.return_value
    plan.selectors, plan.faults = {"f1": None}, list(nodes.faults)
    healed = nodes.network.heal()
    assert (list(healed), healed.later) == (nodes.faults, ())
    nodes.network.wait_for_links.assert_called_once_with({"n1", "n2"})


def test_resume_waits_for_the_resumed_nodes(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    engine, set_paused, wait = MagicMock(), Mock(return_value=("n2",)), Mock()
    engine._lock = lambda: nullcontext(nodes.cluster)
    monkeypatch.setattr("kvctl.extensions.cassandra.local.engine.set_paused", set_paused)
    monkeypatch.setattr(ProxiedNetwork, "wait_for_links", wait)
    assert LocalCassandraEngine.resume(engine, "n2", "n3") == ("n2",)
    set_paused.assert_called_once_with(nodes.cluster, ("n2", "n3"), paused=False)
    wait.assert_called_once_with(("n2",))


def test_nodes_are_ready_only_once_their_links_are_usable(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(readiness, "is_serving", lambda *_: True)
    monkeypatch.setattr(readiness, "_accepts", lambda _: True)
    reasons = [readiness.unready_reason(nodes.cluster, [name]) for name in NODES]
    assert reasons == [DOWN, DOWN, None]
