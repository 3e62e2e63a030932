"""Tests that every display reaches the same verdict from symptoms alone, on simulated nodes.

No fault is listed, so the assessment has nothing to go on but the nodes' own reports.
"""

import asyncio
from collections.abc import Callable, Collection
from typing import NamedTuple

import pytest

from kvctl.cli.diagnosis import name_the_cause
from kvctl.cluster.hint_states import HintDiagnoser
from kvctl.cluster.monitoring.cluster_check import assess_cluster
from kvctl.demos.command_executor import run_on_engine
from kvctl.extensions.gateways.http.health import PROMPT_S, check_health
from kvctl.extensions.lab.engine.cluster import LabEngine
from kvctl.extensions.lab.steps.admin_client import LabConnections
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl.extensions.lab.steps.traced_cluster import TracedCluster
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl.health.assessment import assess
from kvctl.health.evidence import Evidence
from kvctl.text.command_hints import NO_RESPONSE_HINT
from kvctl_node.advice import Advice
from kvctl_node.coordinator.errors import unavailable
from kvctl_node.errors import UNREACHABLE_HINT, UnavailableError
from kvctl_node.protocol.admin_messages import HintQueueRow
from kvctl_node.protocol.client_messages import ClientDescribe, ClientStatus, StatusDone
from kvctl_node.protocol.status import PeerSnapshot
from tests.support.stalling_loop import StallingLoop
from tests.unit.analysis.cluster_view.scripted_cluster import NAMES
from tests.unit.health.injected_faults import between

pytestmark = pytest.mark.slow
NOTICED_S = 15
Cause = Callable[[TracedCluster], object]


def cut(*links: tuple[str, str]) -> Cause:
    return lambda cluster: cluster.cut.update(links)


def degrade(nodes: Collection[str], **quality: float) -> Cause:
    links = dict.fromkeys(between(nodes, NAMES).links, LinkQuality(**quality))
    return lambda cluster: cluster.network.quality.update(links)


def fill(*nodes: str) -> Cause:
    return lambda cluster: [setattr(cluster.hosts[name].storage, "full", True) for name in nodes]


def kill(*nodes: str) -> Cause:
    return lambda cluster: [*map(cluster.kill, nodes)]


def noticed(cause: Cause) -> tuple[LabEngine, TracedCluster]:
    run = Run(parse_settings(["partitions=16", "nodes=5"]), ())
    cause(run.cluster)
    run.cluster.run_for(NOTICED_S)
    engine = LabEngine(run)
    engine.faults = tuple
    return engine, run.cluster


class SimulatedPoller(NamedTuple):
    cluster: TracedCluster

    async def probe(self, *_: object) -> frozenset[str]:
        return frozenset()

    async def query(self, name: str, request):
        if name not in self.cluster.responsive_nodes():
            return None
        if isinstance(request, ClientStatus):
            return StatusDone(0, self.cluster.node(name).snapshot(self.cluster.now))
        if isinstance(request, ClientDescribe):
            self.cluster.send(name, request)
            return self.cluster.await_reply(request.id)
        connections = LabConnections(self.cluster)
        return connections.query({name: request}, timeout_s=0, waits_for_start=False)[name]


CASES = {
    "healthy": (cut(), "", False),
    "one late node": (degrade(["n1"], delay_s=0.7), "", False),
    "one node too late": (degrade(["n1"], delay_s=1.5), "", False),
    "all links late": (degrade(NAMES, delay_s=0.7), "", False),
    "a lossy node": (degrade(["n1"], loss=0.3), "", False),
    "one dead node": (kill("n1"), "n1 is dead", False),
    "one full disk": (fill("n2"), "n2 is rejecting writes", False),
    "a one-way cut": (cut(("n5", "n4")), "n5 cannot reach n4", False),
    "two sides": (cut(*between(NAMES[:2], NAMES[2:]).links), "network partition: n1,n2 and", False),
    "five sides": (cut(*between(NAMES, NAMES).links), "network partition: n1 | n2 | n3", True),
    "three dead nodes": (kill("n1", "n2", "n3"), "n1,n2,n3 are dead", True),
    "all disks full": (fill(*NAMES), "5 nodes are rejecting writes", True),
    "three nodes too late": (degrade(NAMES[:3], delay_s=1.2), "no read quorum in", True),
    "all links too late": (degrade(NAMES, delay_s=4), "no read quorum in 100%", True),
}


