"""Tests that a turn commits before sending, sends nothing on failure and waits only as needed."""

import itertools
import math
import os
import signal
from types import SimpleNamespace

import pytest

from kvctl_node.errors import CorruptRecordError, FailureKind, StorageError
from kvctl_node.ports import Arrivals, Clock, Instant
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import ClientDescribe, ClientRequest, Failed, QuorumSet
from kvctl_node.protocol.events import GainStarted
from kvctl_node.protocol.peer_messages import PeerFrame, ReplicaPutAck, ReplicaPuts
from kvctl_node.protocol.status import NodeSnapshot, TransportSnapshot
from kvctl_node.runtime import event_loop
from kvctl_node.runtime.event_loop import DRAIN_LINGER_S, DRAIN_MAX_S, WAIT_MAX_S, EventLoop
from kvctl_node.runtime.stop_signal import StopSignal
from tests.unit.node.runtime.runtime_fixtures import (
    EchoNode,
    FakeEventLog,
    FakeStorage,
    ManualClock,
)

FRAME = PeerFrame("n2", 1, [])


class FakeTransport:
    """A transport that returns the input queued by the test and records what is sent."""

    def __init__(self, trace: list[str]) -> None:
        self.trace = trace
        self.links: list[tuple[str, bool]] = []
        self.frames: list[PeerFrame] = []
        self.requests: list[tuple[bytes, list[ClientRequest]]] = []
        self.sent: list[dict[bytes, list[object]]] = []
        self.sent_to_peers: list[list[str]] = []
        self.timeouts_ms: list[int] = []
        self.has_delayed_frames = False

    def watch(self, descriptor: int) -> None:
        self.trace.append("watch")

    def unwatch(self, descriptor: int) -> None:
        self.trace.append("unwatch")

    def remove_unix_sockets(self) -> None:
        self.trace.append("remove sockets")

    def close(self) -> None:
        self.trace.append("close")

    def receive(self, timeout_ms: int) -> Arrivals:
        self.trace.append("receive")
        self.timeouts_ms.append(timeout_ms)
        arrivals = Arrivals(self.links, self.frames, self.requests)
        self.links, self.frames, self.requests = [], [], []
        return arrivals

    def send(self, outbox: Outbox) -> None:
        self.trace.append("send")
        self.sent.append(dict(outbox.to_clients))
        self.sent_to_peers.append(list(outbox.to_peers))

    def send_to_peers(self, to_peers: dict[str, list[object]], outbox: Outbox) -> None:
        self.trace.append("send early")
        self.sent_to_peers.append(list(to_peers))

    def snapshot(self) -> TransportSnapshot:
        return TransportSnapshot()


class Rig:
    """A real event loop with fake collaborators."""

    def __init__(self, clock: Clock | None = None) -> None:
        self.trace: list[str] = []
        self.node = EchoNode(self.trace)
        self.storage = FakeStorage(self.trace)
        self.transport = FakeTransport(self.trace)
        self.journal = FakeEventLog(self.trace)
        self.loop = EventLoop(
            self.node,
            self.storage,  # type: ignore[arg-type]
            self.transport,
            self.journal,
            SimpleNamespace(write=lambda sequence: self.trace.append(f"mark {sequence}")),
            clock or ManualClock(),
        )


def process_snapshot(rig: Rig) -> NodeSnapshot:
    snapshot = NodeSnapshot()
    rig.loop.add_process_stats(snapshot)
    return snapshot


@pytest.fixture
def rig() -> Rig:
    return Rig()


def test_turn_handles_input_commits_logs_events_then_sends(rig: Rig) -> None:
    rig.transport.links = [("n2", True)]
    rig.transport.frames = [FRAME, FRAME]
    rig.transport.requests = [(b"c", [ClientDescribe(1), ClientDescribe(2)])]
    rig.node.outbox.record(GainStarted(1))
    assert rig.loop.turn(0)
    assert rig.trace == ["receive", "handle", "commit", "events", "send"]
    assert (rig.node.links, rig.node.frames) == ([("n2", True)], [FRAME, FRAME])
    assert rig.transport.sent == [{b"c": [QuorumSet(1), QuorumSet(2)]}]
    assert rig.journal.kinds == ["gain_started"]


def test_outbox_is_not_resent(rig: Rig) -> None:
    rig.transport.requests = [(b"c", [ClientDescribe(1)])]
    rig.loop.turn(0)
    assert not rig.loop.turn(0)
    assert rig.transport.sent == [{b"c": [QuorumSet(1)]}]
    rig.transport.requests = [(b"c", [ClientDescribe(2)])]
    rig.loop.turn(0)
    assert rig.transport.sent[1:] == [{b"c": [QuorumSet(2)]}]


def test_send_is_called_only_when_outbox_has_messages(rig: Rig) -> None:
    rig.loop.turn(0)
    assert rig.transport.sent == []
    rig.node.outbox.send("n2", ReplicaPutAck(1))
    rig.loop.turn(0)
    rig.loop.turn(0)
    assert rig.transport.sent_to_peers == [["n2"]]


