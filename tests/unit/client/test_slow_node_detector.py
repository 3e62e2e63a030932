"""Tests for the timing and the evidence of `SlowNodeDetector`, with scripted health checks."""

from itertools import count, pairwise
from math import inf
from random import Random
from unittest.mock import Mock

import pytest

from kvctl.client.attempts import AttemptOutcome
from kvctl.client.connection import Connection
from kvctl.client.request import Pending, PendingGet, PendingPut, PendingRead
from kvctl.client.request_states import State
from kvctl.client.routing import Router
from kvctl.client.slow_nodes import SlowNodeDetector
from kvctl.client.topology import ClusterMap
from kvctl_node.config import ClusterConfig, LimitsConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.client_messages import (
    HEALTH_CHECK_PREFIX,
    ClientGet,
    ClientPut,
    GetDone,
    PutKind,
)
from kvctl_node.ring.node_spec import RingNode
from tests.support.placing import first_ring

SWEEP_S = 0.051
WALL_MS = 7_000_000
PASSED = GetDone(0, b"", "", ())


class Loop:
    """A request loop in which n2 is the suspect, and each node passes a check in `latency_s`."""

    def __init__(self, nodes=3, quorum=None, **options):
        names = [f"n{number + 1}" for number in range(nodes)]
        config = ClusterConfig(tuple(map(NodeSpec, names)), cluster_id="c1", **options)
        quorum = quorum or QuorumConfig()
        ring = first_ring([RingNode(name, 1.0, "") for name in names], partitions=64, n=quorum.n)
        self.now = 100.0
        self.monotonic = lambda: self.now
        self.router = Router(config, None, Random(1))
        for name in names:
            self.router.connections[name] = Connection(name, "", Mock())
            self.router.connections[name].mark_ready(0.0)
        self.router.set_topology(ClusterMap("c1", "test", ring, quorum, dict.fromkeys(names, "")))
        self.detector = SlowNodeDetector(self, config)
        self.latency_s = dict.fromkeys(names, 0.002) | {"n2": inf}
        self.in_flight, self.checks = {}, []
        self._ids = count(1)

    def send_read(self, request, node, now):
        check = PendingRead(self, request, request.key, now, inf, inf, node, node=node)
        self.checks.append(check)
        return check

    def discard(self, reads):
        for read in reads:
            read.state = State.DONE

    def send(self, node="n2", *, kind=None, quorum=0, mode=0, via=None) -> Pending:
        """Start a get, or a put of some kind, that the node does not answer."""
        number = next(self._ids)
        if kind is None:
            pending_class, request = PendingGet, ClientGet(number, b"k", 0, quorum, mode)
        else:
            pending_class = PendingPut
            request = ClientPut(number, b"k", b"v", kind, 0, 0, 0, 0, w=quorum, mode=mode)
        pending = pending_class(self, request, b"k", self.now, inf, inf, via, node=node)
        self.in_flight[number] = pending
        return pending

    def answer(self, pending):
        self.in_flight.pop(pending.request.id).state = State.DONE

    def fail(self, pending):
        self.answer(pending)
        pending.failure = UnavailableError("timed out")

    def cancel(self, pending):
        self.fail(pending)
        self.detector.on_withdrawn(pending, pending.node)

    def sweep(self, times=1):
        for _ in range(times):
            self.idle(SWEEP_S, watched_s=SWEEP_S)

    def idle(self, seconds, *, watched_s=0.003):
        """Sweep after `seconds`. A response that arrives after `watched_s` is read only then."""
        stopped_at, self.now = self.now + watched_s, self.now + seconds
        for check in self.checks:
            arrives_at = check.started_at + self.latency_s[check.node]
            if not check.done and arrives_at <= self.now:
                check.state, check.reply = State.DONE, PASSED
                check.finished_at = arrives_at if arrives_at <= stopped_at else self.now
        self.detector.on_sweep(self.in_flight, self.now, WALL_MS)

    def make_slow(self):
        request = self.send()
        self.sweep(4)
        assert self.is_slow
        self.answer(request)
        return self

    def checks_of(self, node):
        return [check for check in self.checks if check.node == node]

    def pauses(self):
        """Return the number of sweeps from the start of each comparison to the next."""
        starts = dict.fromkeys(check.started_at for check in self.checks)
        return [round((after - before) / SWEEP_S) for before, after in pairwise(starts)]

    @property
    def is_slow(self):
        return "n2" in self.router.detours.slow_nodes


