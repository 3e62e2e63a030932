"""Tests that concurrent writes share a commit, and that no response waits for one needlessly."""

from collections import Counter, deque
from random import Random
from types import SimpleNamespace

import pytest

from kvctl_node.ports import Arrivals, Instant
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientRequest
from kvctl_node.protocol.peer_messages import (
    PeerFrame,
    PeerMessage,
    Ping,
    ReplicaPutAck,
    ReplicaPutReport,
    ReplicaPuts,
)
from kvctl_node.protocol.register_messages import KeyAccept, KeyAccepted
from kvctl_node.runtime import event_loop
from kvctl_node.runtime.group_commit import (
    BACKLOG_MAX_S,
    WAIT_MAX_S,
    WAITS_PER_GROUP,
    count_write_frames,
    split_off_acks,
)
from tests.unit.node.runtime.runtime_fixtures import ManualClock
from tests.unit.node.runtime.test_event_loop import Rig

AWAITED, ANSWERED = 1, 2
ACK, COPY = ReplicaPutAck(AWAITED), ReplicaPuts(9, [], 0)
PUT: tuple[bytes, list[ClientRequest]] = (b"c", [ClientPut(1, b"k", b"v", 0, 0, 1, 1, 0)])
GET: tuple[bytes, list[ClientRequest]] = (b"c", [ClientGet(2, b"k", 0)])


def frame(*messages: PeerMessage, sender: str = "n2") -> PeerFrame:
    return PeerFrame(sender, 7, list(messages), b"clock")


CONCURRENT = Arrivals(frames=[frame(COPY)], requests=[PUT])
ALONE = Arrivals(requests=[PUT])


