"""Who a node is, across restarts, wipes and restored backups.

* `storage_uuid` names the incarnation of the disk: a node whose disk was wiped, or put back to an
  older state, keeps its name, and its disk gets another uuid. Votes on the cluster map go by it.
* `generation` rises by one at every start.
* `actor_epoch` is part of the actor under which the node counts its writes (`n1#3`). It must be
  raised before dots could repeat: when storage is new; when the disk is older than what was
  acknowledged (a restored backup); when the machine went down without a clean stop, so that the
  last commits may be gone; and whenever a copy is dropped. A repeated dot names two values, and one
  of them vanishes (riak_kv issues 679 and 1094 tell of it).
* `least_actor_epoch` matters when the disk itself went back in time: its copies then name actors
  of their own whose later dots they do not know. Actors of earlier epochs mint nothing any more.

**Whose disk it is.** The disk names its cluster and its node, and another's is refused. Only a
cluster that was copied as a whole, and became one of its own, takes over the disks of the one it
was copied from (`former_clusters`): they are no older than each other, so nothing has to be
rebuilt.

**How an old disk is known for one.** It differs from what stopped here (`disk_doubt`, told by
`kvctl_node.storage.disk.commit_marker`), or kvctl's registry remembers a higher generation, or a
peer does, or the machine booted without a clean stop, under `os` durability. The first finds every
backup that was copied back, even one of the present generation, and a commit log that lost its
tail; only the others find a snapshot of the file system that was put back. The disk mark does so
before the node says a word, and needs nobody's memory. So it does not matter that peers forget,
when they restart, what they saw of others. Such a node takes a new actor epoch and rebuilds itself
from its peers.

**Why a start after kill -9 begins no new epoch.** A new epoch would prevent repeated dots on a disk
that was restored without any of these checks noticing. But the copies on that disk would still lack
acknowledged writes, and still count in reads. So an old disk has to be *detected* anyway. And each
kill would add one more actor to the clocks of all keys written later. Long clocks are truncated,
which may make false siblings. kill -9 loses no commit, so the counters are still correct.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from kvctl_node.causality.causal_context import actor_name, split_actor
from kvctl_node.errors import DataDirectoryError
from kvctl_node.ports import StorageEngine

EPOCHS_UNSEEN = 1 << 20
"""More epochs than a node begins between two looks at it by anybody else."""
REBUILDING = "rebuilding"
"""Metadata: why the node has to rebuild what its disk should hold, empty once it has."""
REBUILDING_PARTITIONS = "rebuilding_partitions"
"""Metadata: the encoded list of the partitions concerned, empty for all."""
UNSCREENED = "unscreened"
"""Metadata: b"1" while the disk may hold what all others have deleted and forgotten since."""
CLUSTER_MAP = "cluster_map"
"""Metadata: the document of the newest map that this disk knows."""
MAP_IN_DOUBT = "map_in_doubt"
"""Metadata: b"1" while there may be a later map that this disk, or the one before, once knew."""
OWNER = "owner"
"""Metadata: `<cluster id> <node name>`, whose disk this is."""
IS_COPY = "its disk is an old copy"
LOST_COMMITS = "its machine went down, and its last commits may be missing"


class NodeIdentity(msgspec.Struct):
    """The identity of a running node. `nonce` and `pid` tell this process from any other."""

    name: str
    storage_uuid: str
    generation: int
    actor_epoch: int
    nonce: str
    pid: int
    least_actor_epoch: int = 0
    forgot_votes: bool = False
    """The disk took a new uuid in this life."""

    @property
    def actor(self) -> str:
        """The actor for copies that do not carry one of their own."""
        return actor_name(self.name, self.actor_epoch)

    def actor_of(self, my_actor: str) -> str:
        """The actor under which a copy mints: its own `my_actor`, where that can be trusted."""
        current = self.actor
        if not my_actor or my_actor == current:
            return current
        return my_actor if split_actor(my_actor)[1] >= self.least_actor_epoch else current

    def raise_actor_epoch(self, storage: StorageEngine, *, above: int = 0) -> None:
        """Begin a new epoch, durable with this turn's commit, higher than any known one."""
        self.actor_epoch = max(self.actor_epoch, above) + 1
        storage.set_metadata("actor_epoch", str(self.actor_epoch).encode())

    def disown_actors(self, storage: StorageEngine, *, above: int) -> None:
        """Begin a new epoch for all copies: the disk is older than what was acknowledged.

        Others may not have seen the latest epochs of its future either, so it leaves a wide gap.
        """
        self.raise_actor_epoch(storage, above=max(above, self.actor_epoch) + EPOCHS_UNSEEN)
        self.least_actor_epoch = self.actor_epoch
        storage.set_metadata("least_actor_epoch", str(self.least_actor_epoch).encode())

    def forget_votes(self, storage: StorageEngine, fresh_uuid: str) -> None:
        """Go on under another uuid: the disk is not the one that voted under this one."""
        self.storage_uuid, self.forgot_votes = fresh_uuid, True
        storage.set_metadata("storage_uuid", fresh_uuid.encode())
        # With the uuid: the next life must not take this disk for the founder's.
        storage.set_metadata(MAP_IN_DOUBT, b"1")

    def raise_generation(self, storage: StorageEngine, *, above: int) -> None:
        """Adopt a generation above one that somebody remembers of this name."""
        self.generation = max(self.generation, above) + 1
        storage.set_metadata("generation", str(self.generation).encode())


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
    disk_doubt: str,
    nonce: str,
    pid: int,
    founding_uuid: str = "",
    members_changed: bool = False,
    former_clusters: Sequence[str] = (),
) -> NodeIdentity:
    """Read the identity from storage, or begin one, and commit it before the node speaks.

    `boot_id` changes when the machine boots; `known_*` is what kvctl's registry last saw (0 if it
    never did); `disk_doubt`: why the disk may not be the one that stopped here, "" if it is;
    `founding_uuid`: the uuid of the disk with which this member began, where the cluster map names
    one; any later disk takes `fresh_uuid`. `members_changed`: whether they ever did; if so, a new
    disk is no founder's. `former_clusters`: the clusters that this one was copied from.
    Raises `DataDirectoryError` if the disk is another node's, `StorageError` if the identity cannot
    be made durable.
    """
    is_new = storage.metadata("storage_uuid") is None
    identity = _stored_identity(storage, name, fresh_uuid, nonce, pid)
    is_inherited = _is_inherited(storage, cluster_id, name, former_clusters)
    is_other_boot = storage.metadata("boot_id") != boot_id.encode()
    reason = ""
    if is_new:
        if known_generation or disk_doubt:
            reason = "its disk was wiped"
        elif members_changed:
            reason = "its disk is new"
    elif disk_doubt and not (is_inherited and disk_doubt == IS_COPY):
        reason = disk_doubt
    elif known_generation > identity.generation or known_actor_epoch > identity.actor_epoch:
        reason = IS_COPY
    elif durability == "os" and is_other_boot and storage.metadata("clean_stop") != b"1":
        reason = LOST_COMMITS
    if reason:
        storage.set_metadata(REBUILDING, reason.encode())
        storage.set_metadata(REBUILDING_PARTITIONS, b"")
    _choose_uuid(storage, identity, reason, fresh_uuid, founding_uuid)
    if reason or is_inherited:
        identity.disown_actors(storage, above=known_actor_epoch)
    elif is_new:
        identity.raise_actor_epoch(storage, above=known_actor_epoch)
    identity.raise_generation(storage, above=known_generation)
    storage.set_metadata(OWNER, f"{cluster_id} {name}".encode())
    storage.set_metadata("boot_id", boot_id.encode())
    storage.set_metadata("clean_stop", b"0")
    storage.commit()
    return identity


