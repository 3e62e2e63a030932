"""Tests for the evidence that the failure detector needs to mark a node suspect or down."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.membership.failure_detector import FailureDetector, Liveness, window_ms
from kvctl_node.membership.member import Member, StateKey, encode_suspicions, member_id
from kvctl_node.membership.phi_accrual import PhiAccrual
from kvctl_node.ports import Instant

ALL = ("n2", "n3", "n4")
UP, SUSPECT, DOWN = Liveness.UP, Liveness.SUSPECT, Liveness.DOWN


def at(seconds: float) -> Instant:
    return Instant(seconds, int(seconds * 1000))


class Watcher:
    """The failure detector of n1 and its gossip records, with a 4 s window."""

    def __init__(self) -> None:
        self.records = {member_id(name): Member(member_id(name), generation=1) for name in ALL}
        self.detector = FailureDetector("n1", self.records, suspect_after_ms=4000, interval_ms=1000)
        self.detector.set_members(ALL, at(0))
        assert self.evaluate(0) == dict.fromkeys(ALL, UP)

    def heartbeat(self, seconds: float, *names: str, generation: int = 1) -> None:
        """Record a heartbeat from each named node at `seconds`."""
        for name in names:
            record = self.records[member_id(name)]
            record.heard_s, record.generation = seconds, generation

    def observe(self, observer: str, suspected: dict[str, int]) -> None:
        """Record that `observer` suspects the given nodes, each in the given generation."""
        suspicions = {member_id(name): generation for name, generation in suspected.items()}
        self.records[member_id(observer)].set(StateKey.ACCUSED, encode_suspicions(suspicions))

    def evaluate(self, seconds: float, reachable: tuple[str, ...] = ALL) -> dict[str, Liveness]:
        self.detector.evaluate(ALL, reachable, at(seconds))
        self.detector.check_invariants()
        return {name: watch.belief for name, watch in self.detector.members.items()}


CASES = {
    "failed contact alone gives suspect": ("", 3.9, ("n3", "n4"), 1, SUSPECT),
    "up until the window has passed": ("n2", 3.9, ALL, 1, UP),
    "local silence alone gives suspect": ("n2", 4.0, ALL, None, SUSPECT),
    "local silence and a fresh suspicion give down": ("n2", 4.0, ALL, 1, DOWN),
    "suspicion of another generation is ignored": ("n2", 4.0, ALL, 7, SUSPECT),
    "suspicion from a silent observer is ignored": ("n2 n3", 4.0, ALL, 1, SUSPECT),
}


@pytest.mark.parametrize(
    ("silent", "seconds", "reachable", "observed", "belief"), CASES.values(), ids=CASES
)
def test_liveness_follows_evidence(
    silent: str, seconds: float, reachable: tuple[str, ...], observed: int | None, belief: Liveness
) -> None:
    """`observed` is the generation of n2 that n3 suspects."""
    watcher = Watcher()
    watcher.heartbeat(3.9, *(name for name in ALL if name not in silent))
    if observed is not None:
        watcher.observe("n3", {"n2": observed})
    assert watcher.evaluate(seconds, reachable)["n2"] == belief
    suspects = "n2" in silent and seconds >= 4
    assert watcher.detector.suspicions().get("n2") == (1 if suspects else None)


def test_down_survives_late_observer_heartbeat_and_clears_on_contact() -> None:
    watcher = Watcher()
    watcher.heartbeat(4.6, "n3")
    watcher.observe("n3", {"n2": 1})
    assert watcher.evaluate(4.7)["n2"] == DOWN
    assert watcher.detector.observers_of("n2") == ("n1", "n3")
    # The detector searches for an observer again only if the evidence changes. n4 has been silent
    # for more than two windows, so its report causes a search in which it cannot count.
    watcher.observe("n4", {"n2": 1})
    assert watcher.evaluate(9)["n2"] == DOWN, "one late heartbeat from n3 is tolerated"
    assert watcher.evaluate(12.7)["n2"] == SUSPECT, "n3's suspicion expires after two windows"
    watcher.heartbeat(13, "n2", "n3")
    assert watcher.evaluate(13, ("n3", "n4"))["n2"] == SUSPECT, (
        "only direct contact marks a node up"
    )
    assert watcher.evaluate(13)["n2"] == UP


def test_a_silent_observer_counts_again_after_its_next_heartbeat() -> None:
    watcher = Watcher()
    watcher.observe("n3", {"n2": 1})
    assert watcher.evaluate(5)["n2"] == SUSPECT
    watcher.heartbeat(6, "n3")
    assert watcher.evaluate(6)["n2"] == DOWN


def test_a_departed_observer_no_longer_keeps_a_member_down() -> None:
    watcher = Watcher()
    watcher.heartbeat(5, "n3")
    watcher.observe("n3", {"n2": 1})
    assert watcher.evaluate(5)["n2"] == DOWN
    watcher.detector.set_members(["n2", "n4"], at(6))
    watcher.detector.evaluate(["n2"], ALL, at(6))
    assert watcher.detector.members["n2"].belief == SUSPECT


def test_a_member_is_not_its_own_second_observer() -> None:
    watcher = Watcher()
    watcher.heartbeat(5, "n3")
    watcher.observe("n2", {"n2": 1})
    watcher.observe("n3", {"n2": 1})
    assert watcher.evaluate(5)["n2"] == DOWN
    watcher.observe("n3", {})
    assert watcher.evaluate(6)["n2"] == SUSPECT


def test_a_longer_timeout_delays_new_suspicions_but_withdraws_none() -> None:
    watcher = Watcher()
    watcher.heartbeat(2, "n3", "n4")
    assert watcher.evaluate(5) == {"n2": SUSPECT, "n3": UP, "n4": UP}
    watcher.detector.multiplier = 3
    assert watcher.evaluate(7) == {"n2": SUSPECT, "n3": UP, "n4": UP}


def test_paused_node_suspects_no_peer_for_one_window() -> None:
    watcher = Watcher()
    watcher.observe("n3", {"n2": 1})
    watcher.detector.on_local_pause(at(60))
    assert set(watcher.evaluate(63.9).values()) == {UP} and watcher.detector.suspicions() == {}
    assert watcher.evaluate(64)["n2"] != UP


def test_departed_member_is_not_watched_until_it_rejoins() -> None:
    watcher = Watcher()
    watcher.detector.set_members(["n3", "n4"], at(1))
    assert "n2" not in watcher.detector.members and watcher.detector.left == {"n2": 1}
    watcher.detector.set_members(ALL, at(2))
    assert watcher.detector.members["n2"].belief == SUSPECT, "suspect until it responds"
    watcher.detector.check_invariants()


@given(
    st.lists(
        st.one_of(
            st.tuples(st.just("news"), st.sampled_from(ALL), st.integers(1, 3)),
            st.tuples(
                st.just("observes"),
                st.sampled_from(ALL),
                st.dictionaries(st.sampled_from(("n1", *ALL)), st.integers(1, 3)),
            ),
            st.tuples(st.just("wait"), st.floats(0, 6), st.sets(st.sampled_from(ALL))),
            st.tuples(st.just("stall"), st.floats(0, 60), st.just(())),
        ),
        max_size=40,
    )
)
def test_down_requires_local_silence_and_fresh_second_observer(steps) -> None:
    watcher, now_s = Watcher(), 0.0
    heard_s = dict.fromkeys(ALL, 0.0)
    for action, first, second in steps:
        if action == "news":
            watcher.heartbeat(now_s, first, generation=second)
            heard_s[first] = now_s
        elif action == "observes":
            watcher.observe(first, second)
        else:
            now_s += first
            if action == "stall":
                watcher.detector.on_local_pause(at(now_s))
                heard_s = dict.fromkeys(ALL, now_s)
        liveness = watcher.evaluate(now_s, tuple(second) if action == "wait" else ALL)
        window_s = watcher.detector.window_s
        for name in (name for name, state in liveness.items() if state == DOWN):
            assert now_s - heard_s[name] >= window_s
            others = watcher.detector.observers_of(name)[1:]
            assert others and name not in others
            assert all(now_s - heard_s[other] < 2 * window_s for other in others)


@pytest.mark.parametrize(("members", "window"), [(2, 4000), (10, 4000), (100, 8000), (256, 9632)])
def test_window_is_fixed_up_to_ten_members_and_then_grows(members, window):
    assert window_ms(4000, members) == pytest.approx(window, abs=2)


def test_phi_is_one_at_ninetieth_percentile_of_silence() -> None:
    phi = PhiAccrual(1.0)
    assert phi.phi(100.0) == 0.0, "no heartbeat yet"
    for second in range(100):
        phi.on_heartbeat(float(second))
    assert phi.phi(99 + 2.302585) == pytest.approx(1.0, abs=1e-3)
