"""A node's identity across restarts, disk wipes and restored backups.

* `storage_uuid` identifies one incarnation of the disk. After a wipe or a restore, the node keeps
  its name and the disk gets a new UUID. Topology votes are cast by UUID.
* `generation` increases by one at every start.
* `actor_epoch` is part of the actor ID under which the node counts its writes (`n1#3`). It must be
  raised before a dot could be reused: when storage is new, when the disk is older than the
  acknowledged writes (a restored backup), when the host or its disk failed and may have lost a
  commit, when a record is dropped, and when the actor's entry is pruned from a clock. A reused dot
  identifies two values, and one of them is then lost (see riak_kv issues 679 and 1094).
* `least_actor_epoch` matters when the disk has gone back in time. Its records then name local
  actors whose later dots are missing, so actors from earlier epochs must not mint again. The same
  holds if the disk's last generation is not its `PRUNING_SAFE_GENERATION`, because a record may
  then still name an actor whose entry was pruned.

**Disk ownership.** A disk records its cluster and node, and a node rejects a disk that belongs to
another. The exception is a cloned cluster, which adopts the disks of its source
(`former_clusters`). Those disks count as current, unless kvctl has found one to be older than the
others (`kvctl_node.storage.outdated_disks`). They were not copied at the same instant, however, so
each must catch up before it votes on linearizable keys.

**Detecting a stale disk.** A disk is stale in any of these cases:

1. It differs from the disk that was last used here (`disk_doubt`, reported by
   `kvctl_node.storage.disk.commit_marker`).
2. kvctl's registry or a peer remembers a higher generation.
3. The host rebooted without a clean stop, under `os` durability.

The first check detects every backup that was copied back, even from the current generation, and a
commit log that lost its tail. It runs before the node sends any message and relies on no other
process, so it does not matter that peers forget what they saw when they restart. Only the other
checks detect a restored file system snapshot. A node with a stale disk starts a new actor epoch and
rebuilds from its peers.

**A power failure** needs no rebuild under `fsync` durability. Under `os` durability it is the third
case, even if it also looks like one of the others. The disk keeps its UUID, because votes and
generations are always synced. A restore can leave the same traces, so the node starts a new actor
epoch whenever it blames the first case on a power failure.

**Dots that left before their sync.** Even under `fsync`, a replica can hold a dot from a commit
that its coordinator has lost (`kvctl_node.core.early_writes`). That commit was never acknowledged,
so it needs no rebuild. The node retires all its actors, however, unless it stopped cleanly or can
prove that it was only killed (`kvctl_node.runtime.send_marker`). Raising the epoch would not be
enough, because existing records keep their actor.

**Why a restart after kill -9 keeps the epoch.** A new epoch would prevent reused dots on a restored
disk that escaped all these checks. That disk would still lack acknowledged writes and still count
toward reads, however, so a stale disk must be *detected* in any case. Each kill would also add an
actor to the vector clock of every key written afterward. kill -9 loses no commits, so the counters
remain correct.
"""

from collections.abc import Iterable, Sequence

import msgspec

from kvctl_node.causality.causal_context import CausalContext, actor_name, split_actor
from kvctl_node.errors import DataDirectoryError
from kvctl_node.membership.disk_assessment import DiskEvidence, assess_disk
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.ports import StorageEngine
from kvctl_node.ports.storage import InspectableStore
from kvctl_node.topology.cluster_map import ClusterMap

ACTOR_EPOCH_GAP = 1 << 20
"""An upper bound on the actor epochs that a node can start without being observed."""
REBUILDING = "rebuilding"
"""Metadata key: the reason why the node must rebuild its data, or empty once it has."""
REBUILDING_PARTITIONS = "rebuilding_partitions"
"""Metadata key: the encoded list of partitions to rebuild, or empty for all."""
COMPLETE_PARTITIONS = "complete_partitions"
"""Metadata key: the encoded list of partitions that this disk has held completely."""
COMPLETE_PARTITIONS_GENERATION = "complete_partitions_generation"
"""Metadata key: the last generation in which that list was maintained."""
NEEDS_DISK_CHECK = "unscreened"
"""Metadata key: b"1" while the disk may hold keys whose tombstones other nodes have reaped."""
VOTES_SUSPENDED = "votes_suspended"
"""Metadata key: b"1" while the node may not vote on some linearizable keys."""
CLUSTER_MAP = "cluster_map"
"""Metadata key: the encoded newest topology known to this disk."""
TOPOLOGY_MAY_BE_STALE = "map_in_doubt"
"""Metadata key: b"1" while this disk or its predecessor may have known a newer topology."""
OWNER = "owner"
"""Metadata key: the owner of the disk, as `<cluster id> <node name>`."""
PRUNING_SAFE_GENERATION = "pruning_safe_generation"
"""Metadata key: the last generation in which `NodeIdentity.retain_actor` was applied."""
CLOCK_GC = "clock_gc"
"""Metadata key: b"enabled" or b"presumed" once the disk has been in use under clock GC."""
_SENDS_EARLY = b"fsync after send"
"""The stored durability of a process whose replica writes leave before their sync. A plain b"fsync"
would tell any release that opens the disk that its actors survive a power failure.
"""


