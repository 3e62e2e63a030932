"""Tests that a hidden fault acts like a visible one, and is reported once it has been revealed."""

import time
from collections.abc import Iterator

import pytest

from kvctl.analysis.timeline.interventions import Action, find_actions
from kvctl.api import Cluster
from kvctl.cluster.faults.fault_files import read_faults, write_faults
from kvctl.engine.operator_events import OPERATOR
from kvctl.engine.up_options import UpOptions
from kvctl.processes.logs import logged_nodes, read_events
from kvctl.tcp_faults.gateway_files import read_plan
from kvctl_node.config.node_layout import FAULTS_FILE
from kvctl_node.errors import StoreError
from tests.cluster.fast_timing import fast_config
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def shared_cluster() -> Iterator[Cluster]:
    with Cluster(config=fast_config(UpOptions(nodes=3))) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared_cluster: Cluster) -> Iterator[Cluster]:
    yield shared_cluster
    shared_cluster.reset()


def injections(cluster: Cluster) -> list[Action]:
    actions = find_actions(
        read_events(cluster.directory, (OPERATOR, *logged_nodes(cluster.directory)))
    )
    return [action for action in actions if action.events[0].kind == "fault_set"]


def test_a_hidden_cut_outlasts_a_restart_which_does_not_wait_for_its_links(
    cluster: Cluster,
) -> None:
    fault = cluster.isolate("n1", hidden=True)
    cluster.restart("n1")
    cluster.wait("noticed")
    with cluster.client() as client, pytest.raises(StoreError, match="quorum"):
        client.put("k", "v", via="n1")
    [listed] = cluster.faults()
    assert (listed.id, listed.kind, listed.links, listed.hits) == (fault, "hidden", (), 0)
    assert injections(cluster) == []

    [healed] = cluster.heal()
    assert (healed.kind, bool(healed.hidden), healed.hits > 0) == ("isolate", False, True)
    with cluster.client() as client:
        client.put("k", "v", via="n1", w="all")


@pytest.mark.ci
def test_a_node_that_joins_receives_the_fault_and_keeps_it_hidden() -> None:
    with Cluster(config=fast_config(UpOptions(nodes=3))) as cluster:
        cluster.link("n1<>*", delay="1ms", hidden=True)
        cluster.add_node()
        assert injections(cluster) == []
        [fault] = cluster.faults(reveal=True)
        assert {("n1", "n4"), ("n4", "n1")} <= {*fault.links}


@pytest.mark.ci
@pytest.mark.parametrize("outage", ["none", "kill", "pause"])
@pytest.mark.parametrize("ending", ["reveal", "heal"])
def test_the_injection_is_reported_once_at_its_true_time(
    cluster: Cluster, ending: str, outage: str
) -> None:
    before_ms = time.time_ns() // 1_000_000
    cluster.disk("n1", "n2", delay="1ms", hidden=True)
    after_ms = time.time_ns() // 1_000_000
    if outage != "none":
        getattr(cluster, outage)("n2")
    [fault] = cluster.faults(reveal=True) if ending == "reveal" else cluster.heal()
    assert (fault.nodes, bool(fault.hidden)) == (("n1", "n2"), False)

    def check() -> None:
        [injection] = injections(cluster)
        assert before_ms <= injection.at_ms <= after_ms
        assert (injection.fault.nodes, injection.fault.disk_delay_ms) == (("n1", "n2"), 1)

    check()
    if outage != "none":
        (cluster.start if outage == "kill" else cluster.resume)("n2")
    assert [fault.kind for fault in cluster.faults()] == ["disk"] * (ending == "reveal")
    check()


def test_a_fault_that_expires_is_revealed(cluster: Cluster) -> None:
    fault = cluster.clock("n3", skew="1h", for_s=0.2, hidden=True).fault
    wait_until(lambda: injections(cluster))
    [injection] = injections(cluster)
    assert (injection.at_ms, injection.fault.skew_ms) == (fault.expires_ms - 200, 3_600_000)


def test_the_gateways_receive_a_hidden_fault_in_revealed_form(cluster: Cluster) -> None:
    fault = cluster.link("client<>*", delay="5ms", hidden=True).fault
    [planned] = read_plan(cluster.directory).faults
    assert (planned.id, planned.delay_ms) == (fault.id, 5)
    assert planned == planned.revealed()
    assert [listed.kind for listed in cluster.faults()] == ["hidden"]


@pytest.mark.ci
def test_a_second_reveal_completes_an_interrupted_one(cluster: Cluster) -> None:
    cluster.link("n1<>n3", delay="1ms", hidden=True)
    cluster.kill("n3")
    path = cluster.directory.node("n3") / FAULTS_FILE
    still_hidden = list(read_faults(path))
    cluster.faults(reveal=True)
    write_faults(path, still_hidden)
    cluster.faults(reveal=True)
    assert [bool(fault.hidden) for fault in read_faults(path)] == [False]


@pytest.mark.ci
def test_a_fault_that_expired_on_a_stopped_node_is_revealed(cluster: Cluster) -> None:
    cluster.kill("n2")
    cluster.disk("n2", delay="1ms", for_s=0.1, hidden=True)
    wait_until(lambda: not cluster.faults())
    cluster.faults(reveal=True)
    assert len(injections(cluster)) == 1


@pytest.mark.ci
def test_removing_the_only_affected_node_reveals_the_fault() -> None:
    with Cluster(config=fast_config(UpOptions(nodes=4))) as cluster:
        cluster.disk("n2", delay="1ms", hidden=True)
        cluster.link("n2<>n3", delay="1ms", hidden=True)
        cluster.remove_node("n2")
        assert [action.events[0].details()["fault_kind"] for action in injections(cluster)] == [
            "disk"
        ]
