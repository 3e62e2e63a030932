"""Tests for context tokens, clock folding, clock pruning and the idempotency log."""

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from kvctl_node.causality.causal_context import CausalContext, Dot, fold_dot, fold_version
from kvctl_node.causality.context_token import (
    decode_token,
    encode_token,
    token_from_text,
    token_to_text,
)
from kvctl_node.causality.dvvset import Sibling, StoredObject, encode_context
from kvctl_node.causality.idempotency import (
    EMPTY_IDEMPOTENCY_LOG,
    HARD_CAP_FACTOR,
    IdempotencyLog,
    IdempotencyRecord,
    decode_idempotency_log,
    encode_idempotency_log,
)
from kvctl_node.causality.pruning import prune_context
from kvctl_node.errors import WrongContextError

CONTEXT = CausalContext((("n1#1", 3, 30), ("n2#1", 1, 10)), (("n3#1", 4, 5),))
TOKEN = encode_token(encode_context(CONTEXT), cluster_id="c", key=b"k")


def test_token_round_trips_through_text():
    assert token_from_text(token_to_text(TOKEN)) == TOKEN
    assert decode_token(TOKEN, cluster_id="c", key=b"k") == CONTEXT


@pytest.mark.parametrize(("cluster_id", "key"), [("c", b"other"), ("other", b"k"), ("ck", b"")])
def test_token_for_other_key_or_cluster_is_rejected(cluster_id, key):
    with pytest.raises(WrongContextError):
        decode_token(TOKEN, cluster_id=cluster_id, key=key)


@given(st.integers(0, len(TOKEN) - 1), st.integers(1, 255))
def test_token_with_changed_byte_is_rejected(place, change):
    corrupted = bytearray(TOKEN)
    corrupted[place] ^= change
    with pytest.raises(WrongContextError):
        decode_token(bytes(corrupted), cluster_id="c", key=b"k")


@given(st.text())
def test_arbitrary_text_raises_only_wrong_context_error(text):
    with pytest.raises(WrongContextError):
        decode_token(token_from_text(text), cluster_id="c", key=b"k")


def test_folding_concatenates_actor_epochs_of_a_node():
    context = CausalContext((("n1#1", 3, 0), ("n1#4", 2, 0), ("n2#1", 1, 0)))
    assert fold_version(context) == [("n1", 5), ("n2", 1)]
    assert fold_dot(Dot("n1#1", 3), context) == ("n1", 3)
    assert fold_dot(Dot("n1#4", 1), context) == ("n1", 4)


def object_with_long_clock(entries: int, *, value: bytes | None = b"v") -> StoredObject:
    vector = tuple(sorted((f"n{index}#1", 1, index) for index in range(entries)))
    return StoredObject(CausalContext(vector), (Sibling(f"n{entries - 1}#1", 1, value),))


def test_pruning_drops_oldest_entries_except_own_and_live_ones():
    stored = object_with_long_clock(25)
    pruned, dropped = prune_context(
        stored, own_actor="n0#1", entries_max=20, obsolete=stored.context
    )
    assert [entry[0] for entry in dropped] == ["n1#1", "n2#1", "n3#1", "n4#1", "n5#1"]
    assert len(pruned.context.vector) == 20
    assert pruned.siblings == stored.siblings
    pruned.check_invariants()


def test_pruning_drops_only_obsolete_entries_however_long_the_clock():
    obsolete = CausalContext((("n7#1", 1, 7),))
    stored = object_with_long_clock(500, value=None)
    _, dropped = prune_context(stored, own_actor="n0#1", entries_max=20, obsolete=obsolete)
    assert dropped == obsolete.vector


@pytest.mark.parametrize("counter", [2, 5], ids=["contiguous", "detached"])
def test_pruning_keeps_an_actor_until_all_of_its_dots_are_obsolete(counter):
    before = object_with_long_clock(25)
    stored = StoredObject(before.context.with_dot("n1#1", counter, 1), before.siblings)
    for obsolete, remaining in ((before.context, counter), (stored.context, 0)):
        pruned, _ = prune_context(stored, own_actor="n0#1", entries_max=20, obsolete=obsolete)
        assert pruned.context.highest_counter("n1#1") == remaining


