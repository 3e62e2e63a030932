"""The stored form of the GC marks, and the detection of writes that are dated before them."""

import pytest

from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.causality.dvvset import decode_object, encode_object
from kvctl_node.causality.register import Proposal
from kvctl_node.config import TimingConfig
from kvctl_node.protocol.client_messages import ClientPut, ClientUpdate, PutKind
from kvctl_node.protocol.register_messages import KeyAccept
from kvctl_node.replication.replica.backdating import BackdatingCheck
from kvctl_node.replication.replica.bulk_insert import apply_new, merge_records, mint_new
from kvctl_node.replication.replica.gc_marks import GcMarks, GcMarkStore
from kvctl_node.ring.partitioner import PlacedKeys, hash_of, partition_of
from tests.unit.node.replication.lone_node import NOW_MS, LoneNode, clock, content


def test_marks_are_read_from_the_keys_that_earlier_releases_wrote():
    storage = MemoryStorageEngine()
    keys = ["reaped_through", "reap_consented_through", "clock_gc_watermark", "obsolete_through"]
    for value, key in enumerate([*keys, "pruned_length", "shortened_through", "untrusted_through"]):
        storage.set_metadata(key, b"%d" % (value + 1))
    assert GcMarkStore(storage).read() == GcMarks(
        reap_watermark_ms=1,
        reap_consent_ms=2,
        prune_watermark_ms=3,
        prune_consent_ms=4,
        pruned_length=5,
        prune_estimate_ms=6,
        untrusted_through_ms=7,
    )


@pytest.mark.parametrize(("age_ms", "is_backdated"), [(0, True), (5000, True), (60_000, False)])
def test_write_behind_a_watermark_is_noticed_for_as_long_as_it_can_be_in_flight(
    age_ms, is_backdated
):
    marks = GcMarkStore(MemoryStorageEngine())
    marks.advance_reap_watermark(NOW_MS + 1)
    check = BackdatingCheck(marks, TimingConfig())
    check.on_tick(NOW_MS)
    check.on_store([decode_object(content(context=clock(x=NOW_MS - age_ms)))])
    assert bool(marks.read().untrusted_through_ms) == is_backdated


PUT = ClientPut(1, b"k", b"v", PutKind.BLIND, NOW_MS, 1, 1, NOW_MS)
INCREMENT = ClientUpdate(1, b"k", b"", PutKind.UPDATE, NOW_MS, 1, 1, NOW_MS, by=1)
ACCEPT = KeyAccept(1, b"k", encode_object(Proposal(1, 1, b"v", (1, 1), NOW_MS).to_object()), NOW_MS)
RANGE = partition_of(b"k", 8)
PLACED = PlacedKeys([b"k"], [hash_of(b"k")], [RANGE])
STORES = {
    "merge": lambda node, replica: replica.apply(RANGE, b"k", content(), b""),
    "put": lambda node, replica: replica.mint(RANGE, PUT, None, NOW_MS),
    "overwrite": lambda node, replica: replica.overwrite(RANGE, PUT, NOW_MS),
    "update": lambda node, replica: replica.update(RANGE, INCREMENT, NOW_MS),
    "restore": lambda node, replica: replica.restore(RANGE, b"k", decode_object(content()), NOW_MS),
    "vote": lambda node, replica: node.ask(node.parts.acceptor, ACCEPT),
    "bulk put": lambda node, replica: mint_new(replica, PLACED, [PUT], NOW_MS),
    "bulk merge": lambda node, replica: apply_new(replica, PLACED, [content()], [b""]),
    "repair": lambda node, replica: merge_records(replica, node.ring.map, [(b"k", content(), b"")]),
}


@pytest.mark.parametrize("store", STORES.values(), ids=STORES)
def test_every_way_to_store_a_record_notices_a_write_behind_a_watermark(store):
    node = LoneNode()
    node.marks.advance_reap_watermark(NOW_MS + 1)
    node.parts.replica.on_tick(NOW_MS)
    store(node, node.parts.replica)
    assert node.record()
    assert node.marks.read().untrusted_through_ms == NOW_MS + 1