@pytest.fixture
def loop():
    return Loop()


def test_stalled_node_is_compared_after_two_sweeps_and_slow_after_four(loop):
    loop.send()
    loop.sweep()
    assert not loop.checks and not loop.detector.is_measuring
    loop.sweep()
    assert sorted(check.node for check in loop.checks) == ["n1", "n2", "n3"]
    assert loop.detector.is_measuring and not loop.detector.outpaced_nodes(loop.now)
    loop.sweep()
    assert not loop.is_slow and not loop.detector.outpaced_nodes(loop.now)
    loop.sweep()
    assert loop.is_slow and not loop.detector.is_measuring
    assert all(check.done for check in loop.checks)
    assert loop.detector.outpaced_nodes(loop.now + 0.35) == {"n2"}
    assert not loop.detector.outpaced_nodes(loop.now + 0.4)


def test_request_that_has_just_been_sent_is_ignored(loop):
    loop.send().started_at += 0.04
    loop.sweep(2)
    assert not loop.checks
    loop.sweep()
    assert loop.checks


def test_node_that_keeps_answering_its_oldest_request_gets_no_checks(loop):
    queue = [loop.send() for _ in range(9)]
    for request in queue:
        loop.sweep()
        loop.answer(request)
    assert not loop.checks


def test_request_that_cannot_move_starts_no_comparison(loop):
    request = loop.send(via="n2")
    loop.sweep(4)
    loop.cancel(request)
    loop.sweep()
    assert not loop.checks


def test_client_without_a_topology_sends_no_checks(loop):
    loop.router.topology = None
    loop.send()
    loop.cancel(loop.send())
    loop.sweep(4)
    assert not loop.checks and not loop.detector.is_measuring


@pytest.mark.parametrize("ending", ["answered", "moved"])
def test_node_is_not_slow_once_the_request_no_longer_waits_for_it(loop, ending):
    request = loop.send()
    loop.sweep(2)
    if ending == "answered":
        loop.answer(request)
    else:
        request.node = "n9"
    loop.sweep(9)
    assert not loop.is_slow and not loop.detector.outpaced_nodes(loop.now)


def test_node_that_passes_is_not_slow_but_its_reads_may_be_hedged(loop):
    loop.latency_s["n2"] = 0.002
    loop.send()
    loop.sweep(13)
    assert not loop.is_slow and loop.detector.outpaced_nodes(loop.now) == {"n2"}
    assert loop.pauses() == [5, 5]


def test_check_that_takes_exactly_the_limit_is_prompt(loop):
    loop.latency_s["n3"] = inf
    loop.send()
    loop.sweep(2)
    [check] = loop.checks_of("n1")
    check.state, check.reply, check.started_at, check.finished_at = State.DONE, PASSED, 0.0, 0.1
    loop.sweep(6)
    assert loop.is_slow


def test_node_without_other_replicas_gets_no_checks():
    loop = Loop(quorum=QuorumConfig(1, 1, 1))
    loop.send()
    loop.sweep(4)
    assert not loop.checks


def test_suspect_gets_three_times_as_long_as_the_fastest_peer(loop):
    loop.latency_s |= {"n1": 0.08, "n3": inf}
    loop.send()
    loop.sweep(6)
    assert not loop.is_slow
    loop.sweep()
    assert loop.is_slow


def test_comparisons_back_off_while_no_peer_is_prompt(loop):
    loop.latency_s |= {"n1": 0.11, "n3": 0.11}
    loop.send()
    loop.sweep(180)
    assert not loop.is_slow and not loop.detector.outpaced_nodes(loop.now)
    assert loop.pauses() == [3, 3, 4, 6, 10, 18, 34, 42, 42]


def test_back_off_starts_again_after_a_prompt_peer(loop):
    loop.latency_s |= {"n1": inf, "n3": inf}
    loop.send()
    loop.sweep(27)
    loop.latency_s["n1"] = 0.002
    loop.sweep(3)
    assert loop.is_slow
    loop.latency_s["n1"] = inf
    loop.sweep(10)
    assert loop.pauses()[-3:] == [6, 3, 3]


