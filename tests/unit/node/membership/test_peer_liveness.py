"""Tests for direct liveness probes: when a peer becomes unreachable and when it recovers."""

import pytest

from kvctl_node.config import TimingConfig
from kvctl_node.membership.pace import Pace
from kvctl_node.membership.peer_health_check import PeerLiveness
from kvctl_node.ports import Instant
from kvctl_node.protocol.peer_messages import PingAck

TIMING = TimingConfig(link_dead_after_ms=3000)


def at(seconds: float) -> Instant:
    return Instant(seconds, int(seconds * 1000))


def play(script: str) -> PeerLiveness:
    """Replay events about n2 and return n1's liveness view.

    Each comma-separated event has a time in seconds, an action and an optional probe number.
    """
    liveness = PeerLiveness("n1", ["n2", "n3"], TIMING)
    for event in script.split(", "):
        seconds, action, *numbers = event.split()
        now, sequence = at(float(seconds)), int("".join(numbers) or 0)
        match action:
            case "opens" | "closes":
                liveness.on_link("n2", action == "opens", now)
            case "asks":
                liveness.on_probe("n2", sequence, now)
            case "answers":
                liveness.on_probe_response("n2", sequence, now)
            case "heard":
                liveness.health["n2"].received_s = now.monotonic_s
            case "looks":
                liveness.expire_overdue(now)
            case "distrusts":
                liveness.mark_unreachable("n2")
            case "stalled":
                liveness.on_local_pause(now)
        liveness.check_invariants()
    return liveness


ALIVE = "0 opens, 0 asks 1, 0 answers 1, "
SILENT = ALIVE + "4 asks 2, 5 asks 3, "


CASES = {
    "inbound traffic proves only one direction": ("0 heard, 0 opens", False),
    "probe response proves both directions": ("0 opens, 0 asks 1, 0.1 answers 1", True),
    "probe response needs an open link": ("0 asks 1, 0 answers 1", False),
    "closed link is unreachable immediately": (ALIVE + "4 closes", False),
    "reopened link alone is not enough": (ALIVE + "4 closes, 5 opens", False),
    "response after reopening restores the peer": (
        ALIVE + "4 closes, 5 opens, 5 asks 2, 5 answers 2",
        True,
    ),
    "probe has three seconds": (SILENT + "6.5 heard, 6.9 looks", True),
    "timeout starts at the first unanswered probe": (SILENT + "6.5 heard, 7 looks", False),
    "response to an expired probe is ignored": (SILENT + "7 looks, 7.5 answers 2", False),
    "expired response is ignored after a new probe": (
        SILENT + "7 looks, 8 asks 4, 8.1 answers 2",
        False,
    ),
    "response to a new probe restores the peer": (
        SILENT + "7 looks, 8 asks 4, 8.1 answers 4",
        True,
    ),
    "local pause extends the timeout": (SILENT + "60 stalled, 62.9 looks", True),
    "extension lasts three seconds": (SILENT + "60 stalled, 63 looks", False),
    "peer can be marked unreachable": (ALIVE + "1 distrusts", False),
    "new response restores a marked peer": (ALIVE + "1 distrusts, 1 asks 2, 1 answers 2", True),
}


@pytest.mark.parametrize(("course", "is_reachable"), CASES.values(), ids=CASES)
def test_reachability_follows_probes(course: str, is_reachable: bool) -> None:
    assert play(course).can_reach("n2") is is_reachable


def test_removed_peers_are_dropped() -> None:
    liveness = play(ALIVE + "1 heard")
    liveness.set_peers(["n3", "n4"], at(2))
    assert not liveness.reachable and liveness.ms_since_received("n2", at(3)) is None
    liveness.check_invariants()


def test_new_peer_has_grace_period() -> None:
    liveness = PeerLiveness("n1", ["n3"], TIMING)
    liveness.set_peers(["n2", "n3", "n4"], at(10))
    assert liveness.grace_until_s.keys() == {"n2", "n4"}
    liveness.on_link("n2", True, at(10))
    liveness.on_probe("n2", 8, at(10))
    liveness.on_probe_response("n2", 8, at(10.1))
    liveness.expire_overdue(at(12.9))
    assert liveness.grace_until_s.keys() == {"n4"}
    liveness.expire_overdue(at(13))
    assert not liveness.grace_until_s


def respond(liveness, sequence, round_trip_s, at_s, commit_ms=0):
    ack = PingAck(sequence, 1, 1, "", 0, commit_ms=commit_ms)
    return liveness.on_round_trip("n2", ack, round_trip_s, at(at_s))