class NodeIdentity(msgspec.Struct):
    """The identity of a running node. `nonce` and `pid` distinguish its process from any other."""

    name: str
    storage_uuid: str
    generation: int
    actor_epoch: int
    nonce: str
    pid: int
    least_actor_epoch: int = 0
    forgot_votes: bool = False
    """Whether the disk has been given a new UUID in this generation."""

    @property
    def actor(self) -> str:
        """The current actor ID, used for records that have no local actor of their own."""
        return actor_name(self.name, self.actor_epoch)

    def actor_for(self, my_actor: str) -> str:
        """Return a record's `my_actor` if it can still mint safely, or else the current actor."""
        current = self.actor
        if not my_actor or my_actor == current:
            return current
        return my_actor if split_actor(my_actor)[1] >= self.least_actor_epoch else current

    def retain_actor(self, storage: StorageEngine, my_actor: str, context: CausalContext) -> str:
        """Return a record's `my_actor`, or "" if its entry has been pruned from `context`.

        The actor's counter is then lost, so the record's next dot must come from a newer epoch.
        """
        if not my_actor or context.highest_counter(my_actor):
            return my_actor
        if my_actor == self.actor:
            self.raise_actor_epoch(storage)
        return ""

    def raise_actor_epoch(self, storage: StorageEngine, *, above: int = 0) -> None:
        """Start an actor epoch higher than any known one. It is durable with this turn's commit."""
        self.actor_epoch = max(self.actor_epoch, above) + 1
        storage.set_metadata("actor_epoch", str(self.actor_epoch).encode())

    def retire_actors(
        self, storage: StorageEngine, *, above: int, gap: int = ACTOR_EPOCH_GAP
    ) -> None:
        """Start a new actor epoch for all records, because their counters may be out of date.

        The epoch jumps by `gap`, because a stale disk may have lost epochs that no other node saw.
        """
        self.raise_actor_epoch(storage, above=max(above, self.actor_epoch) + gap)
        self.least_actor_epoch = self.actor_epoch
        storage.set_metadata("least_actor_epoch", str(self.least_actor_epoch).encode())

    def reset_storage_uuid(self, storage: StorageEngine, fresh_uuid: str) -> None:
        """Switch to a new UUID, because this is not the disk that voted under the current one."""
        self.storage_uuid, self.forgot_votes = fresh_uuid, True
        storage.set_metadata("storage_uuid", fresh_uuid.encode())
        # Commit this with the UUID, so that a restart cannot mistake the disk for a founder's.
        storage.set_metadata(TOPOLOGY_MAY_BE_STALE, b"1")

    def raise_generation(self, storage: StorageEngine, *, above: int) -> None:
        """Move to a generation higher than both the current one and `above`."""
        self.generation = max(self.generation, above) + 1
        for key in ("generation", PRUNING_SAFE_GENERATION, COMPLETE_PARTITIONS_GENERATION):
            storage.set_metadata(key, str(self.generation).encode())
        storage.sync()


