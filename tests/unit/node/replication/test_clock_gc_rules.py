"""The conditions under which one node confirms and prunes vector clock entries."""

import pytest
from msgspec.structs import replace

from kvctl_node.causality.dvvset import decode_object, encode_context
from kvctl_node.config import LimitsConfig
from kvctl_node.protocol.repair_messages import PruneQuery, PruneReply
from kvctl_node.replication import clock_gc
from tests.unit.node.replication.lone_node import KEY_IN_RANGE, NOW_MS, LoneNode, clock, content

PAUSE_S = 5
LONG = clock(p=1, q=2, z=3)
OVERSIZED = clock(p=1, q=2, r=3, s=4, z=5)


def make_node(owners="abc"):
    node = LoneNode(owners, limits=LimitsConfig(clock_entries=2))
    parts = node.parts
    parts.membership.is_cluster_clean = parts.replica.stability.is_cluster_clean = True
    parts.replica.long_clocks.has_dropped_stray = False
    return node


def consent(peer, message):
    return isinstance(message, PruneQuery) and PruneReply(
        message.id, ((),) * len(message.clocks), message.through_ms
    )


def ask(node, *, is_final):
    clocks = ((b"k", encode_context(clock(p=(2, 1)))),)
    reply = node.ask(node.parts.clock_gc, PruneQuery(7, clocks, is_final, 2, NOW_MS * is_final))
    assert reply.id == 7
    return reply.needed


def obsolete(node, key=b"k"):
    return node.parts.replica.long_clocks.obsolete_entries(key)


@pytest.mark.parametrize(
    ("owners", "held", "confirms"),
    [
        ("abc", clock(p=(2, 1), z=1), True),
        ("abc", clock(p=(1, 1), z=1), False),
        ("abc", clock(o=1, p=(2, 1)), False),
        ("abc", None, False),
        ("bcd", None, True),
        ("bcd", clock(p=(2, 1), z=1), False),
    ],
    ids=["superseded", "behind", "live", "no record", "non-replica", "stray"],
)
def test_entry_is_confirmed_only_if_none_of_its_versions_can_return(owners, held, confirms):
    node = make_node(owners)
    if held:
        node.store(content(context=held))
    assert ask(node, is_final=False) == (() if confirms else ("p#1",),)
    assert node.marks.read().prune_consent_ms == 0


def test_clock_below_its_limit_confirms_nothing():
    node = LoneNode(limits=LimitsConfig(clock_entries=3))
    node.store(content(context=clock(p=(2, 1), z=1)))
    assert ask(node, is_final=False) == (("p#1",),)


@pytest.mark.parametrize("stamp_ms", [1, 2 * NOW_MS])
def test_second_query_covers_the_entries_and_the_time_of_the_first(stamp_ms):
    node = make_node()
    node.store(content(context=clock(p=stamp_ms, q=2, z=3)))
    sent = node.run(node.parts.clock_gc, PAUSE_S + 1, consent)
    through_ms = next(query.through_ms for _, _, query in sent if query.is_final)
    assert 0 <= through_ms - max(stamp_ms, NOW_MS + node.config.timing.clock_skew_ms) < 100


def test_final_reply_syncs_the_consent_mark():
    node = make_node()
    ask(node, is_final=True)
    assert (node.marks.read().prune_consent_ms, node.marks.read().pruned_length) == (NOW_MS, 2)
    assert not node.storage.unsynced
    assert node.marks.read().prune_watermark_ms == 0


def test_node_confirms_nothing_just_after_a_handoff_or_on_a_full_disk():
    node = make_node("bcd")
    node.store()
    node.parts.replica.drop(*node.position())
    assert ask(node, is_final=False) == ((),)
    node.advance(PAUSE_S - 0.5)
    assert ask(node, is_final=True) == ()
    node.advance(0.5)
    assert ask(node, is_final=True) == ((),)
    node.storage.full = True
    assert ask(node, is_final=True) == ()


@pytest.mark.parametrize("batch_keys", [1, 64])
def test_entry_that_a_member_needs_is_kept_and_checked_again(batch_keys, monkeypatch):
    monkeypatch.setattr(clock_gc, "BATCH_KEYS", batch_keys)
    node = make_node()
    for key in (b"j", b"k"):
        node.store(content(context=LONG), key)

    def need_one(peer, query):
        needed = [("p#1",) if (peer, key) == ("f", b"k") else () for key, _ in query.clocks]
        return PruneReply(query.id, tuple(needed), query.through_ms)

    log = node.run(node.parts.clock_gc, PAUSE_S + 0.5, need_one)
    queries = {(int(at.monotonic_s), query.is_final, query.entries_max) for at, _, query in log}
    assert queries == {(0, False, 2), (PAUSE_S, True, 2)}
    assert (obsolete(node, b"j"), obsolete(node)) == (clock(p=1, q=2), clock(q=2))
    node.run(node.parts.clock_gc, 2 * PAUSE_S, consent)
    assert obsolete(node) == clock(p=1, q=2)


