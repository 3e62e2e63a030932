"""The conditions under which one node proposes, confirms and performs a reap."""

import pytest

from kvctl_node.config import RepairConfig
from kvctl_node.protocol.repair_messages import ReapAnswer, ReapDone, ReapOrder, ReapQuestion
from kvctl_node.replication import tombstone_gc
from tests.unit.node.replication.lone_node import KEY_IN_RANGE, NOW_MS, LoneNode, clock, content

GRACE_MS, SKEW_MS = 100_000, 500
OLD_MS = NOW_MS - 2 * GRACE_MS
TOMBSTONE = content(None, clock(x=OLD_MS))


def make_node(*rows, grace_ms=GRACE_MS):
    return LoneNode(*rows, repair=RepairConfig(reap_grace_ms=grace_ms, reap_interval_ms=2000))


def consent(peer, message):
    is_query = isinstance(message, ReapQuestion)
    results = (is_query or peer in "bc",) * len(message.keys)
    return (ReapAnswer if is_query else ReapDone)(message.id, results)


def order(node, record):
    message = ReapOrder(1, ((b"k", record.digest),), NOW_MS, OLD_MS)
    return node.ask(node.parts.tombstone_gc, message).dropped


def test_reap_takes_two_queries_a_message_lifetime_apart_and_one_order():
    node = make_node()
    node.store(TOMBSTONE)
    log = [
        (at, sent)
        for at, peer, sent in node.run(node.parts.tombstone_gc, 20, consent)
        if peer == "b"
    ]
    assert [type(sent) for _, sent in log] == [ReapQuestion, ReapQuestion, ReapOrder]
    assert log[1][0].wall_ms - log[0][0].wall_ms >= 5000
    assert {sent.deadline_ms - at.wall_ms for at, sent in log} == {2000}
    assert (
        log[2][1].through_ms == node.marks.read().reap_watermark_ms == log[1][0].wall_ms - GRACE_MS
    )
    assert node.record() is None


@pytest.mark.parametrize("limit", ["SLICE_KEYS", "BATCH_KEYS", "WAITING_BATCHES_MAX"])
def test_each_tombstone_of_a_sweep_needs_its_own_consent(limit, monkeypatch):
    monkeypatch.setattr(tombstone_gc, limit, 1)
    node, keys = make_node(), [b"k%d" % number for number in range(12)]
    for key in keys:
        node.store(TOMBSTONE, key)

    def veto_some(peer, message):
        results = tuple(peer != "c" or key not in keys[::3] for key, _ in message.keys)
        return type(consent(peer, message))(message.id, results)

    node.run(node.parts.tombstone_gc, 20, veto_some)
    assert list(filter(node.record, keys)) == keys[::3]


@pytest.mark.parametrize("during_pause", [False, True])
@pytest.mark.parametrize(
    "obstruct",
    [
        lambda node: node.place("abc", "abd"),
        lambda node: node.reachable.remove("f"),
        lambda node: node.hint("b"),
        lambda node: node.corrupt(),
        lambda node: (node.place("bac"), node.parts.tombstone_gc.on_new_ring()),
    ],
    ids=["moving range", "unreachable member", "hint", "corrupt record", "another initiator"],
)
def test_initiator_stops_at_an_obstacle(obstruct, during_pause):
    node = make_node()
    node.store(TOMBSTONE)
    if during_pause:
        assert node.run(node.parts.tombstone_gc, 3.5, consent)
    obstruct(node)
    assert node.run(node.parts.tombstone_gc, 20, consent) == []
    assert node.record()


def test_new_ring_restarts_a_reap_from_its_first_query():
    node = make_node()
    node.store(TOMBSTONE)
    gc = node.parts.tombstone_gc
    node.run(gc, 3.5, consent)
    gc.on_new_ring()
    kinds = [type(sent) for _, peer, sent in node.run(gc, 20, consent) if peer == "b"]
    assert kinds == [ReapQuestion, ReapQuestion, ReapOrder]


