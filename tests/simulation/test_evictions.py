"""Tests that the oracle accepts a reappearing write only if the cap evicted its request ID."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from kvctl_node.causality.causal_context import Dot
from kvctl_node.causality.idempotency import IdempotencyLog, IdempotencyRecord
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.client_messages import ClientPut, PutKind
from tests.simulation.cases import three_nodes
from tests.simulation.options import draw_options
from tests.simulation.simulation import Simulation
from tests.simulation.world import disk_oracle
from tests.simulation.world.evictions import evicted_by_cap, is_retry_of_evicted
from tests.simulation.world.history import Version
from tests.simulation.world.violation import Violation


def entry(number: int, attempt: int = 0) -> IdempotencyRecord:
    return IdempotencyRecord(number, number, 1, "n1#1", number, attempt, 0)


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


def lose_a_request_id() -> None:
    """Retry a put across a partition, while its first coordinator overwrites it past the cap."""
    quorum = QuorumConfig(3, 1, 1, "strict")
    run = Simulation(three_nodes(draw_options(0), quorum=quorum, requests_kept=1))
    for name in run.hosts:
        run.start(name)
    run.run_for(0.5)
    run.set_cuts({("n1", "n2"), ("n2", "n1"), ("n1", "n3"), ("n3", "n1")})
    attempts = [("n1", 1, 0), ("n2", 1, 1), *(("n1", sequence, 0) for sequence in range(2, 8))]
    for number, (via, sequence, attempt) in enumerate(attempts, 1):
        fields = (number, b"k1", b"v%d" % sequence, PutKind.OVERWRITE, run.wall_ms + 1000)
        run.send(via, ClientPut(*fields, 1, sequence, run.wall_ms, attempt))
        run.run_for(0.01)
    run.set_cuts(set())
    run.converge()
    run.check_final_state()


def test_reappearing_write_is_a_violation_without_evidence_of_the_eviction(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lose_a_request_id()
    monkeypatch.setattr(disk_oracle, "evicted_by_cap", Mock(return_value=set()))
    with pytest.raises(Violation, match="the write was superseded as"):
        lose_a_request_id()