class TimedRig(Rig):
    """An event loop on a virtual clock, whose turns with writes take time to handle and commit."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.clock = ManualClock()
        super().__init__(self.clock)
        self.handling_s, self.commit_s = 0.0002, 0.001
        self.polls: deque[Arrivals] = deque()
        self.handled: list[Arrivals] = []
        self.waits_s: list[float] = []
        in_flight = SimpleNamespace(is_unanswered=lambda request_id: request_id == AWAITED)
        self.node.parts = SimpleNamespace(requests=SimpleNamespace(in_flight=in_flight))
        monkeypatch.setattr(self.transport, "receive", self._receive)
        monkeypatch.setattr(self.node, "turn", self._handle)
        monkeypatch.setattr(self.storage, "commit", self._commit)
        monkeypatch.setattr(event_loop, "time", SimpleNamespace(sleep=self._sleep))

    def _receive(self, timeout_ms: int) -> Arrivals:
        return self.polls.popleft() if self.polls else Arrivals()

    def _handle(self, arrivals: Arrivals, now: Instant) -> Instant:
        self.handled.append(arrivals)
        timers = self.node.timers
        timers.has_polled, timers.poll_requested = timers.poll_requested, False
        self.node.outbox.send("n2", ACK)
        self.clock.at_s += self.handling_s
        return now

    def _commit(self) -> None:
        if count_write_frames(self.handled[-1]):
            self.trace.append("commit")
            self.clock.at_s += self.commit_s
            duration_s = self.commit_s + 1e-12 * len(self.handled)  # No two are ever equal.
            self.storage.commit_durations_s = self.storage.commit_durations_s[1], duration_s

    def _sleep(self, duration_s: float) -> None:
        self.trace.append("wait")
        self.waits_s.append(duration_s)

    def run(self, *polls: Arrivals) -> list[str]:
        """Run one iteration, whose polls return `polls`, and return what it did."""
        self.trace.clear()
        self.polls.extend(polls)
        self.loop.turn(0)
        assert not self.polls
        return self.trace

    def warm_up(self, arrivals: Arrivals = CONCURRENT) -> None:
        for _ in range(2):
            self.run(arrivals)


@pytest.fixture
def rig(monkeypatch: pytest.MonkeyPatch) -> TimedRig:
    return TimedRig(monkeypatch)


def test_acks_are_answered_first_and_later_writes_share_the_commit(rig: TimedRig) -> None:
    rig.warm_up()
    later = Arrivals([("n4", True)], [frame(COPY, sender="n3")], [PUT])
    steps = rig.run(Arrivals(frames=[frame(COPY, ACK)], requests=[GET]), later)
    assert steps == ["send", "wait", "commit", "send"]
    assert rig.handled[-2:] == [
        Arrivals(frames=[frame(ACK)]),
        Arrivals([("n4", True)], [frame(COPY), frame(COPY, sender="n3")], [GET, PUT]),
    ]


def test_a_timer_poll_in_the_turn_of_the_acks_is_repeated_with_the_writes(rig: TimedRig) -> None:
    rig.warm_up()
    rig.node.timers.poll_requested = True
    steps = rig.run(Arrivals(frames=[frame(COPY, ACK)]))
    assert steps == ["send", "maintain", "wait", "commit", "send", "maintain"]


def test_one_request_at_a_time_never_waits(rig: TimedRig) -> None:
    for _ in range(5):
        rig.run(Arrivals(requests=[PUT, GET]))
        rig.run(Arrivals(frames=[frame(ACK), frame(COPY)]))
    assert not rig.waits_s


def test_waiting_ends_after_the_concurrent_writes(rig: TimedRig) -> None:
    rig.warm_up()
    for _ in range(WAITS_PER_GROUP):
        assert rig.run(ALONE) == ["wait", "commit", "send"]
        assert rig.run(Arrivals(frames=[frame(ACK)], requests=[GET])) == ["send"]
    assert rig.run(ALONE) == ["commit", "send"]


@pytest.mark.parametrize(
    ("handling_s", "commit_s", "waits_s"),
    [
        (0.001, 0.003, [0.0001]),
        (0.001, 0.005, [0.0004]),
        (0.0002, 0.02, [WAIT_MAX_S]),
        (0.002, 0.001, []),
    ],
)
def test_wait_depends_on_the_commits_share_of_a_turn(
    rig: TimedRig, handling_s: float, commit_s: float, waits_s: list[float]
) -> None:
    rig.handling_s, rig.commit_s = handling_s, commit_s
    rig.warm_up()
    rig.run(CONCURRENT)
    assert rig.waits_s == pytest.approx(waits_s)


def test_one_slow_commit_causes_no_wait(rig: TimedRig) -> None:
    rig.commit_s = 0.0001
    rig.warm_up()
    rig.commit_s = 0.02
    rig.run(CONCURRENT)
    assert rig.run(CONCURRENT) == ["commit", "send"]


@pytest.mark.parametrize(("stall_s", "links"), [(BACKLOG_MAX_S, []), (0, [("n2", True)])])
def test_a_backlog_or_a_link_change_is_handled_in_one_turn(
    rig: TimedRig, stall_s: float, links: list[tuple[str, bool]]
) -> None:
    rig.warm_up()
    rig.clock.at_s += stall_s
    arrivals = Arrivals(links, [frame(COPY, ACK)])
    assert rig.run(arrivals) == ["commit", "send"]
    assert rig.handled[-1] == arrivals


@pytest.mark.parametrize("ack", [ACK, KeyAccepted(AWAITED)])
def test_only_the_first_plain_ack_of_an_unanswered_request_is_split_off(ack: PeerMessage) -> None:
    reported = frame(ReplicaPutReport(AWAITED, 1), ReplicaPutAck(AWAITED, [0]))
    late, second = frame(ReplicaPutAck(ANSWERED)), frame(ack, sender="n4")
    arrivals = Arrivals(frames=[reported, late, frame(ack, sender="n3"), second, frame()])
    acks, rest = split_off_acks(arrivals, lambda request_id: request_id == AWAITED)
    assert acks.frames == [frame(ack, sender="n3")]
    assert rest.frames == [reported, late, second, frame()]


def test_every_message_is_handled_once_and_only_acks_overtake(rig: TimedRig) -> None:
    rng, received = Random(0), []
    kinds = [ACK, ReplicaPutAck(ANSWERED), COPY, KeyAccept(3, b"k", b"", 0), Ping(1, 1, 1, "")]
    for _ in range(300):
        frames = [
            frame(*rng.choices(kinds, k=rng.randint(1, 3)), sender=rng.choice(("n2", "n3")))
            for _ in range(rng.randrange(3))
        ]
        received.append(Arrivals((), frames, rng.choices([PUT, GET], k=rng.randrange(3))))
    rig.polls.extend(received)
    while rig.polls:
        rig.loop.turn(0)
    assert rig.waits_s

    def flatten(turns: list[Arrivals]) -> tuple[Counter[str], list[object], list[object]]:
        messages = [
            (frame.sender, message)
            for arrivals in turns
            for frame in arrivals.frames
            for message in frame.messages
        ]
        return (
            Counter(sender for sender, message in messages if message == ACK),
            [(sender, message) for sender, message in messages if message != ACK],
            [requests for arrivals in turns for requests in arrivals.requests],
        )

    assert flatten(rig.handled) == flatten(received)
