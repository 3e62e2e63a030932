"""The check of whether discarding some disks would erase the last copy of any data.

Every command that discards a disk uses it. A disk holds a last copy if it has a version that no
remaining node holds or has superseded (see `unique_versions`), so a disk that is gone or merely
behind holds none. No record is read if the Merkle trees of running nodes already prove that.

The versions on a disk that cannot be opened are unknown. It may hold a last copy if a write quorum
lies among the nodes that are discarded or already lack data (see `WriteQuorums`). A stopped node
cannot report corruption, so its checksums are verified before it counts as intact.
"""

import math
from collections.abc import Collection, Sequence
from os.path import lexists

from kvctl.cluster.lifecycle.data_safety import is_unmounted
from kvctl.cluster.lifecycle.erasures import record_erasure
from kvctl.cluster.lifecycle.unique_versions import VersionSearch
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.loss_estimate import UNACKNOWLEDGED
from kvctl.errors import LastCopyError
from kvctl.paths.selection import is_temporary_home
from kvctl.text.node_names import summarize_list
from kvctl_node.advice import Advice
from kvctl_node.config.node_layout import (
    DATABASE_FILE,
    TABLES_DIRECTORY,
    WATCHES_FOLDER,
    read_exit_record,
)
from kvctl_node.config.permissions import is_missing
from kvctl_node.config.write_quorums import WriteQuorums
from kvctl_node.protocol.admin_messages import (
    CHANGES,
    MERKLE_HASHES,
    PARENTS_MAX,
    HashesRequest,
    split_hashes,
)
from kvctl_node.replication.anti_entropy.merkle_pair import MerkleLevel
from kvctl_node.ring.partitioner import GROUP_PARTITIONS
from kvctl_node.storage.offline_check import has_all_records
from kvctl_node.storage.outdated_disks import needs_rebuild

RangeHashes = set[tuple[int, str]]
"""The number and the Merkle hash of each token range in which a node has records."""


def reject_last_copies(state: LockedState, names: Collection[str]) -> None:
    """Raise `LastCopyError` if wiping these nodes of a persistent cluster may lose data."""
    if not is_temporary_home(state.directory.home) and has_last_copies(state, names):
        problem = f"wiping {summarize_list(names)} may erase the last copy of some data"
        raise LastCopyError(
            f"{problem}; {UNACKNOWLEDGED}" if keeps_acknowledged_writes(state, names) else problem,
            hint=Advice(
                "if other replicas exist, start them and run {}; otherwise add --force (in "
                "Python, `force=True`) to accept the data loss",
                ("wait", "converged"),
            ),
        )


def report_loss_to_watches(state: LockedState, names: Collection[str]) -> None:
    """Make any running watch fail if the disks of these stopped nodes hold a last copy.

    Without a watch, the disks are not compared, so a forced command does not wait for that.
    """
    is_watched = any((state.directory.path / WATCHES_FOLDER).glob("*"))
    if is_watched and has_last_copies(state, names):
        cause = f"the last copy of some data was discarded with {summarize_list(names)}"
        record_erasure(state.directory, cause)


def has_last_copies(state: LockedState, names: Collection[str]) -> bool:
    """Return True if these nodes may hold a version that no other node holds or has superseded."""
    stores = _Stores(state)
    discarded = [name for name in names if stores.has_data(name)]
    leaving = {*names, *state.removals}  # A force-removed disk is about to be discarded.
    remaining = [
        name for name in state.config.names if name not in leaving and stores.can_open(name)
    ]
    if not discarded or stores.have_same_hashes(discarded, remaining):
        return False
    search = VersionSearch(state, stores.snapshots)
    if search.finds_unique(discarded, remaining):
        return True
    is_known = all(stores.can_open(name) and name not in search.unreadable for name in discarded)
    return not is_known and _would_lose_write_quorum(state, stores, remaining)


def keeps_acknowledged_writes(state: LockedState, names: Collection[str]) -> bool:
    """Return True if every write that reached a write quorum is certain to be on another node.

    Only nodes that respond count, because they are the only ones whose records are certain to have
    been compared. If the topology has changed since one of `names` last responded, the rest of a
    write quorum may have been force-removed.
    """
    stores = _Stores(state)
    epochs = {name: snapshot.ring_epoch for name, snapshot in stores.snapshots.items()}
    newest = max(epochs.values(), default=0)
    if any(epochs.get(name, state.run.node(name).ring_epoch) < newest for name in names):
        return False
    remaining = [name for name in epochs if name not in names and name not in state.removals]
    return not _would_lose_write_quorum(state, stores, remaining)


