"""The conditions under which one node stores, redirects and gives up hints and stray records."""

import pytest
from msgspec.structs import replace

from kvctl_node.config import LimitsConfig, TimingConfig
from kvctl_node.ports import Hint
from kvctl_node.protocol.repair_messages import HandoffAck, HomeCopies, HomeHeld
from kvctl_node.replication.handoff import hinted_handoff, stray_cleanup
from tests.support.simulated_disks import fail_reads, recover_reads
from tests.unit.node.replication.lone_node import KEY_IN_RANGE, NOW_MS, LoneNode, clock, content

NEWER = content(b"newer", clock(x=(2, NOW_MS)))
KEYS = [b"k%d" % number for number in range(20)]


def hints(node, key=b"k"):
    """Return whether each of a record's hints is counted, after comparing them with the queues."""
    counted = {hint.target: hint.counted for hint in node.record(key).hints}
    assert node.storage.hints.by_key().get(key, set()) == counted.keys()
    node.parts.handoff.check_invariants()
    return counted


def acknowledge(peer, message):
    return HandoffAck(message.id)


def held_by(names):
    return lambda peer, message: HomeHeld(message.id, (peer in names,) * len(message.copies))


def clean_up(node, answer):
    node.parts.stray_cleanup.on_new_ring()
    return node.run(node.parts.stray_cleanup, 1, answer)


# ------------------------------------------------------------ hints


@pytest.mark.parametrize(
    ("missed", "targets"),
    [("cd", "@y"), ("bcd", "b @y"), ("ce", "c @z"), ("e", "e"), ("ab", "a b"), ("cdg", "@y g")],
)
def test_replicas_of_a_remote_data_center_share_a_hint_if_all_missed_the_write(missed, targets):
    rules = LoneNode("abcde", dcs="xxyyzz").parts.handoff.targets
    assert rules.for_missed_write(tuple(missed), 0) == tuple(targets.split())


@pytest.mark.parametrize(
    ("target", "stored"), [("b", "b"), ("f", "b c"), ("@x", "b"), ("@y", "@y")]
)
def test_hint_is_stored_for_current_replicas_other_than_this_node(target, stored):
    node = LoneNode(dcs="xxyyyy")
    node.store()
    node.hint(target)
    assert list(hints(node)) == stored.split()


@pytest.mark.parametrize(("target", "room"), [("b", 6), ("c", 3), ("@y", 3)])
def test_byte_limit_drops_only_new_uncounted_hints(target, room):
    node = LoneNode("abcd", dcs="xxyxyy", limits=LimitsConfig(hints_bytes_max=6 * len(content())))
    handoff = node.parts.handoff
    for key in [*KEYS[:8], KEYS[0]]:
        node.store(key=key)
        node.hint(target, key=key, counted=False)
    assert (handoff.count, handoff.dropped, handoff.has_room()) == (room, 8 - room, room < 6)
    node.store()
    node.hint(target, "d", counted=False)
    node.hint(target)
    assert hints(node) == {target: True} | ({"d": False} if room < 6 else {})


@pytest.mark.parametrize("first", [False, True])
@pytest.mark.parametrize("second", [False, True])
def test_hint_expires_from_its_first_write_unless_any_write_counted(first, second):
    node = LoneNode(timing=TimingConfig(hint_ttl_ms=10_000))
    node.store()
    node.hint("b", counted=first)
    node.run(node.parts.handoff, 9)
    assert hints(node) == {"b": first}
    node.hint("b", counted=second)
    node.run(node.parts.handoff, 6)
    expected = ({"b": True}, 0) if first or second else ({}, 1)
    assert (hints(node), node.parts.handoff.dropped) == expected


def test_acknowledgment_removes_only_the_hint_that_was_sent():
    node = LoneNode()
    for key in KEYS[:3]:
        node.store(key=key)
        node.hint("b", "c", key=key)

    def answer(peer, message):
        assert message.deadline_ms == node.now.wall_ms + 2000
        if peer != "b" or message.key == b"k0" or message.content == NEWER:
            return None
        if message.key == b"k1":
            node.store(NEWER, b"k1")
            node.hint("b", key=b"k1")
        return HandoffAck(message.id)

    node.run(node.parts.handoff, 3, answer)
    assert [sorted(hints(node, key)) for key in KEYS[:3]] == [["b", "c"], ["b", "c"], ["c"]]


