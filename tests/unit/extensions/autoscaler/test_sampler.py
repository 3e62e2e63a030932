"""Tests for converting cluster status into samples for the autoscaling policy."""

from types import SimpleNamespace
from typing import Any

import pytest

from kvctl.engine.reports import ClusterStatus
from kvctl.extensions.autoscaler import sampler as module
from kvctl.extensions.autoscaler.daemon import busiest_dc
from kvctl.extensions.autoscaler.policy import Blocker, NodeLoad
from kvctl.extensions.autoscaler.sampler import Sampler
from kvctl_node.config import AutoscaleConfig, ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.protocol.admin_messages import ChangesAnswer
from kvctl_node.protocol.status import NodeSnapshot, TrafficSnapshot, TransportSnapshot
from tests.support.node_statuses import node_status
from tests.unit.cluster.membership.test_progress import NAMES, changes_response


@pytest.fixture(autouse=True)
def processors(monkeypatch: pytest.MonkeyPatch) -> dict[str, float]:
    """The host's CPU times, in percent."""
    times = {"idle": 90.0, "nice": 0.0}
    monkeypatch.setattr(module.psutil, "cpu_times_percent", lambda: SimpleNamespace(**times))
    return times


def status(requests: int, cpu_s: float, **n2_overrides: Any) -> ClusterStatus:
    """Return the status of three equally loaded nodes, with field overrides for n2."""
    transport = TransportSnapshot(clients=TrafficSnapshot(messages_in=requests))
    defaults = {"hints": 0, "snapshot": NodeSnapshot(nonce="a", cpu_s=cpu_s, transport=transport)}
    nodes = [
        node_status(name, **defaults | (n2_overrides if name == "n2" else {})) for name in NAMES
    ]
    return ClusterStatus(cluster="shop", quorum=QuorumConfig(), epoch=4, nodes=tuple(nodes))


QUIET: dict[str, ChangesAnswer] = {name: changes_response(name) for name in NAMES}


def test_counters_become_rates() -> None:
    sampler = Sampler()
    assert sampler.take(status(1000, 5.0), QUIET, (), 100.0).nodes == ()
    second = sampler.take(status(3000, 6.0), QUIET, ("n9", "n3"), 110.0)
    assert {(node.ops_per_s, node.cpu) for node in second.nodes} == {(200.0, 0.1)}
    assert (second.removable, second.rebalancing, second.obstacles) == ("n3", False, ())


def test_polls_by_a_dashboard_are_not_load() -> None:
    sampler, polled = Sampler(), status(1600, 5.0)
    sampler.take(status(1000, 5.0), QUIET, (), 100.0)
    polled.nodes[0].snapshot.management_requests = 600
    assert sampler.take(polled, QUIET, (), 110.0).nodes[0].ops_per_s == 0


@pytest.mark.parametrize(
    ("of_n2", "obstacle"),
    [
        ({"state": "paused", "snapshot": None}, "n2 is paused"),
        ({"hints": 3}, "n2 has pending hints"),
        ({"snapshot": NodeSnapshot(rebuilding="its disk was wiped")}, "n2 is rebuilding"),
    ],
)
def test_unhealthy_node_is_reported_as_an_obstacle(of_n2: dict[str, Any], obstacle: str) -> None:
    assert Sampler().take(status(0, 0.0, **of_n2), QUIET, (), 1.0).obstacles == (Blocker(obstacle),)


def test_busy_host_and_unresponsive_nodes_are_obstacles(processors: dict[str, float]) -> None:
    processors["idle"] = 3.0
    sample = Sampler().take(status(0, 0.0), {"n1": changes_response("n1")}, (), 1.0)
    assert tuple(map(str, sample.obstacles)) == (
        "at least half of the nodes are not responding",
        "host CPU usage is too high (97%, autoscale.host_cpu_max=90)",
    )
    assert sample.is_host_busy


@pytest.mark.parametrize(("limit", "is_blocked"), [(0, False), (100, True)])
def test_the_limit_on_host_cpu_usage_can_be_disabled(
    processors: dict[str, float], limit: int, is_blocked: bool
) -> None:
    processors["idle"] = 0.0
    sample = Sampler(AutoscaleConfig(host_cpu_max=limit)).take(status(0, 0.0), QUIET, (), 1.0)
    assert bool(sample.obstacles) == sample.is_host_busy == is_blocked


def test_low_priority_cpu_usage_is_not_an_obstacle(processors: dict[str, float]) -> None:
    processors.update(idle=3.0, nice=90.0)
    assert Sampler().take(status(0, 0.0), QUIET, (), 1.0).obstacles == ()


def test_rebalance_is_reported_and_joining_nodes_are_excluded() -> None:
    members = {"n1": "a", "n2": "b"}
    changes = {"n1": changes_response("n1", members=members, pending=True, uuid="a")}
    sampler = Sampler()
    sampler.take(status(0, 0.0), changes, (), 1.0)
    sample = sampler.take(status(0, 0.0), changes, (), 6.0)
    assert sample.rebalancing
    assert [node.name for node in sample.nodes] == ["n1", "n2"]


def test_new_node_goes_to_the_busiest_data_center() -> None:
    nodes = tuple(NodeSpec(f"n{number}", dc=dc) for number, dc in enumerate("aab", start=1))
    config = ClusterConfig(nodes, QuorumConfig(3, 2, 2), replicas={"a": 2, "b": 1})
    loads = [NodeLoad("n1", 1.0, 900), NodeLoad("n2", 1.0, 100), NodeLoad("n3", 1.0, 600)]
    assert busiest_dc(config, loads) == "b"
    assert busiest_dc(ClusterConfig(nodes=(NodeSpec("n1"),)), loads) == ""
