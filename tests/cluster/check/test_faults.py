"""Tests for network faults between real nodes, and for healing them.

The tests share a cluster, and must leave it healed with every node up.
"""

from collections.abc import Iterator
from typing import Any

import pytest

from kvctl.api import Cluster
from kvctl.client import Client
from kvctl.engine.faults import FaultOptions
from kvctl.paths.lock import hold_lock
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, RepairConfig, TimingConfig
from kvctl_node.config.node_layout import FAULTS_FILE
from kvctl_node.errors import InvalidRequestError
from tests.cli.cli_run import Command, CommandResult
from tests.support.waiting import wait_until

FAST_TIMING = TimingConfig(
    gossip_interval_ms=150,
    link_dead_after_ms=450,
    suspect_after_ms=700,
    replica_timeout_ms=800,
    handoff_interval_ms=100,
)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """A cluster that detects a cut link within half a second and has no background repair."""
    config = ClusterConfig(
        nodes=tuple(NodeSpec(f"n{number}") for number in range(1, 4)),
        quorum=QuorumConfig(3, 2, 2),
        partitions=64,
        timing=FAST_TIMING,
        repair=RepairConfig(compare_interval_ms=0),
    )
    with Cluster(config=config) as running:
        yield running


@pytest.fixture
def client(cluster: Cluster) -> Client:
    return cluster.client()