def test_failed_commit_sends_no_messages_or_events(rig: Rig) -> None:
    rig.storage.fail = True
    rig.transport.requests = [(b"c", [ClientDescribe(1)])]
    rig.node.outbox.record(GainStarted(1))
    with pytest.raises(StorageError, match="disk is gone"):
        rig.loop.turn(0)
    assert rig.transport.sent == []
    assert rig.journal.kinds == []
    assert not rig.node.outbox.to_clients
    assert not rig.node.outbox.events


def queue_write_and_ack(rig: Rig) -> None:
    rig.node.outbox.send("n2", ReplicaPutAck(1))
    rig.node.outbox.send("n3", ReplicaPuts(2, [], 0))
    rig.transport.requests = [(b"c", [ClientDescribe(1)])]


def test_only_replica_writes_leave_between_the_write_and_the_sync(rig: Rig) -> None:
    queue_write_and_ack(rig)
    rig.loop.turn(0)
    assert rig.trace[2:] == ["begin commit", "mark 7", "send early", "commit", "send"]
    assert rig.transport.sent_to_peers == [["n3"], ["n2"]]


def test_replica_writes_wait_for_the_sync_if_the_storage_says_so(rig: Rig) -> None:
    rig.storage.overlaps_sync = False
    queue_write_and_ack(rig)
    rig.loop.turn(0)
    assert rig.trace[2:] == ["commit", "send"]
    assert rig.transport.sent_to_peers == [["n2", "n3"]]


def test_failed_sync_sends_nothing_after_the_replica_writes(rig: Rig) -> None:
    rig.storage.fail = True
    queue_write_and_ack(rig)
    with pytest.raises(StorageError):
        rig.loop.turn(0)
    assert (rig.transport.sent_to_peers, rig.transport.sent) == ([["n3"]], [])


