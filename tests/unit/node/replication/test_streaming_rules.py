"""The sources from which one node must stream before it counts toward quorums.

In a list of sources, `b?` is not authoritative, and `b!` skipped the ranges as corrupt. Each test
checks that the last source is necessary and sufficient.
"""

import pytest

from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.protocol.repair_messages import MerkleReply
from kvctl_node.replication.replica.voting_rights import VotingRights
from tests.unit.node.replication.lone_node import LoneNode

ALL = tuple(range(8))
PAXOS = {"linearizable": ("k",)}


def exchange(node, source, session=None):
    lacking, corrupt = ALL if source[1:] else (), ALL if "!" in source else ()
    closing = MerkleReply(1, 0, unproven=lacking, incomplete=lacking, corrupt=corrupt)
    session = session or node.parts.outbox.next_id()
    node.parts.streaming_tracker.on_exchange_complete(source[0], session, closing)


def assert_needs(node, sources, is_done):
    tracker = node.parts.streaming_tracker
    for source in sources.split():
        assert not is_done()
        assert tracker.trigger and tracker.choose_streaming_source(source[:1]) == source[0]
        exchange(node, source)
    assert is_done()


def answers(node):
    return lambda: node.parts.authority.answers_for(*node.position())


def make_node(rows, *, replaces="", lost="", leaving="", **options):
    node = LoneNode(*rows.split(), **options)
    node.ring.lost, node.ring.transitional = frozenset(lost), frozenset(leaving)
    if node.ring.pending or len(node.ring.final_replicas[0]) < node.ring.map.n:
        node.ring.stream_sources = dict.fromkeys(ALL, replaces)
    node.parts.streaming_tracker.on_new_ring()
    return node


@pytest.mark.parametrize(
    ("rows", "options", "sources"),
    [
        ("abc", {}, "b? c?"),
        ("abc", {}, "b! c b?"),
        ("abc", {}, "b? b! c"),
        ("abc", {"lost": "c"}, "b?"),
        ("abcde", {"r": 1, "w": 4}, "b c? d"),
        ("abcde", {"r": 1, "w": 4}, "b? c b"),
        ("abcd", {"r": 1, "w": 4, "dcs": "xxyyyy"}, "b"),
        ("abcde", {"r": 3, "w": 5}, "b c d"),
        ("abcdef", {"w": 5, "dcs": "xxyyyy"}, "c d b"),
        ("abcdef", {"w": 5, "dcs": "xxxxxy"}, "f b c d"),
        ("bcd abc", {"replaces": "d"}, "b d"),
    ],
)
def test_rebuild(rows, options, sources):
    node = make_node(rows, **options)
    node.parts.streaming_tracker.rebuild(RebuildReason.NEW_DISK)
    assert_needs(node, sources, lambda: node.parts.authority.data_loss is None)
    assert answers(node)() and node.parts.streaming_tracker.trigger is None


@pytest.mark.parametrize(
    ("rows", "options", "sources"),
    [
        ("bcd abc", {"replaces": "d"}, "d"),
        ("bcd abc", {"replaces": "d"}, "d? b c"),
        ("bcd abc", {}, "b? c? d! d?"),
        ("bcd abc", {"leaving": "d"}, "b c d! d?"),
        ("bcd abc", {"leaving": "df", "lost": "d"}, "b c"),
        ("abc ab", {}, "b"),
        ("bcd abc", {}, "b c"),
        ("bcd abc", {"replaces": "d", "leaving": "d"}, "d"),
        ("bcd abc", {"r": 1, "w": 3}, "b"),
        ("bcd abc", {"r": 1, "w": 3, **PAXOS}, "b c"),
        ("bcd abc", {"r": 1, "w": 3, "lost": "d", **PAXOS}, "b c! c?"),
        ("bcd abc", {"replaces": "d", **PAXOS}, "d"),
        ("bcd ab", {"replaces": "d", **PAXOS}, "d b"),
        ("abcde abc", {"r": 1, "w": 5, **PAXOS}, "b c"),
        ("abc ab", PAXOS, "b? c?"),
    ],
)
def test_bootstrap(rows, options, sources):
    node = make_node(rows, **options)
    assert answers(node)() == node.ring.owns(0)
    assert_needs(node, sources, lambda: node.parts.consensus.status().whole)
    assert answers(node)()


