"""The conditions under which the check drops a record, and the watermarks that it relies on."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.causality.dvvset import encode_context
from kvctl_node.config import LimitsConfig, TimingConfig
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.protocol.repair_messages import MerkleReply, WitnessQuery, WitnessReply
from kvctl_node.replication.anti_entropy.watermark_adoption import adopt_watermarks
from kvctl_node.replication.bootstrap import stale_disk_check
from kvctl_node.replication.replica.gc_marks import GcMarkStore
from tests.support.simulated_disks import fail_reads, recover_reads
from tests.unit.node.replication.lone_node import KEY_IN_RANGE, NOW_MS, LoneNode, clock, content


def witnesses(
    names="bc", *, reaped_ms=100, pruned_ms=0, untrusted_ms=0, silent="", stale="", keep="", epoch=1
):
    """Return peers of which `names` are witnesses that report every record as obsolete.

    The disks of `stale` are suspected, and `keep` report nothing.
    """

    def answer(peer, query):
        obsolete = (peer not in keep,) * len(query.records)
        is_current = peer in names and peer not in stale
        ranges = tuple(range(8))
        complete, current = ranges * (peer in names), ranges * is_current
        reply = WitnessReply(
            query.id, epoch, reaped_ms, obsolete, pruned_ms, untrusted_ms, complete, current
        )
        return peer not in silent and reply

    return answer


def verdicts(node, query):
    return node.ask(node.parts.witness, query).obsolete


def check_disk(node, answer):
    node.parts.stale_disk_check.begin()
    node.run(node.parts.stale_disk_check, 10, answer)


def test_suspected_disk_is_a_witness_but_is_not_current():
    node, ranges = LoneNode(), tuple(range(8))
    node.marks.advance_reap_watermark(100)
    node.marks.advance_prune_consent(200, 3)
    node.marks.distrust_timestamps(300)
    query = WitnessQuery(1, ((b"k", encode_context(clock(x=1))),))
    reply = WitnessReply(1, 1, 100, (True,), 200, 300, ranges, ranges)
    assert node.ask(node.parts.witness, query) == reply
    node.parts.authority.begin_disk_check()
    reply = replace(reply, current=())
    assert node.ask(node.parts.witness, query) == reply
    node.storage.set_metadata("reap_consented_through", b"")  # as after a reap without consent
    assert node.ask(node.parts.witness, query) == replace(reply, obsolete=(), complete=())


@pytest.mark.parametrize(
    ("peers", "outcome"),
    [
        (witnesses(), "dropped"),
        (witnesses("c", silent="bdef"), "dropped"),
        (witnesses("c"), "dropped"),
        (witnesses(""), "kept"),
        (witnesses("", silent="c"), "waiting"),
        (witnesses("", epoch=2), "waiting"),
        (witnesses("d", silent="bc"), "dropped"),
        (witnesses(stale="bc", keep="b"), "dropped"),
        (witnesses(stale="bc", keep="c"), "dropped"),
        (witnesses(stale="bc", keep="bc"), "kept"),
        (witnesses(stale="b", keep="b", silent="c"), "waiting"),
        (witnesses("b", reaped_ms=0, silent="c"), "kept"),
        (witnesses(reaped_ms=99), "kept"),
        (witnesses(reaped_ms=0, pruned_ms=50), "dropped"),
        (witnesses(reaped_ms=0, pruned_ms=49), "kept"),
        (witnesses(untrusted_ms=99), "dropped"),
        (witnesses(untrusted_ms=100), "kept"),
    ],
)
def test_record_is_dropped_only_on_the_word_of_a_replica_with_a_trusted_watermark(peers, outcome):
    node = LoneNode()
    node.store(content(context=clock(p=50, x=100)))
    node.hint("b")
    check_disk(node, peers)
    assert bool(node.record()) == bool(node.parts.handoff.count) == (outcome != "dropped")
    assert node.parts.authority.needs_disk_check == (outcome == "waiting")
    assert len(node.storage.lost_found) == (outcome == "dropped")


@pytest.mark.parametrize(("owners", "lost"), [("a", ""), ("abc", "c")])
def test_disk_check_waits_for_no_replica_that_cannot_respond(owners, lost):
    node = LoneNode(owners)
    node.ring.lost = frozenset(lost)
    node.store()
    check_disk(node, witnesses("", silent="cdef"))
    assert node.record() and not node.parts.authority.needs_disk_check


@pytest.mark.parametrize("page_keys", [2, 256])
def test_disk_check_continues_past_kept_records_and_a_failed_witness(page_keys, monkeypatch):
    monkeypatch.setattr(stale_disk_check, "PAGE_KEYS", page_keys)
    node, failed = LoneNode(), set()
    keys = sorted((b"k%d" % number for number in range(6)), key=node.position)
    for stamp_ms, key in enumerate(keys, 1):
        node.store(content(context=clock(x=stamp_ms)), key)

    def answer(peer, query):
        if keys[1] in dict(query.records):
            failed.add("b")
            node.store(content(b"new", clock(y=NOW_MS)), keys[1])
        return witnesses(untrusted_ms=1, silent=failed)(peer, query)

    check_disk(node, answer)
    assert list(filter(node.record, keys)) == keys[:2]
    assert node.parts.stale_disk_check.dropped == 4


@pytest.mark.parametrize(("is_suspected", "consent_ms"), [(False, 100), (True, 0)])
def test_consent_mark_is_adopted_unless_it_could_hide_a_missed_reap(is_suspected, consent_ms):
    node = LoneNode()
    if is_suspected:
        node.parts.streaming_tracker.rebuild(RebuildReason.OLD_COPY)
    adopt_watermarks(node.parts.replica, MerkleReply(1, 0, reap_consent_ms=100))
    assert node.marks.read().reap_consent_ms == consent_ms
    assert node.parts.authority.complete


def test_watermarks_only_rise_and_the_pruned_length_only_falls():
    storage, seen = MemoryStorageEngine(), []
    for through_ms, length in [(5, 0), (7, 3), (6, 4), (8, 0), (2, 1), (2, 2)]:
        GcMarkStore(storage).advance_prune_consent(through_ms, length)
        seen.append(
            (
                GcMarkStore(storage).read().pruned_through_ms,
                GcMarkStore(storage).read().pruned_length,
            )
        )
    assert seen == [(5, 0), (7, 3), (7, 3), (8, 3), (8, 1), (8, 1)]


@pytest.mark.parametrize(
    ("advance", "tolerance_ms"),
    [
        (GcMarkStore.advance_reap_watermark, 0),
        (GcMarkStore.consent_to_reap, 0),
        (lambda marks, at_ms: marks.advance_prune_consent(at_ms, 1), 0),
        (lambda marks, at_ms: marks.advance_prune_estimate(clock(x=at_ms)), 1000),
    ],
)
def test_any_watermark_can_be_in_the_future(advance, tolerance_ms):
    storage, timing = MemoryStorageEngine(), TimingConfig()
    advance(GcMarkStore(storage), NOW_MS)
    assert GcMarkStore(storage).read().future_watermark_ms(NOW_MS - tolerance_ms, timing) == 0
    assert (
        GcMarkStore(storage).read().future_watermark_ms(NOW_MS - tolerance_ms - 1, timing) == NOW_MS
    )


@pytest.mark.parametrize("key", [KEY_IN_RANGE[0], KEY_IN_RANGE[-1]])
@pytest.mark.parametrize("is_readable", [False, True])
def test_disk_check_checks_a_lone_record_in_any_range(key, is_readable):
    node = LoneNode()
    node.store(content(context=clock(x=1)), key)
    if not is_readable:
        fail_reads(node.storage)
    node.parts.stale_disk_check.begin()
    recover_reads(node.storage)
    node.run(node.parts.stale_disk_check, 1, witnesses())
    assert not node.record(key)


def test_records_of_every_silent_witness_are_checked_again():
    node, asked = LoneNode(), set()
    node.ring.map = replace(node.ring.map, owners=(("a", "b"), ("a", "c")) * 4)
    for key in KEY_IN_RANGE:
        node.store(content(context=clock(x=1)), key)

    def ignore_first_page(peer, query):
        if query.records and peer not in asked:
            node.parts.replica.drop(*node.position(KEY_IN_RANGE[0]))
            return asked.add(peer)
        return witnesses()(peer, query)

    check_disk(node, ignore_first_page)
    assert not any(map(node.record, KEY_IN_RANGE))


def test_disk_that_is_current_or_empty_is_not_checked():
    node = LoneNode()
    node.parts.stale_disk_check.begin()
    assert not node.parts.authority.needs_disk_check
    node.store(content(context=clock(x=1)))
    node.parts.stale_disk_check.on_peer_reachable()
    assert not node.run(node.parts.stale_disk_check, 1, witnesses())


def test_witness_answers_for_neither_an_unverified_key_nor_an_incomplete_range():
    node = LoneNode()
    node.marks.advance_reap_watermark(100)
    node.parts.authority.mark_unverified(b"k")
    query = WitnessQuery(1, tuple((key, encode_context(clock(x=1))) for key in (b"j", b"k")))
    assert verdicts(node, query) == (True, False)
    node.parts.authority.mark_incomplete([node.position(b"j")[0]])
    assert verdicts(node, query) == ()


def test_disk_check_waits_only_for_ranges_in_which_it_has_records():
    node = LoneNode()
    node.ring.map = replace(node.ring.map, owners=(("a", "b"), ("a", "c")) * 4)
    node.ring.final_replicas = node.ring.map.owners
    node.store(content(context=clock(x=1)), KEY_IN_RANGE[0])
    check_disk(node, witnesses("b", stale="b", silent="cdef"))
    assert not (node.parts.authority.needs_disk_check or node.record(KEY_IN_RANGE[0]))


def test_verdict_of_a_witness_that_has_become_stale_does_not_clear_a_record():
    node = LoneNode()
    node.store(content(context=clock(x=1)))
    phases = [witnesses("b", silent="c")]

    def answer(peer, query):
        if query.records:
            phases.append(witnesses(stale="b", keep="b"))
        return phases[-1](peer, query)

    check_disk(node, answer)
    assert not node.record()


def test_inherited_watermark_is_kept_but_does_not_follow_later_consent():
    storage = MemoryStorageEngine()
    storage.set_metadata("obsolete_through", b"100")
    GcMarkStore(storage).advance_prune_watermark(50)
    assert GcMarkStore(storage).read().prune_watermark_ms == 100
    GcMarkStore(storage).advance_prune_consent(200, 3)
    assert GcMarkStore(storage).read().prune_watermark_ms == 100


@pytest.mark.parametrize(
    ("held", "missed", "took_part"),
    [
        (clock(y=1), (99, 200, False), (100, 200, False)),
        (clock(p=1, q=1, y=1), (100, 199, False), (100, 200, False)),
        (clock(p=60, q=60, y=60), (100, 200, True), (100, 200, False)),
    ],
    ids=["tombstone GC", "clock GC", "pruning by age"],
)
def test_record_is_obsolete_only_on_a_disk_that_missed_a_round(held, missed, took_part):
    node = LoneNode(limits=LimitsConfig(clock_entries=3))
    node.marks.advance_reap_watermark(100)
    node.marks.advance_prune_consent(200, 3)
    node.marks.advance_prune_watermark(200)
    node.store(content(context=held))
    records = ((b"k", encode_context(clock(x=50))),)
    assert verdicts(node, WitnessQuery(1, records, *missed)) == (True,)
    assert verdicts(node, WitnessQuery(1, records, *took_part)) == (False,)
    node.restart()
    node.place("abc")
    component = node.parts.stale_disk_check
    component.begin()
    *_, (_, _, query) = node.run(component, 1, witnesses())
    assert query == WitnessQuery(query.id, query.records, 100, 200, False)


@pytest.mark.parametrize(
    ("marker", "has_met_a_peer", "predates_clock_gc"),
    [
        (b"", False, True),
        (b"waiting", False, True),
        (b"presumed", False, False),
        (b"enabled", False, False),
        (b"", True, False),
        (b"waiting", True, False),
    ],
)
def test_disk_predates_clock_gc_until_it_has_met_a_peer(marker, has_met_a_peer, predates_clock_gc):
    node = LoneNode()
    node.store(content(context=clock(x=1)))
    node.storage.set_metadata("clock_gc", marker)
    node.restart()
    if has_met_a_peer:
        node.parts.stale_disk_check.on_peer_reachable()
    node.restart()
    node.place("abc")
    component = node.parts.stale_disk_check
    component.on_peer_reachable()  # The peer that finds the disk to be stale does not hide its age.
    component.begin()
    *_, (_, _, query) = node.run(component, 1, witnesses())
    assert query.predates_clock_gc == predates_clock_gc


@pytest.mark.parametrize(("last_used_ms", "untrusted_ms"), [(99, 100), (100, 0)])
def test_inherited_watermark_is_judged_once(last_used_ms, untrusted_ms):
    storage = MemoryStorageEngine()
    GcMarkStore(storage).advance_reap_watermark(100)
    for at_ms in (last_used_ms, 0):
        GcMarkStore(storage).check_inherited_watermarks(at_ms, TimingConfig())
        assert GcMarkStore(storage).read().untrusted_through_ms == untrusted_ms


def test_slow_member_does_not_interrupt_a_query_to_a_witness():
    node = LoneNode()
    component = node.parts.stale_disk_check
    node.store(content(context=clock(x=1)))
    component.begin()
    answer = witnesses(silent="cdef")
    *_, (_, _, query) = node.run(component, 0.1, lambda p, q: not q.records and answer(p, q))
    node.ask(component, WitnessReply(0, 1, 100), "f")
    node.run(component, 0.1)
    node.ask(component, answer("b", query))
    assert not node.record()


def test_second_disk_check_asks_for_the_current_watermarks():
    node = LoneNode()
    node.store(content(context=clock(x=1)))
    for reaped_ms in (0, 100):
        assert node.record()
        check_disk(node, witnesses(reaped_ms=reaped_ms))
    assert not node.record()


def test_finished_disk_check_does_not_make_the_disk_look_old_after_a_restart():
    node = LoneNode()
    node.store(content(context=clock(x=1)))
    check_disk(node, witnesses(reaped_ms=0))
    node.marks.advance_reap_watermark(100)
    node.restart()
    node.place("abc")
    node.parts.stale_disk_check.begin()
    *_, (_, _, query) = node.run(node.parts.stale_disk_check, 1, witnesses())
    assert query.records and query.reap_consent_ms == 100


def test_corrupt_record_shields_no_other_record():
    node = LoneNode()
    keys = [key for key in (b"k%03d" % n for n in range(99)) if node.position(key)[0] == 3][:6]
    for key in keys:
        node.store(content(context=clock(x=1)), key)
    node.corrupt(keys[4])
    check_disk(node, witnesses())
    assert [key for _, key in sorted(node.storage.committed_positions())] == [keys[4]]


def test_status_shows_the_disk_check_only_while_it_runs():
    node, snapshot = LoneNode(), SimpleNamespace()
    node.store()
    for answer, is_running in [(witnesses(silent="bc"), True), (witnesses(), False)]:
        check_disk(node, answer)
        node.parts.stale_disk_check.fill_in(snapshot)
        assert bool(snapshot.screening) == is_running


@pytest.mark.parametrize("is_readable", [True, False])
def test_dropped_record_is_preserved_even_if_it_has_become_unreadable(is_readable):
    node = LoneNode()
    record = node.store(content(context=clock(x=1)))

    def answer(peer, query):
        if query.records and not is_readable:
            node.corrupt()
        return witnesses()(peer, query)

    check_disk(node, answer)
    [saved] = node.storage.lost_found
    assert not node.record()
    assert (saved.entry, saved.may_be_last_copy) == ((*node.position(), record), False)