@pytest.fixture
def kvctl(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> Command:
    """A callable that runs a command line against the cluster in this process."""
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    return Command(monkeypatch)


@pytest.fixture(autouse=True)
def healed_afterwards(cluster: Cluster) -> Iterator[None]:
    yield
    cluster.heal()


def transport_field(cluster: Cluster, node: str, field: str) -> Any:
    """Return a field of a node's transport snapshot, or None if the node does not respond."""
    snapshot = cluster.status().node(node).snapshot
    return None if snapshot is None else getattr(snapshot.transport, field)


def can_reach(client: Client, observer: str, peer: str) -> bool:
    return bool(client.status(observer).peers[peer].reachable)


def are_partitioned(client: Client, *groups: tuple[str, ...]) -> bool:
    """Return True if no node can reach any node in another group."""
    return not any(
        can_reach(client, observer, peer)
        for group in groups
        for observer in group
        for other_group in groups
        if other_group is not group
        for peer in other_group
    )


def documents(outcome: CommandResult) -> list[Any]:
    assert outcome.code == 0, outcome.stderr
    return outcome.lines


@pytest.mark.long
def test_fault_survives_a_restart_and_does_not_block_startup(
    cluster: Cluster, client: Client
) -> None:
    cluster.isolate("n3")
    wait_until(lambda: are_partitioned(client, ("n3",), ("n1", "n2")))
    cluster.kill("n3")
    assert [fault.kind for fault in cluster.faults()] == ["isolate"]
    cluster.start("n3")
    assert transport_field(cluster, "n3", "cut_peers") == ("n1", "n2")
    assert are_partitioned(cluster.client(), ("n3",), ("n1", "n2"))


@pytest.mark.ci
@pytest.mark.parametrize("fault", ["isolate", "pause"])
def test_every_link_works_when_the_block_ends(cluster: Cluster, client: Client, fault: str) -> None:
    with getattr(cluster, fault)("n3"):
        cluster.wait("seen n3=down")
    for via in cluster.nodes:
        client.put(f"after {fault} via {via}", "v", w="all", via=via)


@pytest.mark.ci
def test_fault_that_is_healed_on_a_dead_node_ends_in_the_events(
    cluster: Cluster, kvctl: Command
) -> None:
    faults = [cluster.disk("n2", full=True), cluster.isolate("n2")]
    with cluster.kill("n2"):
        cluster.heal()
    events = documents(kvctl("events", "--kind", "fault_lifted", "-o", "jsonl"))
    reporters = [{event["node"] for event in events if event["fault"] == id_} for id_ in faults]
    assert reporters == [{"(operator)"}, {"(operator)", "n1", "n3"}]


def test_timed_fault_expires_without_a_kvctl_process(
    cluster: Cluster, client: Client, kvctl: Command
) -> None:
    outcome = kvctl("isolate", "n2", "--out", "--for", "800ms", "-o", "json")
    (fault,) = documents(outcome)
    assert {receiver for _, receiver in fault["links"]} == {"n1", "n3"}
    assert {sender for sender, _ in fault["links"]} == {"n2"}
    wait_until(
        lambda: all(transport_field(cluster, node, "faults") == () for node in cluster.nodes)
    )
    assert not (cluster.directory.node("n2") / FAULTS_FILE).exists()
    cluster.wait("ready")
    events = documents(kvctl("events", "--node", "n2", "--kind", "fault_lifted", "-o", "jsonl"))
    assert (events[-1]["fault"], events[-1]["by"]) == (fault["id"], "expired")


@pytest.mark.ci
def test_faults_are_applied_and_healed_on_dead_and_paused_nodes(
    cluster: Cluster, client: Client
) -> None:
    cluster.kill("n2")
    cluster.pause("n3")
    injected = cluster.network.link(["n2>n3"], FaultOptions(drop=True))
    assert (injected.told, set(injected.later)) == ((), {"n2", "n3"})
    assert [fault.links for fault in cluster.faults()] == [(("n2", "n3"),)]
    cluster.resume("n3")
    assert transport_field(cluster, "n3", "cut_peers") == ("n2",)
    cluster.start("n2")
    assert transport_field(cluster, "n2", "cut_peers") == ("n3",)
    cluster.pause("n3")
    assert [fault.id for fault in cluster.heal(injected)] == [injected]
    cluster.resume("n3")
    assert transport_field(cluster, "n3", "faults") == ()
    assert transport_field(cluster, "n2", "faults") == ()


def test_faults_can_be_healed_and_ids_stay_unique_after_registry_loss(
    cluster: Cluster,
) -> None:
    first = cluster.isolate("n1", inward=False)
    (cluster.home / "registry.sqlite").rename(cluster.home / "registry.before")
    second = cluster.isolate("n2", inward=False)
    assert [fault.id for fault in cluster.faults()] == [first, second]
    assert first != second
    with pytest.raises(InvalidRequestError, match="unknown fault 'f999'"):
        cluster.heal("f999")
    assert [fault.id for fault in cluster.heal(second)] == [second]
    assert [fault.id for fault in cluster.heal()] == [first]
    assert cluster.isolate("n3", inward=False) not in (first, second)


def test_heal_does_not_wait_for_the_cluster_lock(cluster: Cluster) -> None:
    with hold_lock(cluster.directory.lock_path, wait_s=5):
        fault_id = cluster.partition("n1", "n2,n3")
        assert [fault.id for fault in cluster.heal()] == [fault_id]


@pytest.mark.sample(every=12, ci="all")
@pytest.mark.parametrize(
    "arguments",
    [
        ("partition", "n1,n2", "n2,n3"),
        ("isolate", "n7"),
        ("link", "n1>n2"),
        ("link", "n1>n2", "--loss", "120%"),
        ("link", "n1>n2", "--delay", "10ms", "--jitter", "20ms"),
        ("link", "n1>n2", "--delay", "2m"),
        ("heal", "f77"),
        ("wait", "sunday"),
        ("wait", "seen", "n9=down"),
        ("merkle", "n1", "n1"),
        ("repair", "n9"),
        ("handoff", "n9"),
    ],
    ids=" ".join,
)
def test_invalid_arguments_are_a_usage_error_and_change_nothing(
    cluster: Cluster, arguments: tuple[str, ...], kvctl: Command
) -> None:
    outcome = kvctl(*arguments, "-o", "json")
    assert (outcome.code, outcome.stdout) == (2, b"")
    assert outcome.error["message"]
    assert outcome.error["hint"] or arguments[0] == "merkle"
    assert cluster.faults() == ()


# ------------------------------------------------------------ Hinted handoff


@pytest.mark.ci
def test_held_hints_are_delivered_only_after_release(
    cluster: Cluster, client: Client, kvctl: Command
) -> None:
    assert documents(kvctl("hints", "hold", "-o", "json"))
    cluster.kill("n3")
    cluster.wait("seen n3=down")
    for number in range(20):
        client.put(f"hinted-{number}", "x")
    cluster.start("n3")
    held = kvctl("handoff", "-o", "json")
    assert held.code == 1
    assert held.document["total"] > 0
    assert "(hint delivery is paused)" in held.stderr
    timed_out = kvctl("wait", "hints=0", "--timeout", "1s")
    assert timed_out.code == 124
    assert " for n3" in timed_out.stderr
    fault = cluster.disk("n3", full=True)
    wait_until(lambda: f"heal {fault}`" in kvctl("doctor", "-o", "json").text)
    kvctl("hints", "release")
    full = kvctl("handoff", "-o", "json")
    assert (full.code, {queue["state"] for queue in full.document["queues"]}) == (
        1,
        {"target full"},
    )
    assert "(the disk of n3 is full)" in full.stderr
    cluster.heal()
    (delivered,) = documents(kvctl("handoff", "-o", "json"))
    assert delivered == {"total": 0, "queues": [], "dropped": 0, "silent": []}
    cluster.wait("converged")


def test_a_slow_disk_delays_the_next_write(cluster: Cluster) -> None:
    with cluster.disk("n1", delay="1ms"):
        cluster.client().put("slow-disk", "value", w="all")
        [fault] = cluster.faults()
    assert fault.hits > 0