def make_log(count: int, *, entries_max: int = 4, clients: int = 100) -> IdempotencyLog:
    """Return a log of `count` requests, 10 ms apart, from `clients` clients in rotation."""
    recent = EMPTY_IDEMPOTENCY_LOG
    for number in range(1, count + 1):
        recent = recent.with_request(
            IdempotencyRecord(number * 10, number % clients, number, "n1#1", number, 0, 0),
            entries_max=entries_max,
            retry_window_ms=1000,
            stable=recent.applied,
        )
    return recent


def test_idempotency_record_is_found_by_client_and_sequence():
    recent = decode_idempotency_log(encode_idempotency_log(make_log(3)))
    assert recent.find(2, 2) == Dot("n1#1", 2)
    assert recent.find(2, 4) is None
    assert recent.find(8, 2) is None


def test_request_evicted_by_other_clients_is_undecidable():
    recent = make_log(6)
    assert recent.find(2, 2) is None
    assert not recent.proves_not_applied(2, 2, 20, 0), "request 2 was applied and evicted"
    assert recent.proves_not_applied(2, 2, 21, 0)
    assert not recent.proves_not_applied(2, 2, 25, 5), "clock skew widens the undecidable window"


def test_only_latest_requests_per_client_are_kept():
    recent = make_log(50, clients=1, entries_max=32)
    assert [entry.sequence for entry in recent.applied] == [48, 49, 50]
    assert recent.floor_ms == 0, "another client's retries stay decidable"
    assert not recent.proves_not_applied(0, 47, 10_000, 0)
    assert recent.proves_not_applied(0, 51, 10_000, 0)
    assert recent.proves_not_applied(5, 1, 10, 0)


@given(st.lists(st.tuples(st.integers(0, 2), st.integers(1, 30)), max_size=30, unique=True))
@example([(0, 1), (1, 2), (1, 3), (1, 4), (1, 5), (1, 1)])  # The oldest request arrives last.
def test_applied_request_is_never_proved_unapplied(history):
    recent = EMPTY_IDEMPOTENCY_LOG
    for number, (client, sequence) in enumerate(history, start=1):
        recent = recent.with_request(
            IdempotencyRecord(number, client, sequence, "n1#1", number, 0, 0),
            entries_max=6,
            retry_window_ms=1000,
            stable=recent.applied if number % 3 else (),
        )
    for number, (client, sequence) in enumerate(history, start=1):
        if recent.find(client, sequence) is None:
            assert not recent.proves_not_applied(client, sequence, number, 0)


APPLIED = st.builds(
    IdempotencyRecord,
    st.integers(1, 40),
    st.integers(0, 1),
    st.integers(1, 12),
    st.just("n1#1"),
    st.integers(1, 3),
    st.just(0),
    st.just(0),
)


@given(st.lists(APPLIED, max_size=12, unique=True), st.integers(2, 6))
def test_adding_request_equals_union_with_singleton_log(history, entries_max):
    recent = EMPTY_IDEMPOTENCY_LOG
    for applied in history:
        before = recent
        recent = before.with_request(applied, entries_max=entries_max, retry_window_ms=1000)
        singleton = IdempotencyLog(0, (applied,))
        assert recent == before.union(singleton, entries_max=entries_max)


@given(st.integers(0, 8), st.integers(0, 8), st.integers(0, 8), st.integers(1, 4))
def test_log_union_is_commutative_idempotent_and_associative(a, b, c, clients):
    x, y, z = (make_log(count, clients=clients) for count in (a, b, c))
    bound = {"entries_max": 4}
    assert x.union(y, **bound) == y.union(x, **bound)
    assert x.union(y, **bound).union(y, **bound) == x.union(y, **bound)
    assert (
        x.union(y, **bound).union(z, **bound).applied
        == x.union(y.union(z, **bound), **bound).applied
    )


