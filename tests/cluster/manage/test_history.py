"""Tests that the history of a real cluster outlives its nodes, and ends with a reset."""

import os
import re
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.api import Cluster
from kvctl.cluster.state.process_registry import Registry
from kvctl.engine.event_parsing import read_event
from kvctl.processes.discovery import ProcessState, process_state
from kvctl.processes.log_tail import read_lines
from tests.cli.cli_run import Command
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster(kvctl: Command, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    monkeypatch.delenv("KVCTL_CLUSTER", raising=False)
    assert kvctl("up", "-n", "4").code == 0
    yield Cluster(name="default")
    kvctl("down", "--purge")


@pytest.fixture
def kvctl(monkeypatch: pytest.MonkeyPatch) -> Command:
    return Command(monkeypatch)


def causes(kvctl: Command) -> list[str]:
    """Return the timeline's rows that the cluster's own log has a part in, without their notes."""
    rows = kvctl("timeline", "-o", "json").document["rows"]
    return [row["text"].split("  (")[0] for row in rows if "(operator)" in row["sources"]]


def crash(cluster: Cluster, *names: str) -> None:
    run = Registry(cluster.home).read(cluster.name)
    for name in names:
        os.kill(run.node(name).pid, signal.SIGKILL)
    for name in names:
        wait_until(lambda name=name: process_state(run.node(name).identity) is ProcessState.GONE)


def test_an_incident_outlives_the_replacement_of_its_node(
    cluster: Cluster, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert kvctl("put", "k", "v", "--via", "n2", "-w", "all").code == 0
    coordinator = kvctl("why", "k", "-o", "json").document["writes"][0]["node"]
    cluster.disk(coordinator, delay="1ms")
    monkeypatch.setattr("sys.argv", ["kvctl", "node", "replace", coordinator])
    assert kvctl("node", "replace", coordinator).code == 0

    assert causes(kvctl) == [
        f"injected f1: slow disk {coordinator}",
        f"membership change: add n5, remove {coordinator}",
        "operator started n5",
        "membership change completed",
        f"operator stopped {coordinator}",
        f"f1 ended with the removal of its node: slow disk {coordinator}",
        f"operator removed {coordinator}",
    ]
    [request] = kvctl("events", "--kind", "change_requested", "-o", "jsonl").lines
    assert request["requested_by"] == f"kvctl node replace {coordinator}"
    assert kvctl("why", "k", "-o", "json").document["writes"][0]["node"] == coordinator

    monkeypatch.setattr("sys.argv", ["/srv/app.py", "--password", "secret"])
    cluster.add_node(coordinator)
    request = kvctl("events", "--kind", "change_requested", "-o", "jsonl").lines[-1]
    assert (request["joining"], request["requested_by"]) == ([coordinator], "app.py")
    starts = kvctl("events", "--node", coordinator, "--kind", "node_started", "-o", "jsonl").lines
    assert [event["generation"] for event in starts] == [1, 2]

    assert kvctl("reset", "--purge").code == 0
    assert causes(kvctl) == []
    assert len(kvctl("events", "--kind", "node_started", "-o", "jsonl").lines) == 5
    assert cluster.isolate("n5") == "f1"


def test_a_crash_of_all_nodes_is_recorded_once_by_whichever_command_comes_first(
    cluster: Cluster, kvctl: Command
) -> None:
    def crashed() -> list[str]:
        log = cluster.directory.operator_log_path
        events = filter(None, map(read_event, read_lines(log)))
        return sorted(event.subject for event in events if event.kind == "node_crashed")

    cluster.kill("n4")
    for count, command in enumerate(["status", "timeline", "up", "down", "doctor --fix"], 1):
        cluster.start("n1", "n2", "n3", wait=False)
        crash(cluster, "n1", "n2", "n3")
        kvctl(*command.split())
        assert crashed() == sorted(["n1", "n2", "n3"] * count), command
        kvctl("status")
    assert len(crashed()) == 15
    assert sum(row.endswith("n3 crashed") for row in causes(kvctl)) == 5
    assert len(kvctl("events", "--kind", "cluster_stopped", "-o", "jsonl").lines) == 1


def converged_incident(kvctl: Command) -> dict:
    """Return the latest incident, which must be over as soon as the cluster has converged."""
    assert kvctl("wait", "converged", "--timeout", "2m").code == 0
    incident = kvctl("timeline", "-o", "json").document["incidents"][-1]
    assert not incident["ongoing"], incident["lines"]
    return incident


def store_hints_for(name: str, cluster: Cluster, kvctl: Command) -> int:
    """Kill a node, write keys that it misses, and return the number of its hints."""
    cluster.kill(name)
    assert kvctl("wait", "noticed").code == 0
    keys = [f"k{number}" for number in range(20)]
    with cluster.client() as client:
        for key in keys:
            client.put(key, b"v", w=3)
    return sum(node["hints"] or 0 for node in kvctl("status", "-o", "json").document["nodes"])


@pytest.mark.ci
def test_a_recovery_belongs_to_its_incident_whatever_the_clocks_say(
    cluster: Cluster, kvctl: Command
) -> None:
    assert kvctl("clock", "n1", "n2", "n3", "n4", "--skew", "-1h").code == 0
    hints = store_hints_for("n2", cluster, kvctl)
    cluster.start("n2")
    assert kvctl("wait", "hints=0").code == 0
    cluster.heal()
    assert converged_incident(kvctl)["hints_delivered"] == hints > 0


@pytest.mark.ci
def test_a_force_removal_delivers_no_more_hints_than_existed(
    cluster: Cluster, kvctl: Command
) -> None:
    hints = store_hints_for("n2", cluster, kvctl)
    assert kvctl("node", "replace", "n2", "--lost").code == 0
    incident = converged_incident(kvctl)
    assert incident["hints_delivered"] == 0
    assert f"{hints} hints redirected" in " ".join(incident["lines"])


@pytest.mark.ci
def test_a_wipe_is_one_cause_and_its_rebuild_tells_keys_from_tombstones(
    cluster: Cluster, kvctl: Command
) -> None:
    with cluster.client() as client:
        for number in range(40):
            client.put(f"k{number}", b"v", w=3)
        for number in range(10, 40):
            client.delete(f"k{number}", w=3)
    [keys] = [
        node["keys"]
        for node in kvctl("status", "-o", "json").document["nodes"]
        if node["node"] == "n2"
    ]
    cluster.wipe("n2")
    incident = converged_incident(kvctl)
    assert [cause["text"] for cause in incident["causes"]] == ["wiped n2"]
    assert re.search(rf"; {keys} keys and \d+ tombstones repaired", incident["lines"][-1])