def test_unreadable_record_does_not_block_the_hints_behind_it():
    node = LoneNode()
    for key in KEYS[:2]:
        node.store(key=key)
        node.hint("b", key=key)
    node.corrupt(b"k0")
    node.hint("c", key=b"k0")
    node.run(node.parts.handoff, 3, acknowledge)
    assert (node.storage.hints.by_key(), node.parts.handoff.dropped) == ({b"k0": {"b"}}, 1)


@pytest.mark.parametrize("counted", [False, True])
@pytest.mark.parametrize("is_reachable", [False, True])
def test_hints_for_a_former_replica_go_to_the_new_replicas(is_reachable, counted):
    node = LoneNode(limits=LimitsConfig(handoff_in_flight_max=1))
    node.reachable -= set() if is_reachable else {"c"}
    for key in KEYS[:3]:
        node.store(key=key)
        node.hint("c", key=key, counted=counted)
    node.run(node.parts.handoff, 2)
    node.place("abd")
    node.parts.handoff.on_new_ring()
    fail_reads(node.storage)
    node.run(node.parts.handoff, 2)
    recover_reads(node.storage)
    node.run(node.parts.handoff, 2)
    assert [hints(node, key) for key in KEYS[:3]] == [{"b": counted, "d": counted}] * 3


@pytest.mark.parametrize("down", ["c", "bc"])
def test_hint_for_a_data_center_splits_for_the_replicas_that_are_down(down):
    node = LoneNode(dcs="xyyyxx")
    node.reachable -= set(down)
    node.store()
    node.hint("@y")
    node.run(node.parts.handoff, 5, acknowledge)
    assert hints(node) == dict.fromkeys(down, True)


@pytest.mark.parametrize("lost_from", ["record", "queue"])
def test_half_lost_hint_is_restored_as_counted(lost_from):
    node = LoneNode("bcd")
    record = node.store()
    if lost_from == "record":
        node.hint("b", counted=False)
        node.storage.put(*node.position(), record)
        node.run(node.parts.handoff, 1)
    else:
        node.storage.put(*node.position(), replace(record, hints=(Hint("f", 9, 1, 1, False),)))
        node.storage.full = True
        clean_up(node, held_by("bcd"))
        assert not (node.parts.handoff.count or node.parts.stray_cleanup.is_clean)
        node.storage.full = False
        node.run(node.parts.stray_cleanup, 6)
    assert hints(node) == dict.fromkeys("b" if lost_from == "record" else "bcd", True)


def test_full_disk_delivers_an_expired_hint_and_removes_it_later():
    node = LoneNode(timing=TimingConfig(hint_ttl_ms=0))
    node.store()
    node.hint("b", counted=False)
    node.storage.full = True
    assert len(node.run(node.parts.handoff, 5, acknowledge)) == len(hints(node)) == 1
    node.storage.full = False
    node.run(node.parts.handoff, 2, acknowledge)
    assert hints(node) == {}


@pytest.mark.parametrize("is_reachable", [False, True])
@pytest.mark.parametrize("owners", ["abc", "bcd"])
def test_leaving_node_with_a_full_disk_drains_its_hints(owners, is_reachable):
    node = LoneNode(owners)
    handoff = node.parts.handoff
    node.reachable -= set() if is_reachable else {"b"}
    node.store()
    node.hint("b")
    node.run(handoff, 3)
    clean_up(node, held_by("bcd"))
    assert hints(node) == {"b": True}
    node.ring.is_decommissioning = node.storage.full = True
    node.run(handoff, 5, acknowledge)
    node.run(node.parts.stray_cleanup, 1, held_by("bcd"))
    assert (handoff.count, handoff.dropped) == (0, int(not is_reachable))
    assert bool(node.record()) == ("a" in owners)