def test_unstable_records_are_kept_up_to_hard_cap():
    recent, largest = EMPTY_IDEMPOTENCY_LOG, 0
    for number in range(1, 100):
        applied = IdempotencyRecord(number * 10, 7, number, "n1#1", number, 0, 0)
        recent = recent.with_request(applied, entries_max=4, retry_window_ms=1)
        largest = max(largest, len(recent.applied))
        assert recent.applied[-1] == applied
    assert largest == 4 * HARD_CAP_FACTOR
    assert not recent.proves_not_applied(7, 1, 10, 0), "it may have been dropped"


def test_retried_and_pinned_records_are_kept_until_stable():
    bound = {"entries_max": 4, "retry_window_ms": 1}
    retried = IdempotencyRecord(10, 7, 1, "n2#1", 1, 1, 0)
    recent = EMPTY_IDEMPOTENCY_LOG.with_request(
        IdempotencyRecord(5, 7, 1, "n1#1", 1, 0, 0), **bound
    )
    recent = recent.with_request(retried, **bound).with_request(
        IdempotencyRecord(11, 8, 1, "n1#1", 2, 0, 0), **bound
    )
    recent = recent.pin(8, 1, entries_max=4)
    kept = {entry.dot for entry in recent.applied}
    for number in range(3, 100):
        recent = recent.with_request(
            IdempotencyRecord(number * 10, 9, number, "n1#1", number, 0, 0), **bound
        )
    assert kept <= {entry.dot for entry in recent.applied}
    assert len(recent.applied) <= 4 * HARD_CAP_FACTOR + len(kept)
    trimmed = recent.with_request(
        IdempotencyRecord(5000, 9, 100, "n1#1", 100, 0, 0), **bound, stable=recent.applied
    )
    assert [entry.sequence for entry in trimmed.applied] == [100]


def test_log_has_no_room_for_retries_at_hard_cap():
    recent, entries_max = EMPTY_IDEMPOTENCY_LOG, 4
    for number in range(1, 4 * HARD_CAP_FACTOR + 1):
        assert recent.has_room(entries_max=entries_max)
        applied = IdempotencyRecord(number * 10, 7, number, "n1#1", number, 1, 0)
        recent = recent.with_request(applied, entries_max=entries_max, retry_window_ms=1)
    assert len(recent.applied) == 4 * HARD_CAP_FACTOR
    assert not recent.has_room(entries_max=entries_max)
    assert recent.pin(7, 1, entries_max=entries_max) == recent


def test_restart_pins_are_bounded_and_leave_room_for_retries():
    recent = EMPTY_IDEMPOTENCY_LOG
    for number in range(1, 200):
        recent = recent.pin_after_restart("n1", started_ms=number * 10, entries_max=4)
        applied = IdempotencyRecord(number * 10, 7, number, "n1#1", number, 0, 0)
        recent = recent.with_request(applied, entries_max=4, retry_window_ms=1)
    assert len(recent.applied) <= 4 * HARD_CAP_FACTOR + 4
    assert recent.has_room(entries_max=4)


def test_stable_records_are_kept_only_while_retryable():
    recent = EMPTY_IDEMPOTENCY_LOG
    for number in range(1, 9):
        stable = [entry for entry in recent.applied if entry.sequence != 2]
        recent = recent.with_request(
            IdempotencyRecord(number * 10, 7, number, "n1#1", number, 0, 0),
            entries_max=32,
            retry_window_ms=1000,
            stable=stable,
        )
    assert [entry.sequence for entry in recent.applied] == [2, 6, 7, 8]


def test_a_record_keeps_the_encoding_of_earlier_releases():
    record = IdempotencyRecord(
        stamp_ms=1, client=2, sequence=3, actor="a", counter=4, attempt=5, basis=6
    )
    encoded = encode_idempotency_log(IdempotencyLog(9, (record,)))
    assert encoded == msgspec.msgpack.encode([9, [[1, 2, 3, "a", 4, 5, 6]]])
