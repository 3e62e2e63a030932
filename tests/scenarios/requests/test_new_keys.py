"""Tests that storing new keys in bulk gives the same result as storing them individually."""

from collections.abc import Sequence

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kvctl.extensions.simulated_cluster import hosts
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import Sibling, StoredObject, encode_object
from kvctl_node.config import LimitsConfig
from kvctl_node.coordinator import batch, put_batch
from kvctl_node.errors import FailureKind
from kvctl_node.ports import Record
from kvctl_node.protocol.client_messages import (
    ClientReply,
    Failed,
    FailureCause,
    PutDone,
    PutKind,
    PutsDone,
    ReplyMessage,
)
from kvctl_node.protocol.codec import decode_expanded_replies, decode_replies
from kvctl_node.protocol.peer_messages import (
    ObjectPut,
    PeerFrame,
    ReplicaGet,
    ReplicaPut,
    ReplicaPuts,
)
from kvctl_node.replication.replica import bulk_insert
from kvctl_node.replication.replica import peer_request_handlers as replica_service
from kvctl_node.replication.replica.gc_marks import GcMarkStore
from kvctl_node.ring.partitioner import PlacedKeys
from tests.scenarios.frames import KEYS, Tap, puts, send_batch, write_to_one_replica
from tests.scenarios.repair.helpers import position_of, replicas_agree, restart, version
from tests.scenarios.responses import context_token, values
from tests.support.simulated_disks import primary_records

NAMES = ["n1", "n2", "n3"]


