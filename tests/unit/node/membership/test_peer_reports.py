"""What a node concludes from its peers' reports: who is late, and who is better connected."""

from itertools import count

import pytest

from kvctl_node.config import TimingConfig
from kvctl_node.membership.pace import Pace, RoundTrips, disk_pace, next_pace
from kvctl_node.membership.peer_health_check import PeerLiveness
from kvctl_node.ports import Instant
from kvctl_node.protocol.peer_messages import PingAck

PEERS = ("n2", "n3", "n4")
FAST_S, NOT_FAST_S, LATE_S, TOO_LATE_S = 0.001, 0.5, 1.0, 3.0
"""Round trips, for the default replica timeout of two seconds."""


class Observer(PeerLiveness):
    """The liveness of n1, which reaches all its peers. Each response takes another second."""

    def __init__(self):
        super().__init__("n1", PEERS, TimingConfig())
        self.now, self._sequences = Instant(100.0, 0), count(1)
        for peer in PEERS:
            self.on_link(peer, True, self.now)
            self.on_probe(peer, 0, self.now)
            self.on_probe_response(peer, 0, self.now)

    def hear(self, *peers, round_trip_s=FAST_S, times=3, multiplier=1, **fields):
        for _ in range(times):
            self.now = Instant(self.now.monotonic_s + 1, 0)
            for peer in peers:
                ack = PingAck(next(self._sequences), 1, 1, "", 0, **fields)
                self.on_round_trip(peer, ack, round_trip_s, self.now, multiplier)
                self.check_invariants()


@pytest.fixture
def observer():
    return Observer()


@pytest.mark.parametrize(
    "report",
    [{"round_trip_s": LATE_S}, {"commit_ms": 1500}],
    ids=["round trip", "commits"],
)
def test_closed_connection_discards_the_reports_of_a_peer(observer, report):
    observer.hear("n2", fast_peers=3, **report)
    observer.on_link("n2", False, observer.now)
    assert not observer.late
    observer.on_link("n2", True, observer.now)
    observer.on_probe("n2", 50, observer.now)
    observer.on_probe_response("n2", 50, observer.now)
    assert (observer.fast_peers, observer.health["n2"].response_s) == (3, 0)
    observer.on_own_commits(3.0)
    assert not observer.has_better_connected(PEERS)


@pytest.mark.parametrize(("fast_peers", "is_better"), [(1, False), (2, True)])
def test_better_connected_peer_has_more_fast_peers_than_this_node_has_prompt_ones(
    observer, fast_peers, is_better
):
    observer.hear("n3", "n4", round_trip_s=LATE_S)
    observer.hear("n2", round_trip_s=NOT_FAST_S, fast_peers=fast_peers)
    assert (observer.prompt_peers, observer.fast_peers) == (1, 0)
    assert observer.has_better_connected(PEERS) == is_better
    assert not observer.has_better_connected(["n3", "n4"])
    observer.mark_unreachable("n2")
    assert not observer.has_better_connected(PEERS)


def test_unreachable_and_departed_peers_are_not_counted(observer):
    observer.hear("n2", "n3", round_trip_s=LATE_S)
    observer.mark_unreachable("n2")
    assert (observer.prompt_peers, observer.fast_peers) == (1, 1)
    observer.set_peers(["n2", "n4"], observer.now)
    observer.set_peers(PEERS, observer.now)
    observer.on_probe("n3", 50, observer.now)
    observer.on_probe_response("n3", 50, observer.now)
    assert (observer.prompt_peers, observer.fast_peers) == (2, 2)


def test_outdated_response_asks_for_no_further_probe(observer):
    observer.hear("n2")
    assert not observer.on_round_trip("n2", PingAck(1, 1, 1, "", 0), TOO_LATE_S, observer.now)


def test_overloaded_node_scales_its_thresholds(observer):
    observer.hear("n2", round_trip_s=TOO_LATE_S, multiplier=2)
    assert observer.health["n2"].pace is Pace.LATE


def test_late_peer_that_was_probed_longest_ago_is_probed_first(observer):
    observer.hear(*PEERS, round_trip_s=LATE_S)
    for peer in ("n3", "n4", "n2"):
        observer.hear(peer, round_trip_s=LATE_S, times=1)
        observer.on_probe(peer, 50, observer.now)
    assert observer.stalest_late_peers(2) == ["n3", "n4"]
    observer.mark_unreachable("n3")
    assert observer.stalest_late_peers(3) == ["n4", "n2"]


def test_probe_is_due_after_the_pause_and_only_for_a_connected_peer(observer):
    probed_s = observer.now.monotonic_s
    due = [observer.is_probe_due("n2", Instant(probed_s + s, 0), pause_s=1) for s in (0.5, 1)]
    assert due == [False, True]
    observer.on_link("n2", False, observer.now)
    assert not observer.is_probe_due("n2", Instant(probed_s + 5, 0), pause_s=1)
    observer.on_link("n9", True, observer.now)
    assert observer.is_probe_due("n9", observer.now, pause_s=1)


def test_age_of_the_last_message_is_in_milliseconds(observer):
    observer.health["n2"].received_s = 97.5
    assert [observer.ms_since_received(peer, observer.now) for peer in PEERS] == [2500, None, None]


@pytest.mark.parametrize(
    ("commit_ms", "evidence", "pace"),
    [
        (399, {}, Pace.PROMPT),
        (400, {}, Pace.LATE),
        (950, {}, Pace.TOO_LATE),
        (299, {"current": Pace.LATE}, Pace.PROMPT),
        (300, {"current": Pace.LATE}, Pace.LATE),
        (250, {"late_round_trips_ms": [1000]}, Pace.PROMPT),
        (250, {"late_round_trips_ms": [1000, 999]}, Pace.LATE),
        (950, {"late_round_trips_ms": [999]}, Pace.TOO_LATE),
    ],
)
def test_disk_is_slow_if_it_is_late_or_explains_a_late_round_trip(commit_ms, evidence, pace):
    assert disk_pace(commit_ms, 2000, **evidence) is pace


def test_pace_begins_exactly_at_its_threshold():
    paces = [next_pace(Pace.PROMPT, response_s, 100) for response_s in (39, 40, 94, 95)]
    assert [pace.label for pace in paces] == ["prompt", "late", "late", "too late"]


@pytest.mark.parametrize(
    ("samples", "median_s"),
    [
        pytest.param([(1, 0.3, 1)], None, id="one"),
        pytest.param([(1, 0.3, 1), (2, 0.1, 2)], 0.1, id="shorter of two"),
        pytest.param([(1, 0.3, 1), (2, 0.1, 2), (3, 0.2, 3)], 0.2, id="three"),
        pytest.param([(2, 0.3, 1), (2, 0.1, 2), (1, 0.1, 3)], None, id="outdated responses"),
        pytest.param([(1, 0.3, 1), (2, 0.3, 1.09)], None, id="burst"),
        pytest.param([(1, 0.3, 1), (2, 0.3, 1.11)], 0.3, id="after a burst"),
        pytest.param([(1, 0.1, 1), (2, 0.1, 1.04)], None, id="within half a round trip"),
        pytest.param([(1, 0.1, 1), (2, 0.1, 1.06)], 0.1, id="after half a round trip"),
    ],
)
def test_median_round_trip_counts_each_burst_once(samples, median_s):
    round_trips = RoundTrips()
    for sequence, round_trip_s, now_s in samples:
        round_trips.add(sequence, round_trip_s, now_s)
    assert round_trips.median_s == median_s
