"""The conditions under which one node proposes, confirms and performs a reap."""

import pytest

from kvctl_node.config import RepairConfig
from kvctl_node.protocol.repair_messages import ReapAnswer, ReapDone, ReapOrder, ReapQuestion
from kvctl_node.replication import tombstone_gc
from kvctl_node.replication.replica.reap_watermark import future_watermark_ms, reaped_through_ms
from tests.unit.node.replication.lone_node import NOW_MS, LoneNode, clock, content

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
    message = ReapOrder(1, ((b"k", record.digest),), NOW_MS)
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
    assert log[0][1].through_ms == reaped_through_ms(node.storage) == OLD_MS + 2 * SKEW_MS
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
        node.run(node.parts.tombstone_gc, 3.5)
    else:
        reply = node.ask(node.parts.tombstone_gc, ReapQuestion(1, keys, NOW_MS, through_ms))
        assert reply.clear == (True, False)
    assert not node.storage.unsynced
    assert future_watermark_ms(node.storage, 0, node.config.timing) == through_ms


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
    assert bool(reaped_through_ms(node.storage)) == bool(extra_ms) == (node.record() is None)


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


def test_watermark_stays_within_a_short_grace_period():
    node = make_node(grace_ms=600)
    order(node, node.store(TOMBSTONE))
    assert reaped_through_ms(node.storage) == OLD_MS + 300