def open_identity(
    storage: StorageEngine,
    *,
    cluster_id: str,
    name: str,
    durability: str,
    boot_id: str,
    fresh_uuid: str,
    known_generation: int,
    known_actor_epoch: int,
    disk_doubt: RebuildReason | None,
    nonce: str,
    pid: int,
    founding_uuid: str = "",
    members_changed: bool = False,
    former_clusters: Sequence[str] = (),
    fits_power_failure: bool = False,
    killed_nonce: str | None = None,
) -> NodeIdentity:
    """Load or create the node's identity, and commit it before the node sends any message.

    * `boot_id` changes whenever the host boots.
    * `known_generation` and `known_actor_epoch` are the last values in kvctl's registry, or 0.
    * `disk_doubt` is the reason why the disk may not be the one last used here, or None.
    * `fits_power_failure` says whether a power failure would explain `disk_doubt`.
    * `killed_nonce` identifies a process that was killed with all its commits on this disk.
    * `founding_uuid` is this member's UUID in the initial topology, if it has one. Any later disk
      gets `fresh_uuid`.
    * `members_changed` says whether the membership has ever changed. If it has, an empty disk
      cannot be a founding member's first disk.
    * `former_clusters` lists the clusters that this one was cloned from.

    Raise `DataDirectoryError` if the disk belongs to another node, and `StorageError` if the
    identity cannot be committed.
    """
    identity = _load_identity(storage, name, fresh_uuid, nonce, pid)
    is_other_boot = has_rebooted(storage, boot_id)
    was_only_killed = not is_other_boot and _is_last_process(storage, killed_nonce)
    disk = DiskEvidence(
        is_new=storage.metadata("storage_uuid") is None,
        is_inherited=_is_inherited(storage, cluster_id, name, former_clusters),
        has_started_before=bool(known_generation),
        members_changed=members_changed,
        is_behind_generation=known_generation > identity.generation,
        is_behind_actor_epoch=known_actor_epoch > identity.actor_epoch,
        doubt=disk_doubt,
        fits_power_failure=is_other_boot and fits_power_failure,
        has_lost_commits=is_other_boot and may_have_unsynced_commits(storage),
        may_have_lost_sent_commit=not (was_only_killed or _has_stopped_cleanly(storage)),
    )
    reason, must_retire = assess_disk(disk)
    if _is_behind_generation(storage, COMPLETE_PARTITIONS_GENERATION):
        store_partitions(storage, COMPLETE_PARTITIONS, _infer_complete_partitions(storage, name))
    if reason:
        _require_rebuild(storage, reason)
    if disk.is_new:
        mark_clock_gc(storage)
    if disk.is_inherited:
        storage.set_metadata(VOTES_SUSPENDED, b"1")
    _choose_uuid(storage, identity, reason, fresh_uuid, founding_uuid)
    _choose_actor_epoch(
        storage, identity, known_actor_epoch, must_retire=must_retire, is_new=disk.is_new
    )
    identity.raise_generation(storage, above=known_generation)
    storage.set_metadata(OWNER, f"{cluster_id} {name}".encode())
    _record_start(storage, boot_id, nonce, durability)
    storage.commit()
    return identity


def _record_start(storage: StorageEngine, boot_id: str, nonce: str, durability: str) -> None:
    """Store what the next start needs to tell how this process ended."""
    storage.set_metadata("boot_id", boot_id.encode())
    storage.set_metadata("nonce", nonce.encode())
    storage.set_metadata("durability", _SENDS_EARLY if durability == "fsync" else b"os")
    storage.set_metadata("clean_stop", b"0")


def _choose_actor_epoch(
    storage: StorageEngine,
    identity: NodeIdentity,
    known_epoch: int,
    *,
    must_retire: bool,
    is_new: bool,
) -> None:
    """Start a new actor epoch, unless the node can safely keep writing under its current one."""
    if must_retire:
        identity.retire_actors(storage, above=known_epoch)
    elif is_new:
        identity.raise_actor_epoch(storage, above=known_epoch)
    elif _is_behind_generation(storage, PRUNING_SAFE_GENERATION):
        identity.retire_actors(storage, above=known_epoch, gap=0)


def has_rebooted(storage: InspectableStore, boot_id: str) -> bool:
    """Return whether the disk's last process ran in another boot of the host."""
    return storage.metadata("boot_id") != boot_id.encode()


def may_have_unsynced_commits(storage: InspectableStore) -> bool:
    """Return whether the last process may have acknowledged commits that were never synced."""
    has_synced = storage.metadata("durability") in (b"fsync", _SENDS_EARLY)
    return not has_synced and not _has_stopped_cleanly(storage)


def _has_stopped_cleanly(storage: InspectableStore) -> bool:
    return storage.metadata("clean_stop") == b"1"


def _is_last_process(storage: InspectableStore, nonce: str | None) -> bool:
    return nonce is not None and storage.metadata("nonce") == nonce.encode()


def _require_rebuild(storage: StorageEngine, reason: RebuildReason) -> None:
    """Record a full rebuild. `LOST_COMMITS` must not hide a greater loss that is still open."""
    unfinished = RebuildReason.decode(storage.metadata(REBUILDING))
    if reason is RebuildReason.LOST_COMMITS and unfinished not in (None, reason):
        reason = RebuildReason.INTERRUPTED_REBUILD
    storage.set_metadata(REBUILDING, reason.encode())
    store_partitions(storage, REBUILDING_PARTITIONS, None)
    if not reason.is_suspicion:
        store_partitions(storage, COMPLETE_PARTITIONS, ())