@pytest.mark.parametrize(
    "obstruct",
    [
        lambda node: node.place("abc", "abd"),
        lambda node: setattr(node.ring, "map", replace(node.ring.map, epoch=9)),
        lambda node: setattr(node.parts.membership, "is_cluster_clean", False),
        lambda node: setattr(node.storage, "full", True),
    ],
    ids=["moving range", "new ring", "hints", "own disk is full"],
)
def test_obstacle_during_the_pause_voids_the_first_query(obstruct):
    node = make_node()
    node.store(content(context=LONG))
    assert node.run(node.parts.clock_gc, 1, consent)
    obstruct(node)
    node.run(node.parts.clock_gc, PAUSE_S, consent)
    assert obsolete(node) == clock()


def test_unreadable_record_does_not_keep_others_from_being_checked():
    node = make_node()
    for key in (b"j", b"k"):
        node.store(content(context=LONG), key)
    node.corrupt(b"j")
    node.run(node.parts.clock_gc, 2 * PAUSE_S, consent)
    assert (obsolete(node, b"j"), obsolete(node)) == (clock(), clock(p=1, q=2))


@pytest.mark.parametrize(
    ("owners", "context", "length"),
    [("abc", OVERSIZED, 2), ("bac", OVERSIZED, 5), ("abc", OVERSIZED.without({"p#1"}), 4)],
)
def test_only_the_first_replica_prunes_an_oversized_clock_without_a_write(owners, context, length):
    node = make_node(owners)
    base = node.store(content(context=context))
    log = node.run(node.parts.clock_gc, 2 * PAUSE_S, consent)
    assert len(decode_object(node.record().content).context.vector) == length
    puts = [(peer, put.base, put.deadline_ms - at.wall_ms) for at, peer, put in log[15:]]
    assert puts == [(peer, base.digest, 2000) for peer in "bc" if length == 2]


@pytest.mark.parametrize("limit", ["BATCH_KEYS", "BATCH_BYTES"])
def test_queries_are_bounded(limit, monkeypatch):
    node, encoded = make_node(), content(context=LONG)
    monkeypatch.setattr(clock_gc, limit, 2 if limit == "BATCH_KEYS" else 2 * (len(encoded) + 2))
    for number in range(6):
        node.store(encoded, b"k%d" % number)
    log = node.run(node.parts.clock_gc, 1, consent)
    assert [len(query.clocks) for _, peer, query in log if peer == "b"] == [2] * 3


def test_check_finishes_while_more_keys_are_queued():
    node = make_node()
    for key in KEY_IN_RANGE:
        node.store(content(context=LONG), key)
        node.run(node.parts.clock_gc, 1, consent)
    assert obsolete(node, KEY_IN_RANGE[0]) == clock(p=1, q=2)


def test_all_members_store_one_watermark_above_all_earlier_ones():
    node, member = make_node(), make_node("bcd")
    member.marks.advance_prune_consent(2 * NOW_MS, 2)
    node.store(content(context=LONG))

    def answer(peer, query):
        return member.ask(member.parts.clock_gc, query) if peer == "d" else consent(peer, query)

    node.run(node.parts.clock_gc, PAUSE_S + 1, answer)
    assert (
        node.marks.read().prune_watermark_ms == member.marks.read().prune_watermark_ms > 2 * NOW_MS
    )


@pytest.mark.parametrize("is_rejected", [False, True])
@pytest.mark.parametrize("has_clocks", [True, False], ids=["second query", "third query"])
def test_round_that_one_member_does_not_finish_makes_nothing_obsolete(has_clocks, is_rejected):
    node = make_node()
    node.store(content(context=LONG))

    def answer(peer, query):
        if peer == "f" and query.is_final and (has_clocks or not query.clocks):
            return is_rejected and PruneReply(query.id, ())
        return consent(peer, query)

    node.run(node.parts.clock_gc, 4 * PAUSE_S, answer)
    assert obsolete(node) == clock()
    assert node.marks.read().prune_consent_ms
    assert bool(node.marks.read().prune_watermark_ms) is not has_clocks