def test_decommission_releases_the_hints_that_a_full_disk_has_already_delivered():
    node = LoneNode()
    node.store()
    node.hint("b")
    node.storage.full = True
    node.run(node.parts.handoff, 1, acknowledge)
    node.ring.is_decommissioning = True
    node.parts.handoff.on_new_ring()
    node.run(node.parts.handoff, 1, acknowledge)
    assert not node.parts.handoff.count


def test_hints_in_flight_are_bounded_in_bytes(monkeypatch):
    monkeypatch.setattr(hinted_handoff, "BATCH_BYTES", 2 * len(NEWER))
    node = LoneNode()
    for key in KEYS[:4]:
        node.store(NEWER, key)
        node.hint("b", key=key)
    assert [sent.key for _, _, sent in node.run(node.parts.handoff, 1)] == KEYS[:2]


def test_leaving_node_keeps_paused_hints_for_a_reachable_target():
    node = LoneNode()
    node.ring.is_decommissioning = True
    node.store()
    node.hint("b")
    node.parts.handoff.set_paused(True)
    assert not node.run(node.parts.handoff, 3) and hints(node) == {"b": True}


def test_acknowledgment_for_a_discarded_record_stores_no_new_hint():
    node = LoneNode(dcs="xyyyxx")
    node.reachable.remove("c")
    node.store()
    node.hint("@y")

    def discard_and_acknowledge(peer, message):
        node.storage.drop(*node.position())
        return HandoffAck(message.id)

    assert not node.run(node.parts.handoff, 1), "the rest of the data center may still reconnect"
    assert node.run(node.parts.handoff, 5, discard_and_acknowledge)
    assert not node.parts.handoff.count


# ------------------------------------------------------------ strays


@pytest.mark.parametrize(
    ("rows", "dcs", "enough", "too_few"),
    [
        ("bcd", "", "bc", "b"),
        ("bcd cde", "", "cd", "bc"),
        ("bcd cde", "", "bde", "de"),
        ("bcdef", "xxxxyy", "bc", "bef"),
        ("bcdf cdef", "xxxxxy", "cd", "bcf"),
    ],
)
def test_stray_is_dropped_once_a_quorum_of_each_replica_set_has_it(rows, dcs, enough, too_few):
    node = LoneNode(*rows.split(), dcs=dcs)
    cleanup = node.parts.stray_cleanup
    node.store()
    log = clean_up(node, held_by(too_few))
    assert {sent.deadline_ms - at.wall_ms for at, _, sent in log} == {2000}
    assert node.record() and not cleanup.is_clean
    node.run(cleanup, 6, held_by(enough))
    assert not node.record() and cleanup.is_clean


def test_stray_needs_every_replica_until_the_write_quorum_is_known():
    node = LoneNode("bcd")
    node.ring.read_w = 0
    node.store()
    clean_up(node, held_by("bc"))
    assert node.record()


@pytest.mark.parametrize(
    "change",
    [
        lambda node: node.store(NEWER),
        lambda node: node.hint("b"),
        lambda node: node.corrupt(),
        lambda node: node.place("abc"),
    ],
    ids=["new version", "new hint", "corruption", "new owner"],
)
def test_stray_that_changes_during_its_handoff_is_kept(change):
    node = LoneNode("bcd")
    cleanup = node.parts.stray_cleanup
    node.run(cleanup, 1)
    node.store()
    cleanup.enqueue(*node.position())
    assert not cleanup.is_clean

    def change_and_answer(peer, message):
        assert not cleanup.is_clean
        change(node)
        return held_by("bc")(peer, message)

    assert node.run(cleanup, 1, change_and_answer)
    assert node.record() and not cleanup.is_clean