@pytest.mark.parametrize(("cause", "problem", "lacks_quorum"), CASES.values(), ids=CASES)
def test_the_checks_follow_from_the_symptoms(cause: Cause, problem: str, lacks_quorum: bool):
    engine, cluster = noticed(cause)
    for option, fails in (("--check", bool(problem)), ("--check-quorum", lacks_quorum)):
        result = run_on_engine(engine, ["status", option], b"")
        assert (result.code, bool(result.stderr)) == (int(fails), fails), result.stderr
    report = assess_cluster(engine, timeout_s=1).status
    assert report.healthy == (not problem)
    assert "; ".join(report.problems).startswith(problem)
    health = asyncio.run(check_health(SimulatedPoller(cluster), engine.config))
    assert health.status == ("degraded" if problem else "ok")
    assert (health.nodes, health.responding) == (5, len(cluster.responsive_nodes()))


def test_failed_attempts_are_shown_for_a_while_but_fail_no_check() -> None:
    engine, cluster = noticed(fill(*NAMES))
    cluster.put("n1", "k", "v")
    for host in cluster.hosts.values():
        host.storage.full = False
    cluster.run_for(29)
    note = run_on_engine(engine, ["status"], b"").stderr
    assert note.startswith("1 attempt failed in the last 30s (disk full: 1), most recently 29")
    checked = run_on_engine(engine, ["status", "--check"], b"")
    assert (checked.code, checked.stderr) == (0, "")
    cluster.run_for(1.1)
    assert run_on_engine(engine, ["status"], b"").stderr == ""


@pytest.mark.parametrize("link", [("n5", "n4"), ("n4", "n5")])
def test_hints_name_the_direction_of_a_cut(link: tuple[str, str]) -> None:
    engine, cluster = noticed(cut(link))
    key = next(
        key
        for key in "abcdefghijklmnop"
        if {*link} <= {*cluster.ring.owners_of(cluster.ring.partition_of(key.encode()))}
    )
    cluster.put("n4", key, "v")
    cluster.run_for(1)
    queues = {queue.holder: (queue.state, queue.reason) for queue in engine.hints().queues}
    assert queues == {"n4": ("unreachable", " cannot reach ".join(link))}


def test_hints_call_a_running_target_late_and_one_without_a_process_down() -> None:
    _, cluster = noticed(cut())
    queue = HintQueueRow(holder="n1", target="n2", count=1)

    def diagnosis(state: str) -> tuple[str, str]:
        snapshots = {name: cluster.node(name).snapshot(cluster.now) for name in NAMES}
        del snapshots["n2"]
        snapshots["n1"].peers["n2"] = PeerSnapshot(unanswered_ms=3000, commit_ms=5000)
        evidence = Evidence(dict.fromkeys(NAMES, "up") | {"n2": state}, snapshots, 2000)
        row = HintDiagnoser(assess(evidence), {}).diagnose(queue)
        return row.state, row.reason

    slow_disk = "n2 is too late: its disk is slow (commits take 5s)"
    assert diagnosis("unresponsive") == ("target late", slow_disk)
    assert diagnosis("paused") == ("target down", "no response from n2")


@pytest.mark.parametrize("are_all_late", [False, True])
@pytest.mark.parametrize("is_cut_off", [False, True])
def test_health_waits_for_a_silent_node_only_while_its_peers_reach_it(
    is_cut_off: bool, are_all_late: bool
) -> None:
    engine, cluster = noticed(cut(*between(["n1"], NAMES).links) if is_cut_off else cut())
    delays_s = dict.fromkeys(NAMES, 1.5 * PROMPT_S if are_all_late else 0) | {"n1": 2 * PROMPT_S}

    class BusyPoller(SimulatedPoller):
        async def query(self, name: str, request):
            await asyncio.sleep(delays_s[name])
            return await SimulatedPoller.query(self, name, request)

    health = asyncio.run(
        check_health(BusyPoller(cluster), engine.config), loop_factory=StallingLoop
    )
    assert (health.status, health.responding) == (("degraded", 4) if is_cut_off else ("ok", 5))


@pytest.mark.parametrize(
    ("cause", "hint"),
    [
        (cut(), str(UNREACHABLE_HINT)),
        (kill("n1", "n2"), "n1,n2 are dead; run `kvctl start n1 n2`"),
        (cut(("n5", "n4")), "n5 cannot reach n4; run `kvctl status` for details"),
        (degrade(["n2"], delay_s=0.7), "n2 is late: n1, n3, n4, n5 measure a round trip of 1.4"),
    ],
)
def test_an_error_names_the_symptoms(cause: Cause, hint: str) -> None:
    advice = Advice.join(unavailable(1, "no quorum").advice, "use -r 1", separator=", or ")
    error = UnavailableError("read quorum not met", hint=advice)
    name_the_cause(noticed(cause)[0], error)
    assert error.hint.startswith(hint) and error.hint.endswith(", or use -r 1")


def test_an_error_without_a_response_names_the_symptoms() -> None:
    error = UnavailableError("no response", hint=NO_RESPONSE_HINT)
    name_the_cause(noticed(kill("n1", "n2"))[0], error)
    assert "`kvctl start n1 n2`" in error.hint