def _is_behind_generation(storage: StorageEngine, key: str) -> bool:
    """Return whether the disk's last generation did not update `key`."""
    return storage.metadata(key) != storage.metadata("generation")


def _infer_complete_partitions(storage: StorageEngine, name: str) -> frozenset[int]:
    """Return the partitions that were complete on a disk that has no current list of them.

    On such a disk, the reason of an unfinished rebuild may have overwritten an earlier one, so any
    but `LOST_COMMITS` may hide a loss.
    """
    document = storage.metadata(CLUSTER_MAP)
    owned = frozenset(
        ClusterMap.from_document(document).ring.partitions_of(name) if document else ()
    )
    if RebuildReason.decode(storage.metadata(REBUILDING)) in (None, RebuildReason.LOST_COMMITS):
        return owned
    return owned - (load_partitions(storage, REBUILDING_PARTITIONS) or owned)


def load_partitions(storage: InspectableStore, key: str) -> frozenset[int] | None:
    """Return the partitions that are stored under a metadata key, or None if it has no value."""
    stored = storage.metadata(key)
    return msgspec.msgpack.decode(stored, type=frozenset[int]) if stored else None


def store_partitions(storage: StorageEngine, key: str, partitions: Iterable[int] | None) -> None:
    """Store partitions under a metadata key, durably with this turn."""
    stored = b"" if partitions is None else msgspec.msgpack.encode(sorted(partitions))
    storage.set_metadata(key, stored)


def _load_identity(
    storage: StorageEngine, name: str, fresh_uuid: str, nonce: str, pid: int
) -> NodeIdentity:
    """Read the identity from storage. A new disk gets `fresh_uuid` and zero counters."""
    uuid = storage.metadata("storage_uuid")
    return NodeIdentity(
        name=name,
        storage_uuid=fresh_uuid if uuid is None else uuid.decode(),
        generation=int(storage.metadata("generation") or b"0"),
        actor_epoch=int(storage.metadata("actor_epoch") or b"0"),
        nonce=nonce,
        pid=pid,
        least_actor_epoch=int(storage.metadata("least_actor_epoch") or b"0"),
    )


def _choose_uuid(
    storage: StorageEngine,
    identity: NodeIdentity,
    reason: RebuildReason | None,
    fresh_uuid: str,
    founding_uuid: str,
) -> None:
    """Choose and store the UUID that the disk votes under."""
    # A host crash loses only unsynced commits, and votes are always synced.
    if reason not in (None, RebuildReason.LOST_COMMITS):
        identity.reset_storage_uuid(storage, fresh_uuid)
        storage.set_metadata(NEEDS_DISK_CHECK, b"1")
        return
    knows_no_map = (
        storage.metadata(CLUSTER_MAP) is None and storage.metadata(TOPOLOGY_MAY_BE_STALE) != b"1"
    )
    if founding_uuid and knows_no_map:
        identity.storage_uuid = founding_uuid
    storage.set_metadata("storage_uuid", identity.storage_uuid.encode())


def _is_inherited(
    storage: StorageEngine, cluster_id: str, name: str, former_clusters: Sequence[str]
) -> bool:
    """Return whether the disk comes from a cluster that this one was cloned from.

    Raise `DataDirectoryError` if the disk belongs to another node or to an unrelated cluster.
    """
    owner = storage.metadata(OWNER)
    if owner is None or owner == f"{cluster_id} {name}".encode():
        return False
    owner_cluster, _, owner_name = owner.decode("utf-8", "replace").partition(" ")
    if owner_name == name and owner_cluster in former_clusters:
        return True
    description = (
        owner_name if owner_cluster == cluster_id else f"{owner_name} from another cluster"
    )
    raise DataDirectoryError(
        f"the data directory of {name} contains the data of {description}",
        hint="move each node's directory back to its original location; if the directory of "
        f"{name} is lost, move this one out of the cluster, so that {name} starts empty and "
        "rebuilds from any other replicas",
    )


def predates_clock_gc(storage: StorageEngine) -> bool:
    """Return whether the disk was last in use while a member could prune clocks by age alone."""
    return storage.metadata(CLOCK_GC) not in (b"enabled", b"presumed")


def mark_clock_gc(storage: StorageEngine) -> None:
    """Record that the disk is in use in a cluster that prunes clocks only by clock GC."""
    if predates_clock_gc(storage):
        storage.set_metadata(CLOCK_GC, b"enabled")


def mark_clean_stop(storage: StorageEngine) -> None:
    """Record in the final commit that the disk holds every acknowledged write."""
    storage.set_metadata("clean_stop", b"1")
    storage.sync()