@pytest.mark.parametrize("options", [{"r": 3, "w": 3}, {"r": 1, "w": 5, **PAXOS}])
def test_rebuilding_replica_does_not_count_itself_when_its_set_shrinks(options):
    node = make_node("abcde abc", **options)
    node.parts.streaming_tracker.rebuild(RebuildReason.NEW_DISK)
    assert_needs(node, "b c d", lambda: not node.parts.streaming_tracker.streaming)


@pytest.mark.parametrize("lost_ranges", [None, ALL])
def test_voting_needs_all_replicas_of_both_sets_even_after_a_restart(lost_ranges):
    node = make_node("abcd abce", r=1, w=4, lost="d", **PAXOS)
    node.parts.streaming_tracker.rebuild(RebuildReason.NEW_DISK, lost_ranges)
    exchange(node, "b")
    assert answers(node)() and VotingRights(node.ring, node.storage).suspended == set(ALL)
    assert_needs(node, "c e! e?", lambda: node.parts.authority.may_vote(*node.position()))
    assert not VotingRights(node.ring, node.storage).suspended


def test_partial_loss_affects_only_its_ranges():
    node = make_node("abc", **PAXOS)
    node.parts.streaming_tracker.rebuild(RebuildReason.OLD_COPY, [3])
    assert node.parts.authority.rebuilding == node.parts.authority.voting.suspended == {3}


@pytest.mark.parametrize(("options", "sources"), [({}, "b c! c?"), (PAXOS, "b c d")])
def test_unverified_key(options, sources):
    node = make_node("abc abd", r=1, w=3, **options)
    node.parts.authority.mark_unverified(b"k")
    for source in "bcd":
        exchange(node, source)  # in the turn that found the corruption
    assert node.parts.streaming_tracker.on_tick(node.now)
    assert not node.parts.streaming_tracker.on_tick(node.now)
    assert_needs(node, sources, answers(node))


@pytest.mark.parametrize(
    "reset", [lambda t: t.on_new_ring(), lambda t: t.rebuild(RebuildReason.NEW_DISK)]
)
def test_exchange_from_before_a_reset_does_not_count(reset):
    node = make_node("abc")
    node.parts.streaming_tracker.rebuild(RebuildReason.NEW_DISK)
    exchange(node, "b")
    session = node.parts.outbox.next_id()
    reset(node.parts.streaming_tracker)
    exchange(node, "b", session)
    assert_needs(node, "c b", answers(node))


@pytest.mark.parametrize(
    ("rows", "w", "after_s", "sources"),
    [("abc", 3, 2.999, "b c"), ("abc", 3, 3, "b"), ("bcd abc", 2, 0, "b c d")],
)
def test_exchange_counts_alone_only_after_the_writes_in_flight_expire(rows, w, after_s, sources):
    node = make_node(rows, r=1, w=w)
    tracker = node.parts.streaming_tracker
    tracker.rebuild(RebuildReason.OLD_COPY)
    for seconds in (0, after_s):
        node.advance(seconds)
        tracker.on_tick(node.now)
    assert_needs(node, sources, lambda: len(node.parts.authority.rebuilding) < len(ALL))
    assert answers(node)()


def test_source_that_never_responds_does_not_starve_the_others():
    tracker = make_node("bcd abc", replaces="d", dcs="xyxyyy").parts.streaming_tracker
    assert [tracker.choose_streaming_source("abcde") for _ in range(7)] == list("dcbdcbd")
    assert tracker.choose_streaming_source("e") == ""


def test_new_corruption_voids_the_exchanges_so_far():
    node = make_node("abc")
    for key in (b"j", b"k"):
        exchange(node, "b")
        node.parts.authority.mark_unverified(key)
        node.parts.streaming_tracker.on_tick(node.now)
    assert_needs(node, "c b", answers(node))


def test_early_exchange_keeps_the_doubts_of_its_source():
    node = make_node("bcd abc", replaces="d")
    node.parts.streaming_tracker.rebuild(RebuildReason.OLD_COPY, [0])
    exchange(node, "d?")
    assert node.parts.streaming_tracker.streaming == set(ALL)


def test_rebuild_ends_at_once_if_the_node_has_no_ranges():
    node = make_node("abc")
    tracker, authority = node.parts.streaming_tracker, node.parts.authority
    tracker.rebuild(RebuildReason.OLD_COPY)
    node.place("bcd")
    tracker.on_new_ring()
    assert authority.data_loss is None
    tracker.rebuild(RebuildReason.OLD_COPY)
    assert authority.data_loss is None