def _would_lose_write_quorum(state: LockedState, stores: _Stores, remaining: Sequence[str]) -> bool:
    """Return True if a write quorum has no intact node among `remaining`."""
    quorums = WriteQuorums.from_config(state.config)
    lost = set(state.config.names)
    for name in sorted(remaining, key=stores.responds, reverse=True):
        if not quorums.smallest_among(lost):
            return False  # The other nodes cannot matter, so their files need not be read.
        if stores.is_intact(name):
            lost.remove(name)
    return bool(quorums.smallest_among(lost))


class _Stores:
    """What each node reports about its data, or else what its files show."""

    def __init__(self, state: LockedState) -> None:
        self._state = state
        self.snapshots = state.query_running()
        self._processes = state.processes()

    def has_data(self, name: str) -> bool:
        if snapshot := self.snapshots.get(name):
            return snapshot.storage.keys_estimate > 0
        path = self._state.directory.node(name)
        return is_unmounted(path) or not (
            is_missing(path / DATABASE_FILE) and is_missing(path / TABLES_DIRECTORY)
        )

    def can_open(self, name: str) -> bool:
        """Return True if a node responds, or has a database and has not failed."""
        path = self._state.directory.node(name)
        return name in self.snapshots or (
            lexists(path / DATABASE_FILE) and read_exit_record(path) is None
        )

    def is_intact(self, name: str) -> bool:
        """Return False if a node that has a database is known to lack data."""
        if snapshot := self.snapshots.get(name):
            return not (snapshot.rebuilding or snapshot.storage.corrupt_sstables)
        path = self._state.directory.node(name)
        if name in self._processes:  # The process is paused or busy, and has locked its database.
            return not needs_rebuild(path, is_locked=True)
        return not needs_rebuild(path, is_locked=False) and has_all_records(path)

    def responds(self, name: str) -> bool:
        return name in self.snapshots

    def have_same_hashes(self, discarded: Sequence[str], remaining: Sequence[str]) -> bool:
        """Return True if each range of `discarded` has the same Merkle hash on a remaining node.

        A tree covers neither corrupt records nor those that a node holds for other nodes. A write
        between two queries makes the hashes of its range differ, so the comparison is repeated for
        as long as that proves more ranges.
        """
        sound = [name for name, node in self.snapshots.items() if not node.storage.corrupt_sstables]
        if not all(name in sound and not self.snapshots[name].hints for name in discarded):
            return False
        remaining = [name for name in remaining if name in sound]
        unproven = set(range(self._state.config.partitions))
        with AdminClient(self._state.directory, self._state.config) as nodes:
            while unproven:
                unmatched = self._unmatched_ranges(nodes, discarded, remaining)
                if unmatched is None or unproven <= unmatched:
                    return False
                unproven &= unmatched
        return True

    def _unmatched_ranges(
        self, nodes: AdminClient, discarded: Sequence[str], remaining: Sequence[str]
    ) -> set[int] | None:
        """Return the ranges whose hash no remaining node has, or None if hashes prove nothing."""
        unmatched: RangeHashes = set()
        changes = nodes.broadcast(CHANGES, discarded)
        for name in discarded:
            hashes = self._query_hashes(nodes, name)
            if hashes is None or name not in changes or not changes[name].clean:
                return None
            unmatched |= hashes
        for name in remaining:
            if unmatched:
                unmatched -= self._query_hashes(nodes, name) or set()
        return {partition for partition, _ in unmatched}

    def _query_hashes(self, nodes: AdminClient, name: str) -> RangeHashes | None:
        """Return the hashes in a node's Merkle tree, or None if the tree is not available."""
        groups = range(math.ceil(self._state.config.partitions / GROUP_PARTITIONS))
        hashes: RangeHashes = set()
        for first in groups[::PARENTS_MAX]:
            parents = tuple(groups[first : first + PARENTS_MAX])
            request = HashesRequest(peer=name, level=MerkleLevel.PARTITION, parents=parents)
            response = nodes.query({name: request}, MERKLE_HASHES, may_refuse=True).get(name)
            if response is None or not response.ready:
                return None
            hashes.update(split_hashes(response).items())
        # The hash of a range without records is zero.
        return {(partition, hashed) for partition, hashed in hashes if int(hashed, 16) != 0}
