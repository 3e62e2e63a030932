"""The check of whether wiping some nodes may erase the last copy of any data.

If no write quorum lies among the nodes that are wiped or already lack data (see `WriteQuorums`),
only a write below the default quorum is at risk, which `hinted_versions` looks for. Otherwise, the
wipe is safe only if every token range that has records on a wiped node has the same Merkle hash on
a node that remains. A running node reports its hashes, and those of any other node are computed
from its files.

A stopped node cannot report corruption, so its checksums are verified before it counts as intact.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from itertools import groupby
from operator import attrgetter
from os.path import lexists
from pathlib import Path

from kvctl.cluster.lifecycle.hinted_versions import has_unreplicated_hint
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.state.locked_state import LockedState
from kvctl.errors import LastCopyError
from kvctl.paths.selection import is_temporary_home
from kvctl.text.node_names import summarize_list
from kvctl_node.config.node_layout import DATABASE_FILE, TABLES_DIRECTORY, read_exit_record
from kvctl_node.config.write_quorums import WriteQuorums
from kvctl_node.protocol.admin_messages import (
    MERKLE_HASHES,
    PARENTS_MAX,
    HashesRequest,
    split_hashes,
)
from kvctl_node.replication.anti_entropy.merkle_pair import MerkleLevel
from kvctl_node.replication.replica.merkle_tree import hash_leaf
from kvctl_node.ring.partitioner import GROUP_PARTITIONS
from kvctl_node.storage.damaged_store import DamagedStore
from kvctl_node.storage.offline_check import has_all_records
from kvctl_node.storage.outdated_disks import needs_rebuild

RangeHashes = set[tuple[int, str]]
"""The number and the Merkle hash of each token range in which a node has records."""


def reject_last_copies(state: LockedState, names: Collection[str]) -> None:
    """Raise `LastCopyError` if wiping these nodes of a persistent cluster may lose data."""
    if not is_temporary_home(state.directory.home) and has_last_copies(state, names):
        raise LastCopyError(
            f"wiping {summarize_list(names)} may erase the last copy of some data",
            hint="if other replicas exist, start them and run `kvctl wait converged`; otherwise "
            "add --force (in Python, `force=True`) to accept the data loss",
        )


def has_last_copies(state: LockedState, names: Collection[str]) -> bool:
    """Return True if these nodes may hold an acknowledged write that no other node has."""
    stores = _Stores(state)
    erased = [name for name in names if stores.has_data(name)]
    leaving = {*names, *state.removals}  # A force-removed disk is about to be discarded.
    remaining = [
        name for name in state.config.names if name not in leaving and stores.can_open(name)
    ]
    if not erased:
        return False
    if not _would_lose_write_quorum(state, stores, remaining):
        return has_unreplicated_hint(state, stores.snapshots, erased, remaining)
    if not remaining or state.config.quorum.n == 1:
        return True  # No other node can have a copy.
    if not all(stores.can_open(name) for name in erased):
        return True  # There is no way to tell what the erased nodes hold.
    # The nodes that respond go last, so that they are popped first: querying a node is faster than
    # reading its files.
    remaining.sort(key=stores.responds)
    try:
        unmatched = {hashed for name in erased for hashed in stores.range_hashes(name)}
        while unmatched and remaining:
            unmatched -= stores.range_hashes(remaining.pop())
    except OSError:
        return True  # Files that cannot be read prove nothing.
    return bool(unmatched)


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
        return lexists(path / DATABASE_FILE) or lexists(path / TABLES_DIRECTORY)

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

    def range_hashes(self, name: str) -> RangeHashes:
        """Return a node's hashes. Raises `OSError`.

        The Merkle tree does not cover a fallback node's hints or the ranges with corrupt records,
        so the files of a node that has either are read even if it responds.
        """
        snapshot = self.snapshots.get(name)
        if snapshot and not snapshot.hints and not snapshot.storage.corrupt_sstables:
            hashes = self._query_hashes(name)
            if hashes is not None:
                return hashes
        return _read_hashes(self._state.directory.node(name))

    def _query_hashes(self, name: str) -> RangeHashes | None:
        """Return the hashes in a node's Merkle tree, or None if the tree is not available."""
        config = self._state.config
        groups = range(math.ceil(config.partitions / GROUP_PARTITIONS))
        hashes: RangeHashes = set()
        with AdminClient(self._state.directory, config) as nodes:
            for first in groups[::PARENTS_MAX]:
                parents = tuple(groups[first : first + PARENTS_MAX])
                request = HashesRequest(peer=name, level=MerkleLevel.PARTITION, parents=parents)
                response = nodes.query({name: request}, MERKLE_HASHES, may_refuse=True).get(name)
                if response is None or not response.ready:
                    return None
                hashes.update(split_hashes(response).items())
        # The hash of a range without records is zero.
        return {(partition, hashed) for partition, hashed in hashes if int(hashed, 16) != 0}


def _read_hashes(directory: Path) -> RangeHashes:
    """Compute the hashes of the readable records in a node's directory. Raises `OSError`."""
    with DamagedStore(directory) as store:
        return {  # A range's hash is the XOR of its leaves, so it can be hashed as one leaf.
            (partition, hash_leaf((entry.key, entry.record.digest) for entry in entries).hex())
            for partition, entries in groupby(store.records(), attrgetter("partition"))
        }