@pytest.mark.parametrize("owned", [(), (0, 3, 4), (1, 7)])
def test_scan_finds_every_stray_and_remembers_a_failure(owned, monkeypatch):
    monkeypatch.setattr(stray_cleanup, "BATCH_KEYS", 2)
    node = LoneNode("bcd")
    node.ring.write_replicas = [tuple("abc" if index in owned else "bcd") for index in range(8)]
    for key in KEYS:
        node.store(key=key)
    kept = {key for key in KEYS if node.position(key)[0] in owned}
    refused = min(set(KEYS) - kept, key=node.position)
    clean_up(node, lambda _, sent: HomeHeld(sent.id, tuple(c[0] != refused for c in sent.copies)))
    assert set(filter(node.record, KEYS)) == {*kept, refused}
    assert not node.parts.stray_cleanup.is_clean


@pytest.mark.parametrize(
    ("owners", "is_full", "held"),
    [("abc", False, [1, 0, 0, 1]), ("abc", True, [1, 0, 0, 0]), ("bcd", False, [0, 0, 0, 0])],
)
def test_replica_reports_only_the_records_that_it_has_stored(owners, is_full, held):
    node = LoneNode(owners)
    digest, node.storage.full = node.store().digest, is_full
    offers = [(b"k", digest, b""), (b"k", b"?", b""), (b"j", digest, b""), (b"j", b"?", NEWER)]
    message = HomeCopies(1, tuple((*offer, b"") for offer in offers), NOW_MS)
    assert list(node.ask(node.parts.stray_cleanup, message).held) == held
    assert bool(node.record(b"j")) == held[-1]


@pytest.mark.parametrize("key", KEY_IN_RANGE[:3] + KEY_IN_RANGE[-1:])
def test_scan_and_rescan_find_a_stray_in_any_range(key):
    node = LoneNode("bcd")
    cleanup = node.parts.stray_cleanup
    node.store(key=key)
    cleanup.on_new_ring()
    for _ in range(20):
        node.run(cleanup, 0.002, held_by(""))
        assert not cleanup.is_clean
    node.run(cleanup, 6, held_by("bc"))
    assert not node.record(key)


def test_scan_continues_past_a_corrupt_range():
    node, (first, *_, last) = LoneNode("bcd"), KEY_IN_RANGE
    for key in (first, last):
        node.store(key=key)
    node.corrupt(first)
    node.parts.stray_cleanup.on_new_ring()
    node.run(node.parts.stray_cleanup, 1, held_by("bc"))
    assert not node.record(last)


def test_stray_that_is_queued_behind_a_running_scan_is_not_forgotten(monkeypatch):
    monkeypatch.setattr(stray_cleanup, "BATCH_KEYS", 1)
    node, (first, second, *others) = LoneNode("bcd"), KEY_IN_RANGE
    cleanup = node.parts.stray_cleanup
    for key in others:
        node.store(key=key)
    cleanup.on_new_ring()
    assert node.run(cleanup, 0.002, held_by("bc"))
    node.store(key=first)
    for key in (first, second):
        cleanup.enqueue(*node.position(key))
    node.run(cleanup, 1, held_by("bc"))
    assert not node.storage.committed_positions() and cleanup.is_clean


@pytest.mark.parametrize(
    ("limit", "size"), [("BATCH_KEYS", 2), ("BATCH_BYTES_MAX", 2 * len(NEWER))]
)
def test_strays_are_offered_as_digests_in_bounded_batches(limit, size, monkeypatch):
    monkeypatch.setattr(stray_cleanup, limit, size)
    node = LoneNode("bcd")
    for key in KEYS[:4]:
        node.store(NEWER, key)
        node.parts.stray_cleanup.enqueue(*node.position(key))
    offers = [sent.copies for _, peer, sent in clean_up(node, held_by("bcd")) if peer == "b"]
    assert [[copy[2] for copy in copies] for copies in offers] == [[b"", b""]] * 2


def test_leaving_node_is_drained_only_once_its_strays_are_handed_off():
    node = LoneNode("bcd")
    node.ring.is_decommissioning = True
    node.store()
    node.hint("b")
    for holders in ("b", "bc"):
        assert not node.parts.consensus.status().drained
        clean_up(node, held_by(holders))
    assert node.parts.consensus.status().drained and not node.parts.handoff.dropped