@pytest.fixture
def stored_together(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return a list that collects the number of keys in each `put_new` call."""
    counts: list[int] = []
    put_new = MemoryStorageEngine.put_new

    def counted(self: MemoryStorageEngine, placed: PlacedKeys, records: Sequence[Record]) -> None:
        counts.append(len(placed.keys))
        put_new(self, placed, records)

    monkeypatch.setattr(MemoryStorageEngine, "put_new", counted)
    return counts


def cluster_state(cluster: SimulatedCluster) -> list[object]:
    """Return every node's records, Merkle hashes, totals and conflicted keys."""
    state: list[object] = []
    for name in NAMES:
        parts, storage = cluster.node(name).parts, cluster.hosts[name].storage
        merkle = parts.replica.merkle
        state += [storage.committed(*position) for position in storage.committed_positions()]
        state += [merkle.partition_hash(partition) for partition in range(merkle.partitions)]
        state += [merkle.key_count(), merkle.content_bytes(tuple(range(merkle.partitions)))]
        state += [sorted(parts.replica.conflicted)]
    return state


@pytest.mark.parametrize("kind", [PutKind.BLIND, PutKind.OVERWRITE])
def test_new_keys_are_stored_in_bulk(
    cluster: SimulatedCluster, stored_together: list[int], kind: PutKind
) -> None:
    done = send_batch(cluster, *puts(cluster, *KEYS, kind=kind))
    assert all(isinstance(reply, PutDone) and reply.siblings == 1 for reply in done)
    cluster.run_for(0.1)
    assert stored_together == [len(KEYS)] * 3
    assert replicas_agree(cluster, *KEYS)


def copy_idempotency_log_from_n1(cluster: SimulatedCluster, name: str, key: str) -> None:
    """Replace the node's idempotency log for the key with n1's, keeping the node's versions."""
    position, storage = position_of(cluster, key), cluster.hosts[name].storage
    known = cluster.hosts["n1"].storage.get(*position)
    storage.put(*position, msgspec.structs.replace(storage.get(*position), recent=known.recent))
    storage.commit()


def test_batched_overwrites_supersede_versions_on_single_replicas(
    cluster: SimulatedCluster,
) -> None:
    send_batch(cluster, *puts(cluster, *KEYS, kind=PutKind.BLIND))
    cluster.run_for(0.1)
    write_to_one_replica(cluster, "n2", KEYS[0], b"another")
    write_to_one_replica(cluster, "n3", KEYS[1], b"another")
    copy_idempotency_log_from_n1(cluster, "n3", KEYS[1])
    done = send_batch(cluster, *puts(cluster, *KEYS, value="w"))
    assert all(isinstance(reply, PutDone) and reply.siblings == 1 for reply in done)
    cluster.run_for(0.1)
    assert cluster.run_until(lambda: replicas_agree(cluster, *KEYS))


def test_only_new_keys_are_stored_in_bulk(
    cluster: SimulatedCluster, stored_together: list[int]
) -> None:
    send_batch(cluster, *puts(cluster, *KEYS[:3], kind=PutKind.BLIND))
    cluster.run_for(0.1)
    stored_together.clear()
    done = send_batch(cluster, *puts(cluster, *KEYS, value="w", kind=PutKind.BLIND))
    assert [reply.siblings for reply in done if isinstance(reply, PutDone)] == [2] * 3 + [1] * 5
    cluster.run_for(0.1)
    assert stored_together == [len(KEYS) - 3] * 3


def test_puts_with_identical_results_share_one_reply(
    cluster: SimulatedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[ReplyMessage] = []

    def decode(data: bytes) -> list[ClientReply]:
        sent.extend(decode_replies(data))
        return decode_expanded_replies(data)

    monkeypatch.setattr(hosts, "decode_expanded_replies", decode)
    send_batch(cluster, *puts(cluster, *KEYS[:3], kind=PutKind.BLIND))
    new = puts(cluster, *KEYS[3:], kind=PutKind.BLIND)
    old = puts(cluster, *KEYS[:3], value="w", kind=PutKind.BLIND)
    sent.clear()
    done = send_batch(cluster, *old, *new)
    assert [type(message) for message in sent] == [PutDone] * 3 + [PutsDone]
    assert [reply.ids for reply in sent if isinstance(reply, PutsDone)] == [
        [reply.id for reply in new]
    ]
    # A shared reply equals an individual one: its context covers only its own put.
    for request, reply in zip([*old, *new], done, strict=True):
        assert isinstance(reply, PutDone)
        key = request.key.decode()
        context = context_token(cluster, key, reply)
        last = cluster.put("n1", key, "x", kind=PutKind.CONTEXT, context=context)
        assert isinstance(last, PutDone) and last.siblings == reply.siblings


def test_key_repeated_in_frame_gets_both_versions(cluster: SimulatedCluster) -> None:
    done = send_batch(cluster, *puts(cluster, "a", "b", "a", kind=PutKind.BLIND))
    assert [reply.siblings for reply in done if isinstance(reply, PutDone)] == [1, 1, 2]
    cluster.run_for(0.1)
    assert replicas_agree(cluster, "a")


@pytest.mark.parametrize(
    ("bound", "most", "count", "value", "batches"),
    [("BATCH_MAX", 5, 12, "v", 3), ("BATCH_BYTES_MAX", 10_000, 5, "x" * 3000, 2)],
    ids=["too many", "too large"],
)
def test_oversized_batch_is_split(
    monkeypatch: pytest.MonkeyPatch, bound: str, most: int, count: int, value: str, batches: int
) -> None:
    monkeypatch.setattr(batch, bound, most)
    cluster = SimulatedCluster(3)
    tap, keys = Tap(cluster), [f"k{number}" for number in range(count)]
    done = send_batch(cluster, *puts(cluster, *keys, value=value, kind=PutKind.BLIND))
    assert all(isinstance(reply, PutDone) for reply in done)
    assert (tap.kinds[ReplicaPuts], tap.kinds[ReplicaPut]) == (batches * 2, 0)
    cluster.run_for(0.1)
    assert all(None not in primary_records(cluster, key).values() for key in keys)


def test_batch_with_new_keys_obeys_byte_limit(
    cluster: SimulatedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    send_batch(cluster, *puts(cluster, KEYS[0], kind=PutKind.BLIND))
    cluster.run_for(0.1)
    monkeypatch.setattr(batch, "BATCH_BYTES_MAX", 10_000)
    tap = Tap(cluster)
    send_batch(cluster, *puts(cluster, *KEYS[:4], value="x" * 2900, kind=PutKind.BLIND))
    assert (tap.kinds[ReplicaPuts], tap.kinds[ReplicaPut]) == (2 * 2, 0)


def test_full_disk_rejects_all_new_keys(cluster: SimulatedCluster) -> None:
    cluster.hosts["n1"].storage.full = True
    rejections = send_batch(cluster, *puts(cluster, *KEYS, kind=PutKind.BLIND))
    assert all(
        isinstance(reply, Failed) and reply.kind == FailureKind.OVERLOADED for reply in rejections
    )
    cluster.run_for(0.1)
    assert all(set(primary_records(cluster, key).values()) == {None} for key in KEYS)


def test_new_key_clears_leftover_conflict_flag(cluster: SimulatedCluster) -> None:
    parts = cluster.node("n1").parts
    parts.replica.storage.note_conflict(KEYS[0].encode(), conflicted=True)
    send_batch(cluster, *puts(cluster, *KEYS, kind=PutKind.BLIND))
    assert not parts.replica.conflicted


def test_rebuilding_node_reads_before_overwriting_missing_key(
    cluster: SimulatedCluster,
) -> None:
    cluster.node("n1").parts.authority.update_rebuilding(range(cluster.config.partitions))
    tap = Tap(cluster)
    send_batch(cluster, *puts(cluster, *KEYS))
    assert (tap.kinds[ReplicaGet], tap.kinds[ReplicaPuts]) == (2 * len(KEYS), 0)


def test_siblings_in_key_new_to_replica_are_counted_as_conflict(
    cluster: SimulatedCluster,
) -> None:
    write_to_one_replica(cluster, "n1", KEYS[0], b"earlier")
    send_batch(cluster, *puts(cluster, *KEYS, kind=PutKind.BLIND))
    cluster.run_for(0.1)
    for name in NAMES:
        assert cluster.node(name).parts.replica.conflicted == {KEYS[0].encode()}
    restart(cluster, "n2")
    for name in NAMES:
        groups = cluster.node(name).parts.replica.conflicts
        assert groups.counts_by_replica_set(cluster.ring) == {"n1 n2 n3": 1}, "after a restart, too"
    send_batch(cluster, *puts(cluster, KEYS[0], kind=PutKind.OVERWRITE))
    cluster.run_for(0.1)
    assert groups.counts_by_replica_set(cluster.ring) == {}


def test_overwrite_of_key_new_to_coordinator_supersedes_other_replica(
    cluster: SimulatedCluster,
) -> None:
    write_to_one_replica(cluster, "n2", KEYS[0], b"earlier")
    cluster.tap = lambda _sender, receiver, _message: (
        receiver != "n3"
    )  # Force the quorum to include n2.
    done = send_batch(cluster, *puts(cluster, *KEYS, kind=PutKind.OVERWRITE))
    assert all(isinstance(reply, PutDone) and reply.siblings == 1 for reply in done)
    cluster.run_for(0.1)
    assert primary_records(cluster, KEYS[0])["n1"] == primary_records(cluster, KEYS[0])["n2"]
    assert values(cluster.get("n2", KEYS[0])) == [f"v of {KEYS[0]}"]


def test_rejected_put_does_not_affect_rest_of_batch() -> None:
    cluster = SimulatedCluster(3, limits=LimitsConfig(siblings_max=2))
    for value in ("v", "w"):
        send_batch(cluster, *puts(cluster, KEYS[0], value=value, kind=PutKind.BLIND))
    done = send_batch(cluster, *puts(cluster, *KEYS, value="x", kind=PutKind.BLIND))
    assert [type(reply) for reply in done] == [Failed] + [PutDone] * 7
    assert done[0].cause == FailureCause.TOO_MANY_SIBLINGS


def test_message_with_invalid_idempotency_log_is_dropped(cluster: SimulatedCluster) -> None:
    node = cluster.node("n1")
    content = version(b"v", "n2#1")
    good, bad = ObjectPut(b"good", content, b""), ObjectPut(b"bad", content, b"\xc1")
    for key_exists in (False, True):
        message = ReplicaPuts(7, [good, bad], cluster.now.wall_ms + 1000)
        node.outbox.clear()
        node.on_peer_frame(PeerFrame("n2", node.ring_epoch, [message]), cluster.now)
        assert node.outbox.to_peers.get("n2", []) == []
        partition = node.parts.ring.map.partition_of(b"bad")
        found = node.parts.replica.storage.get(partition, b"bad")
        assert found is None if not key_exists else found is not None and found.recent == b""
        node.parts.replica.apply(partition, b"bad", content, b"")


def test_bulk_insert_records_possibly_pruned_clock() -> None:
    """A bulk insert must record that a clock may be pruned, for use by the stale-disk check."""
    cluster = SimulatedCluster(3, limits=LimitsConfig(clock_entries=10))
    replica = cluster.node("n1").parts.replica
    context = CausalContext(tuple((f"n{number}#1", 1, 7 + number) for number in range(10)))
    content = encode_object(StoredObject(context, (Sibling("n9#1", 1, b"v"),)))
    bulk_insert.apply_new(replica, cluster.ring.placed([b"k"]), [content], [b""])
    assert GcMarkStore(replica.storage).read().pruned_through_ms == 7


PUTS = st.lists(
    st.tuples(
        st.sampled_from(KEYS),
        st.sampled_from([PutKind.BLIND, PutKind.BLIND, PutKind.OVERWRITE]),
        st.sampled_from(["v", "w", "x" * 300, None]),
    ),
    min_size=1,
    max_size=8,
)


@pytest.mark.ci
@pytest.mark.slow
@settings(max_examples=60, deadline=None, suppress_health_check=list(HealthCheck))
@given(frames=st.lists(PUTS, min_size=1, max_size=5))
def test_bulk_insert_matches_individual_puts(
    frames: list[list[tuple[str, PutKind, str | None]]],
) -> None:
    def run() -> tuple[list[list[ClientReply]], list[object]]:
        cluster = SimulatedCluster(3)
        replies = []
        for frame in frames:
            requests = [cluster.put_request(key, value, kind=kind) for key, kind, value in frame]
            replies.append(send_batch(cluster, *requests))
        cluster.run_for(0.5)
        return replies, cluster_state(cluster)

    bulk = run()
    with pytest.MonkeyPatch.context() as patch:
        for module in (put_batch, replica_service):
            assert module.find_maybe_existing is bulk_insert.find_maybe_existing  # type: ignore[attr-defined]
            patch.setattr(
                module, "find_maybe_existing", lambda replica, placed: range(len(placed.keys))
            )
        individual = run()
    assert bulk == individual