@pytest.mark.parametrize(
    ("round_trips_s", "pace"),
    [
        pytest.param([9], Pace.PROMPT, id="the first sample decides nothing"),
        pytest.param([0, 0, 9, 0, 0, 9], Pace.PROMPT, id="outliers are ignored"),
        pytest.param([0, 0, 0.7, 0.7, 0.7], Pace.PROMPT, id="not yet late"),
        pytest.param([0, 0, 0.9, 0.9], Pace.LATE, id="late"),
        pytest.param([0.9, 0.9, 0.7, 0.7, 0.7], Pace.LATE, id="still late"),
        pytest.param([0.9, 0.9, 0.5, 0.5], Pace.PROMPT, id="prompt again"),
        pytest.param([0, 0, 1.8, 1.8, 1.8], Pace.LATE, id="not yet too late"),
        pytest.param([0, 0, 10, 10], Pace.TOO_LATE, id="too late"),
        pytest.param([3, 3, 1.8, 1.8, 1.8], Pace.TOO_LATE, id="still too late"),
        pytest.param([3, 3, 1.6, 1.6], Pace.LATE, id="only late again"),
    ],
)
def test_pace_follows_round_trips(round_trips_s, pace):
    liveness = play(ALIVE + "0 heard")
    for number, round_trip_s in enumerate(round_trips_s, 2):
        respond(liveness, number, round_trip_s, at_s=number)
    assert liveness.health["n2"].pace is pace and liveness.can_reach("n2")
    assert ("n2" in liveness.late) == (pace > 0)


def test_responses_that_queued_during_a_pause_are_one_sample():
    liveness = play(ALIVE + "0 heard")
    respond(liveness, 2, 0.001, at_s=1)
    for sequence in range(3, 30):
        respond(liveness, sequence, 31 - sequence, at_s=31 + sequence / 1000)
        assert not liveness.late


def test_delayed_responses_do_not_undo_a_recovery():
    liveness = play(ALIVE + "0 heard")
    respond(liveness, 2, 10, at_s=11)
    respond(liveness, 3, 10, at_s=12)
    assert respond(liveness, 20, 0.001, at_s=12.5), "a contradiction needs another probe"
    assert not respond(liveness, 21, 0.001, at_s=12.501)
    for sequence in range(4, 10):
        respond(liveness, sequence, 10, at_s=9 + sequence)
    assert not liveness.late


def test_idle_peer_stays_late_until_it_reports_a_fast_commit():
    liveness = play(ALIVE + "0 heard")
    for number in range(2, 9):
        assert not respond(liveness, number, 0.001, at_s=number, commit_ms=1200)
        assert liveness.health["n2"].pace is Pace.TOO_LATE
    respond(liveness, 9, 0.001, at_s=9, commit_ms=1)
    assert not liveness.late


def test_restarted_peer_starts_out_prompt():
    liveness = play(ALIVE + "0 heard")
    respond(liveness, 2, 3, at_s=4, commit_ms=3000)
    liveness.on_link("n2", False, at(5))
    assert not liveness.late and liveness.health["n2"].round_trip_ms is None


@pytest.mark.parametrize(
    ("round_trip_s", "commit_ms", "fast_peers", "round_trip_ms"),
    [(0.39, 0, 1, 390), (0.4, 0, 0, 400), (0.01, 199, 1, 199), (0.01, 200, 0, 200)],
)
def test_peer_is_fast_below_a_fifth_of_the_timeout(
    round_trip_s, commit_ms, fast_peers, round_trip_ms
):
    liveness = play(ALIVE + "0 heard")
    for number in (2, 3):
        respond(liveness, number, round_trip_s, at_s=number, commit_ms=commit_ms)
    assert liveness.fast_peers == fast_peers
    assert liveness.health["n2"].round_trip_ms == round_trip_ms
    for number in (4, 5):
        respond(liveness, number, 0.001, at_s=number)
    assert liveness.fast_peers == 1


@pytest.mark.parametrize(
    ("commit_s", "multiplier", "is_late", "fast_peers"),
    [(0.1, 1, False, 1), (0.3, 1, False, 0), (0.4, 1, True, 0), (0.4, 2, False, 0)],
)
def test_own_commits_count_twice(commit_s, multiplier, is_late, fast_peers):
    liveness = play(ALIVE + "0 heard")
    liveness.on_own_commits(commit_s, multiplier)
    assert ("n1" in liveness.late, liveness.prompt_peers) == (is_late, 1 - is_late)
    assert liveness.fast_peers == fast_peers
    liveness.on_own_commits(0.0)
    assert not liveness.late


@pytest.mark.parametrize("commit_ms", [500, 1500])
def test_first_report_of_slow_commits_is_the_round_trip(commit_ms):
    liveness = play(ALIVE + "0 heard")
    respond(liveness, 2, 0.001, at_s=1, commit_ms=commit_ms)
    assert liveness.health["n2"].round_trip_ms == commit_ms
    assert liveness.stalest_late_peers(4) == ["n2"]


def test_peer_that_leaves_is_no_longer_late():
    liveness = play(ALIVE + "0 heard")
    respond(liveness, 2, 0.001, at_s=1, commit_ms=1500)
    liveness.set_peers(["n3"], at(2))
    assert not liveness.late
