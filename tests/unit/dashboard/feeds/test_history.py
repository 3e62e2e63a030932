"""Tests for the bounded history of a live feed."""

import tracemalloc
from collections.abc import Iterable, Iterator

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import (
    ConflictScan,
    KeyConflict,
    Observation,
    SiblingVersion,
)
from kvctl.dashboard.feeds import history as limits
from kvctl.dashboard.feeds.history import HISTORY_MS, STEP_MS, History
from kvctl.dashboard.feeds.recorder import EVENTS_PER_S_MAX
from kvctl.dashboard.feeds.recording import CHECKPOINT_EVERY, Highlight
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    all_up,
    event,
    liveness_view,
    no_response,
    node_response,
    put_observation,
    view_after,
)

START_MS = BEGAN_MS + 1000
SEGMENT_MS = 1000 * CHECKPOINT_EVERY // len(NAMES) + 1000


def polls(seconds: int) -> Iterator[Observation]:
    for at_ms in range(START_MS + 1000, START_MS + 1000 * seconds + 1, 1000):
        yield from (node_response(name, at_ms, keys=at_ms) for name in NAMES)


def history_of(observations: Iterable[Observation], *, is_frozen: bool = False) -> History:
    history = History(view_after(*all_up()), START_MS)
    for observation in observations:
        history.record(observation, observation.at_ms)
        history.enforce_limits(is_frozen=is_frozen)
    return history


def test_the_history_keeps_five_minutes_and_shows_each_moment_as_it_was() -> None:
    observations = [no_response("n2", START_MS + 500), *polls(420)]
    history = history_of(observations)
    assert HISTORY_MS <= history.ended_ms - history.began_ms <= HISTORY_MS + SEGMENT_MS
    assert not (history.highlights or history.changes_ms), "the outage has expired"
    for at_ms in (history.began_ms, history.began_ms + 100_500, history.ended_ms):
        past = (observation for observation in observations if observation.at_ms <= at_ms)
        assert history.view_at(at_ms) == view_after(*all_up(), *past)


def test_nothing_expires_while_the_display_is_frozen() -> None:
    history = history_of([no_response("n2", START_MS + 500), *polls(420)], is_frozen=True)
    assert history.began_ms == START_MS
    assert history.highlights[0] == (START_MS + 500, Highlight.OUTAGE)


def busy_polls() -> Iterator[Observation]:
    for poll in polls(200):
        rows = (put_observation(f"key{number}", poll.at_ms) for number in range(8))
        yield replace(poll, operations=tuple(rows))


def event_storm() -> Iterator[Observation]:
    for seq in range(1, 6000):
        yield event("n1", seq, "sibling_created", at_ms=START_MS + 5 * seq, key=f"key{seq}")


def large_scans() -> Iterator[Observation]:
    for at_ms in range(START_MS, START_MS + 60_000, 1000):
        versions = (SiblingVersion(("n1", number), f"{number:200}") for number in range(200))
        yield ConflictScan(at_ms, (KeyConflict("cart", (), tuple(versions)),))


@pytest.mark.slow
@pytest.mark.parametrize("workload", [busy_polls, event_storm, large_scans])
def test_memory_is_bounded_even_while_frozen(workload, monkeypatch: pytest.MonkeyPatch) -> None:
    limit = 1024 * 1024
    monkeypatch.setattr(limits, "HISTORY_BYTES_MAX", limit)
    tracemalloc.start()
    try:
        history = history_of(workload(), is_frozen=True)
        with_history, _ = tracemalloc.get_traced_memory()
        began_ms, ended_ms, _present = history.began_ms, history.ended_ms, history.last_view
        del history
        assert with_history - tracemalloc.get_traced_memory()[0] < 1.5 * limit
    finally:
        tracemalloc.stop()
    assert START_MS < began_ms < ended_ms


def test_events_beyond_the_rate_limit_are_only_counted() -> None:
    burst = [event("n1", seq, "x", at_ms=START_MS) for seq in range(1, EVENTS_PER_S_MAX + 31)]
    history = history_of([*burst, *polls(1)])
    view = history.view_at(history.ended_ms)
    assert (len(view.events), view.events_missed) == (EVENTS_PER_S_MAX, 30)


def test_steps_skip_no_change_and_one_round_of_polls_is_one_change() -> None:
    suspect, down = START_MS + 1120, START_MS + 1300
    members = liveness_view(n2="suspect")
    reports = [node_response(name, suspect - 20, members=members) for name in ("n1", "n3")]
    reports += [node_response(name, suspect, members=members) for name in ("n4", "n5")]
    end_ms = START_MS + 2000
    history = history_of([*reports, no_response("n2", down), no_response("n2", end_ms)])

    def walk(move, at_ms: int, direction: int) -> list[int]:
        following_ms = move(at_ms, direction)
        return [at_ms] if following_ms == at_ms else [at_ms, *walk(move, following_ms, direction)]

    changes = [START_MS, suspect, down, end_ms]
    assert walk(history.next_change_ms, START_MS, 1) == changes
    assert walk(history.next_change_ms, end_ms, -1) == changes[::-1]
    assert walk(history.next_step_ms, START_MS, 1) == [
        *(START_MS, START_MS + STEP_MS, START_MS + 2 * STEP_MS),
        *(suspect, down, down + STEP_MS, end_ms),
    ]
    assert walk(history.next_step_ms, end_ms, -1)[:4] == [end_ms, end_ms - STEP_MS, down, suspect]