@pytest.mark.parametrize(("quiet_sweeps", "pause"), [(30, 34), (80, 3)])
def test_back_off_is_forgotten_after_a_quiet_period(loop, quiet_sweeps, pause):
    loop.latency_s |= {"n1": inf, "n3": inf}
    request = loop.send()
    loop.sweep(30)
    loop.answer(request)
    loop.sweep(quiet_sweeps)
    loop.checks.clear()
    loop.send()
    loop.sweep(40)
    assert loop.pauses()[0] == pause


def test_false_alarms_cause_few_checks_but_do_not_delay_detection_for_long(loop):
    for _ in range(20):
        request = loop.send()
        loop.sweep(2)
        loop.answer(request)
    assert max(loop.pauses()) == loop.pauses()[-1] == 6


def test_each_stalled_node_is_compared_on_its_own_schedule():
    loop = Loop(5)
    loop.latency_s["n4"] = inf
    loop.make_slow().send("n4")
    loop.sweep(4)
    assert loop.router.detours.slow_nodes == {"n2", "n4"}


# ---------------------------------------------------------------- the health checks


def test_checks_read_absent_keys_without_counting_as_operations(loop):
    loop.send(mode=2)
    loop.sweep(2)
    [request] = {check.request for check in loop.checks}
    assert request.key.startswith(HEALTH_CHECK_PREFIX)
    assert request == ClientGet(0, request.key, WALL_MS + 1000, 0, 2, lists=True)


@pytest.mark.parametrize(
    ("kind", "asked", "replicas", "checked"),
    [
        (None, 0, {}, 0),
        (None, 1, {}, 1),
        (PutKind.BLIND, 0, {}, 1),
        (PutKind.BLIND, 3, {}, 3),
        (PutKind.OVERWRITE, 0, {}, 2),
        (PutKind.OVERWRITE, 3, {}, 3),
        (PutKind.OVERWRITE, 0, {"a": 3}, 0),
    ],
)
def test_checks_need_as_many_replicas_as_the_request(kind, asked, replicas, checked):
    loop = Loop(quorum=QuorumConfig(3, 2, 1), replicas=replicas)
    loop.send(kind=kind, quorum=asked)
    loop.sweep(2)
    assert {check.request.r for check in loop.checks} == {checked}


def test_suspect_is_checked_in_six_replica_sets_and_two_peers_in_the_first():
    loop = Loop(9, QuorumConfig(4, 2, 2))
    loop.send()
    loop.sweep(2)
    keys = [check.key for check in loop.checks_of("n2")]
    sets = [frozenset(loop.router.topology.owners_of(key)) for key in keys]
    assert len(sets) == len(set(sets)) == 6 and all("n2" in replicas for replicas in sets)
    peers = [check for check in loop.checks if check.node != "n2"]
    assert len(peers) == 2
    assert all(check.key == keys[0] and check.node in sets[0] for check in peers)


@pytest.mark.parametrize(
    ("change", "is_asked"),
    [
        (lambda router: router.connections["n1"].close(0.0), True),
        (lambda router: router.connections["n1"].close(0.0, "closed the connection"), False),
        (lambda router: router.connections["n1"].mark_silent(), False),
        (lambda router: router.connections.pop("n1"), False),
        (lambda router: router.add_node_dcs({"n1": "remote"}), False),
    ],
    ids=["unconnected", "broken", "silent", "removed", "remote"],
)
def test_peer_must_be_local_and_must_not_have_failed(loop, change, is_asked):
    change(loop.router)
    loop.send()
    loop.sweep(2)
    assert bool(loop.checks_of("n1")) == is_asked and loop.checks_of("n3")


@pytest.mark.parametrize(
    "change",
    [
        lambda connections: connections["n2"].close(0.0, "closed the connection"),
        lambda connections: connections.pop("n2"),
        lambda connections: [connections[name].mark_silent() for name in ("n1", "n3")],
    ],
    ids=["disconnected", "removed", "without peers"],
)
def test_no_checks_are_sent_if_there_is_nothing_to_compare(loop, change):
    change(loop.router.connections)
    loop.send()
    loop.sweep(4)
    assert not loop.checks