@pytest.mark.parametrize("is_initiator", [False, True])
def test_consent_and_its_watermark_survive_a_power_failure(is_initiator):
    node, through_ms = make_node(), OLD_MS + 2 * SKEW_MS
    keys = ((b"k", node.store(TOMBSTONE).digest), (b"unknown", b""))
    if is_initiator:
        through_ms = node.run(node.parts.tombstone_gc, 3.5)[0][2].through_ms
    else:
        reply = node.ask(node.parts.tombstone_gc, ReapQuestion(1, keys, NOW_MS, through_ms))
        assert reply == ReapAnswer(1, (True, False), through_ms)
    assert not node.storage.unsynced
    assert node.marks.read().future_watermark_ms(0, node.config.timing) == through_ms


@pytest.mark.parametrize("owners", ["abc", "bcd"])
def test_unreadable_record_gives_no_consent(owners):
    node = make_node(owners)
    query = ReapQuestion(1, ((b"k", node.store(TOMBSTONE).digest),), NOW_MS)
    node.corrupt()
    assert node.ask(node.parts.tombstone_gc, query).clear == (False,)


@pytest.mark.parametrize("extra_ms", [0, 1])
def test_order_allows_for_clock_skew_and_no_more(extra_ms):
    node = make_node()
    record = node.store(content(None, clock(x=NOW_MS - GRACE_MS + 2 * SKEW_MS - extra_ms)))
    assert order(node, record) == (bool(extra_ms),)
    assert bool(node.marks.read().reap_watermark_ms) == bool(extra_ms) == (node.record() is None)


@pytest.mark.parametrize("extra_ms", [0, 1])
@pytest.mark.parametrize("correction_ms", [-9000, 9000])
@pytest.mark.parametrize(("grace_ms", "needed_ms"), [(GRACE_MS, GRACE_MS - 2 * SKEW_MS), (10, 0)])
def test_expiry_is_judged_by_the_slower_clock(grace_ms, needed_ms, correction_ms, extra_ms):
    node = make_node(grace_ms=grace_ms)
    node.parts.membership.clock.correction_ms = correction_ms
    expires_ms = NOW_MS + min(0, correction_ms) - needed_ms - extra_ms
    keys = ((b"k", node.store(content(b"v", clock(x=OLD_MS), expires_ms)).digest),)
    reply = node.ask(node.parts.tombstone_gc, ReapQuestion(1, keys, NOW_MS))
    assert reply.clear == (bool(extra_ms),)


def test_watermark_exceeds_the_consent_mark_that_any_member_had_before_the_reap():
    node = make_node()
    node.store(TOMBSTONE)

    def answer(peer, message):
        is_ahead = peer == "f" and isinstance(message, ReapQuestion)
        return ReapAnswer(message.id, (True,), 2 * NOW_MS) if is_ahead else consent(peer, message)

    node.run(node.parts.tombstone_gc, 20, answer)
    assert node.marks.read().reap_watermark_ms > 2 * NOW_MS


def test_replica_adopts_the_watermark_of_an_order():
    node = make_node()
    keys = ((b"k", node.store(TOMBSTONE).digest),)
    node.ask(node.parts.tombstone_gc, ReapOrder(1, keys, NOW_MS, OLD_MS))
    assert node.marks.read().reap_watermark_ms == OLD_MS


def test_order_spares_an_old_tombstone_that_has_gained_a_hint():
    node = make_node()
    record = node.store(TOMBSTONE)
    node.hint("b")
    assert order(node, record) == (False,)


@pytest.mark.parametrize(
    ("limit", "size"), [("BATCH_KEYS", 2), ("BATCH_BYTES", 2 * len(TOMBSTONE))]
)
def test_sweep_asks_about_old_tombstones_in_bounded_batches(limit, size, monkeypatch):
    monkeypatch.setattr(tombstone_gc, "SLICE_KEYS", 1)
    monkeypatch.setattr(tombstone_gc, limit, size)
    node = make_node()
    node.store(content(None), b"young")
    for key in KEY_IN_RANGE:
        node.store(TOMBSTONE, key)
    log = node.run(node.parts.tombstone_gc, 5.9, consent)
    assert [len(sent.keys) for _, peer, sent in log if peer == "b"] == [2] * 4
    node.parts.tombstone_gc.on_new_ring()
    log = node.run(node.parts.tombstone_gc, 5, consent)
    assert {type(sent) for _, _, sent in log} == {ReapQuestion}
