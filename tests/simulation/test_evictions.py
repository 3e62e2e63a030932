"""Tests that the oracle accepts a reappearing write only if the cap evicted its request ID."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from kvctl_node.causality.causal_context import Dot
from kvctl_node.causality.idempotency import IdempotencyLog, IdempotencyRecord
from tests.simulation.seeds import run_seed
from tests.simulation.world import disk_oracle
from tests.simulation.world.evictions import evicted_by_cap, is_retry_of_evicted
from tests.simulation.world.history import Version


def entry(number: int, attempt: int = 0) -> IdempotencyRecord:
    return (number, number, 1, "n1#1", number, attempt, 0)


def ids(*numbers: int, floor_ms: int = 0) -> IdempotencyLog:
    return IdempotencyLog(floor_ms, tuple(map(entry, numbers)))


FULL = ids(1, 2, 3, 4)
"""A record at the cap, for `entries_max=1`."""


def test_evictions_by_a_put_and_by_a_merge_are_recognized() -> None:
    put = FULL.with_request(entry(5), entries_max=1, retry_window_ms=100)
    for after in (put, FULL.union(ids(5), entries_max=1)):
        evicted = evicted_by_cap(FULL, after, entries_max=1, versions=5)
        assert evicted == {Dot("n1#1", 1), Dot("n1#1", 2), Dot("n1#1", 3)}


@pytest.mark.parametrize(
    ("before", "after", "versions"),
    [
        pytest.param(ids(1, 2, 3), ids(3, 4, floor_ms=2), 4, id="below the cap"),
        pytest.param(FULL, ids(5, floor_ms=4), 5, id="too few kept"),
        pytest.param(FULL, ids(4, 5), 5, id="floor not raised"),
        pytest.param(FULL, ids(1, 2, floor_ms=5), 5, id="newest dropped"),
        pytest.param(IdempotencyLog(0, (entry(1, 1),)), ids(4, 5, floor_ms=3), 5, id="retried"),
    ],
)
def test_id_lost_for_another_reason_is_not_an_eviction(
    before: IdempotencyLog, after: IdempotencyLog, versions: int
) -> None:
    assert evicted_by_cap(before, after, entries_max=1, versions=versions) == set()


def test_only_a_retry_on_a_node_that_missed_the_first_attempt_is_accepted() -> None:
    first = Version(Dot("n1#1", 1), Mock(), frozenset(), evicted_by={"n1"})
    retry = Version(Dot("n2#1", 1), first.write, frozenset(), attempt=1)
    assert is_retry_of_evicted(retry, first)
    assert not is_retry_of_evicted(retry, replace(first, evicted_by=set()))
    assert not is_retry_of_evicted(retry, replace(first, evicted_by={"n1", "n2"}))
    assert not is_retry_of_evicted(replace(retry, attempt=0), first)
    assert not is_retry_of_evicted(replace(retry, known_attempts=frozenset({first.dot})), first)


def test_the_pinned_seed_fails_without_evidence_of_the_eviction(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(disk_oracle, "evicted_by_cap", Mock(return_value=set()))
    violation = run_seed(30007230).violation
    assert violation is not None, "the seed does not reach the documented case; pin another"
    assert violation.number == 8
    assert "the write was superseded as" in violation.detail