@pytest.mark.parametrize(("limit", "is_checked"), [(63, False), (64, True)])
def test_checks_need_room_on_the_nodes(limit, is_checked):
    loop = Loop(limits=LimitsConfig(requests_in_flight_max=limit))
    loop.send()
    loop.sweep(2)
    assert bool(loop.checks) == is_checked


# ---------------------------------------------------------------- recovery


def test_slow_node_is_checked_regularly_until_it_passes_in_time(loop):
    loop.make_slow().latency_s["n2"] = 0.15
    loop.sweep(60)
    assert loop.is_slow and set(loop.pauses()) == {6}
    loop.latency_s["n2"] = 0.09
    loop.sweep(6)
    assert not loop.is_slow and not loop.detector.outpaced_nodes(loop.now + 0.38)


def test_next_comparison_starts_as_soon_as_the_interval_has_passed(loop):
    due_at = loop.make_slow().now + 0.2
    loop.sweep(3)
    assert not loop.detector.is_measuring
    loop.detector.on_sweep({}, due_at, WALL_MS)
    assert loop.detector.is_measuring


def test_verdict_expires_if_the_peers_become_slow_too(loop):
    loop.make_slow().latency_s |= {"n1": inf, "n3": inf}
    expires_at = loop.now + 2.0
    loop.sweep(39)
    assert loop.is_slow
    loop.detector.on_sweep({}, expires_at, WALL_MS)
    assert not loop.is_slow


@pytest.mark.parametrize("gap_s", [0.12, 0.25, 3600])
@pytest.mark.parametrize("latency_s", [0.2, inf])
def test_idle_time_is_no_evidence_of_recovery(loop, gap_s, latency_s):
    loop.make_slow().latency_s["n2"] = latency_s
    for _ in range(50):
        loop.idle(gap_s, watched_s=0.001)
        assert loop.is_slow


@pytest.mark.parametrize("gap_s", [0.25, 3600])
def test_idling_client_returns_to_a_node_that_passes_during_a_call(loop, gap_s):
    loop.make_slow().idle(gap_s)
    loop.latency_s["n2"] = 0.002
    loop.idle(gap_s)
    assert not loop.is_slow


def test_idle_time_does_not_revive_an_expired_verdict(loop):
    loop.make_slow().latency_s |= {"n1": inf, "n3": inf}
    loop.sweep(41)
    loop.idle(60)
    assert not loop.is_slow


def test_idle_time_is_no_evidence_against_a_node(loop):
    loop.send()
    loop.sweep(2)
    loop.idle(0.16)
    assert not loop.is_slow and loop.detector.running_since == loop.now
    loop.sweep(3)
    assert not loop.is_slow
    loop.sweep()
    assert loop.is_slow


# ---------------------------------------------------------------- impatient callers


def reject(loop, request):
    loop.answer(request)
    request.record_attempt(AttemptOutcome.REJECTED, avoids_node=True)


@pytest.mark.parametrize("give_up", [Loop.cancel, Loop.fail, reject])
@pytest.mark.parametrize("sweeps", [1, 2, 3])
def test_request_that_was_never_served_still_counts(loop, give_up, sweeps):
    request = loop.send()
    loop.sweep(sweeps)
    give_up(loop, request)
    assert loop.detector.is_measuring
    loop.sweep(4 - sweeps)
    assert loop.is_slow and not loop.detector.is_measuring


def test_request_that_is_canceled_between_two_sweeps_starts_a_comparison(loop):
    loop.cancel(loop.send())
    assert loop.detector.is_measuring
    loop.sweep(3)
    assert loop.is_slow


def test_canceled_request_costs_a_healthy_node_one_check(loop):
    loop.latency_s["n2"] = 0.002
    loop.cancel(loop.send())
    loop.sweep(20)
    assert len(loop.checks_of("n2")) == 1
    assert not loop.is_slow and not loop.detector.is_measuring


def test_caller_that_gives_up_and_then_idles_gets_a_verdict_with_its_next_call(loop):
    request = loop.send()
    loop.sweep(2)
    loop.cancel(request)
    loop.idle(1)
    assert loop.is_slow


def test_request_that_failed_before_a_gap_starts_a_comparison_after_it(loop):
    loop.cancel(loop.send())
    loop.idle(1)
    assert loop.checks and not loop.is_slow