def _stored_identity(
    storage: StorageEngine, name: str, fresh_uuid: str, nonce: str, pid: int
) -> NodeIdentity:
    """What the disk says of the node; `fresh_uuid` and zeros if it is new."""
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
    storage: StorageEngine, identity: NodeIdentity, reason: str, fresh_uuid: str, founding_uuid: str
) -> None:
    """Under which uuid the disk votes. `reason`: why it lacks something, "" if it does not."""
    # What a machine takes down with it are the last commits that were not synced; votes are.
    if reason not in ("", LOST_COMMITS):
        identity.forget_votes(storage, fresh_uuid)
        storage.set_metadata(UNSCREENED, b"1")
        return
    knows_no_map = storage.metadata(CLUSTER_MAP) is None and storage.metadata(MAP_IN_DOUBT) != b"1"
    if founding_uuid and knows_no_map:
        identity.storage_uuid = founding_uuid
    storage.set_metadata("storage_uuid", identity.storage_uuid.encode())


def _is_inherited(
    storage: StorageEngine, cluster_id: str, name: str, former_clusters: Sequence[str]
) -> bool:
    """Whether the disk comes from a cluster that this one was copied from.

    Raises `DataDirectoryError` if it is the disk of another node, or of a stranger's cluster.
    """
    owner = storage.metadata(OWNER)
    if owner is None or owner == f"{cluster_id} {name}".encode():
        return False
    its_cluster, _, its_name = owner.decode("utf-8", "replace").partition(" ")
    if its_name == name and its_cluster in former_clusters:
        return True
    whose = its_name if its_cluster == cluster_id else f"{its_name} from another cluster"
    raise DataDirectoryError(
        f"the data directory of {name} contains the data of {whose}",
        hint="move each node's directory back to its original location; if the directory of "
        f"{name} is lost, run `kvctl wipe {name}` to erase this one and rebuild the node "
        "from its peers",
    )


def mark_clean_stop(storage: StorageEngine) -> None:
    """Note, with the last commit, that nothing acknowledged is missing from the disk."""
    storage.set_metadata("clean_stop", b"1")