def test_storage_error_in_handler_sends_nothing(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(arrivals: Arrivals, now: Instant) -> Instant:
        rig.node.outbox.reply(b"c", QuorumSet(1))
        raise CorruptRecordError("the log is damaged.")

    monkeypatch.setattr(rig.node, "turn", fail)
    with pytest.raises(CorruptRecordError):
        rig.loop.turn(0)
    assert rig.transport.sent == []
    assert "commit" not in rig.trace
    assert not rig.node.outbox.to_clients


def test_failed_commit_at_startup_sends_nothing(rig: Rig) -> None:
    rig.storage.fail = True
    with pytest.raises(StorageError):
        rig.loop.start()
    assert rig.transport.sent == []
    assert rig.journal.kinds == []


def test_wait_is_rounded_up_to_next_timer_and_never_negative(rig: Rig) -> None:
    for due_s, wait_ms in ((0.0101, 11), (0.0001, 1), (0.0, 0), (-5.0, 0), (1.0, 1000)):
        rig.node.due_s = due_s
        assert rig.loop.wait_ms() == wait_ms
    rig.node.due_s = float("inf")
    assert rig.loop.wait_ms() == WAIT_MAX_S * 1000


def test_turn_that_skipped_timers_shortens_next_wait() -> None:
    clock = ManualClock()
    rig = Rig(clock)
    rig.node.timers.next_poll_s = 0.02
    clock.at_s = 0.005
    rig.transport.frames = [FRAME]
    assert rig.loop.turn(0)
    assert "maintain" not in rig.trace
    assert rig.loop.wait_ms() == 15
    rig.transport.has_delayed_frames = True
    assert rig.loop.wait_ms() == 995, "delayed frames may be due sooner"
    rig.transport.has_delayed_frames = False
    assert not rig.loop.turn(0)
    assert rig.trace[-1] == "maintain"
    assert rig.loop.wait_ms() == 995


def test_pending_maintenance_runs_in_an_immediate_next_turn(rig: Rig) -> None:
    rig.storage.housekeeping_waits = True
    rig.loop.turn(0)
    assert rig.loop.wait_ms() == 0
    rig.storage.housekeeping_waits = False
    rig.transport.frames = [FRAME]
    rig.loop.turn(0)
    assert rig.trace.count("maintain") == 2
    assert rig.loop.wait_ms() == 1000


def test_maintenance_learns_until_when_the_node_has_clients(rig: Rig) -> None:
    rig.node.clients.latest_s = 7.0
    rig.loop.turn(0)
    assert rig.storage.clients_until_s == pytest.approx(7.1)


def test_latency_includes_the_commit(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = ManualClock()
    rig = Rig(clock)
    monkeypatch.setattr(rig.storage, "commit", lambda: setattr(clock, "at_s", 0.25))
    rig.node.meter.on_served("put", received_s=0.0)
    rig.loop.turn(0)
    assert rig.node.meter.snapshot()["put"].latency_sum_s == 0.25


@pytest.mark.parametrize("stops", [False, True])
def test_the_last_failure_is_logged_without_further_input(stops: bool) -> None:
    clock = ManualClock()
    rig = Rig(clock)
    rig.node.due_s = math.inf
    for at_s in (0.0, 0.25):
        clock.at_s = at_s
        rig.node.meter.on_failed("get", at_s, Failed(1, FailureKind.OVERLOADED, "overloaded"))
        rig.loop.turn(0)
    assert (rig.journal.kinds, rig.loop.wait_ms()) == (["requests_failed"], 750)
    if stops:
        rig.loop.finish()
    else:
        clock.at_s = 1.0
        rig.loop.turn(0)
        assert rig.loop.wait_ms() == WAIT_MAX_S * 1000
    assert rig.journal.kinds == ["requests_failed"] * 2


def test_a_busy_key_is_not_a_failure(rig: Rig) -> None:
    rig.node.meter.on_failed("put", 0.0, Failed(1, FailureKind.UNAVAILABLE, "busy", busy=True))
    rig.loop.turn(0)
    assert (rig.node.meter.snapshot(), rig.journal.kinds) == ({}, [])


def test_last_commit_marks_clean_stop(rig: Rig) -> None:
    rig.loop.finish()
    assert rig.trace[:2] == ["remove sockets", "begin drain"]
    assert rig.trace[-4:] == ["close", "set clean_stop", "sync", "commit"]
    assert rig.storage.meta == {"clean_stop": b"1"}


def test_stopping_node_drains_until_peers_are_silent(rig: Rig) -> None:
    batches = [[FRAME], [FRAME], [FRAME], []]
    receive = rig.transport.receive

    def receive_batch(timeout_ms: int) -> Arrivals:
        rig.transport.frames = batches.pop(0)
        return receive(timeout_ms)

    rig.transport.receive = receive_batch  # type: ignore[method-assign]
    rig.loop.finish()
    assert len(rig.node.frames) == 3
    assert batches == []


@pytest.mark.parametrize(
    ("busy_until_s", "frames", "ends_s"),
    [
        (0.0, [FRAME], DRAIN_LINGER_S),
        (0.2, [], 0.2 + DRAIN_LINGER_S),
        (math.inf, [], DRAIN_MAX_S),
    ],
    ids=["peers-keep-sending", "slow-request", "stuck-request"],
)
def test_drain_waits_for_requests_in_flight_but_not_for_senders(
    monkeypatch: pytest.MonkeyPatch, busy_until_s: float, frames: list[PeerFrame], ends_s: float
) -> None:
    clock = ManualClock()
    rig = Rig(clock)

    def receive(timeout_ms: int) -> Arrivals:
        clock.at_s += 0.001
        return Arrivals(frames=frames)

    monkeypatch.setattr(rig.transport, "receive", receive)
    rig.node.drain.poll_busy = lambda: clock.at_s < busy_until_s
    rig.loop.finish()
    assert clock.at_s == pytest.approx(ends_s, abs=0.005)
    assert rig.storage.meta == {"clean_stop": b"1"}


def test_process_stats_are_plausible(rig: Rig) -> None:
    rig.loop.turn(0)
    snapshot = process_snapshot(rig)
    assert snapshot.turns == 1
    assert snapshot.rss_bytes > 1_000_000
    assert snapshot.cpu_s > 0


@pytest.mark.parametrize(("frames", "looked_after"), [([], 3), ([FRAME], 0)])
def test_gc_scheduler_runs_only_in_turns_that_poll_timers(
    monkeypatch: pytest.MonkeyPatch, frames: list[PeerFrame], looked_after: int
) -> None:
    class Garbage:
        def begin(self) -> None:
            trace.append("begin")

        def after_turn(self, *, idle: bool) -> None:
            assert idle
            trace.append("garbage")

        def end(self) -> None:
            trace.append("end")

    monkeypatch.setattr(event_loop, "GcScheduler", Garbage)
    rig = Rig()
    trace = rig.trace
    with StopSignal() as stop:

        def stop_in_third_turn(timeout_ms: int) -> Arrivals:
            turn = next(turns)
            if turn == 3:
                os.kill(os.getpid(), signal.SIGTERM)
            return Arrivals(frames=frames if turn <= 3 else ())

        turns = itertools.count(0)  # Startup takes one turn.
        monkeypatch.setattr(rig.transport, "receive", stop_in_third_turn)
        rig.loop.run(stop)
    assert trace.count("garbage") == looked_after
    assert (trace.count("begin"), trace.count("end")) == (1, 1)


@pytest.mark.parametrize("had_clients", [False, True])
def test_drain_lingers_for_a_client_that_is_between_two_requests(had_clients: bool) -> None:
    clock = ManualClock()
    rig = Rig(clock)
    began_s = clock.at_s
    if had_clients:
        rig.node.clients.latest_s = began_s

    def receive(timeout_ms: int) -> Arrivals:
        clock.at_s += 0.001
        return Arrivals()

    rig.transport.receive = receive  # type: ignore[method-assign]
    rig.loop.finish()
    assert (clock.at_s - began_s >= DRAIN_LINGER_S) == had_clients
