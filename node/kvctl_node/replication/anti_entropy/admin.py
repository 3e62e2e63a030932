"""The admin commands for anti-entropy: compare, repair, report progress and inspect trees.

An exchange descends the Merkle tree automatically, but an operator can also do so step by step:
request the hashes of one level from both nodes, compare them, and continue with the children that
differ, down to the keys in a leaf. These requests are read-only, and their responses are bounded in
size.
"""

from kvctl_node.causality.causal_context import fold_dot, fold_version
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.errors import CorruptRecordError, InvalidRequestError
from kvctl_node.ports import Instant, Record
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.protocol.admin_messages import (
    MERKLE,
    MERKLE_HASHES,
    MERKLE_KEYS,
    MERKLE_ROOTS,
    PARENTS_MAX,
    REPAIR,
    REPAIR_STATUS,
    CompareRequest,
    CompareStarted,
    ComparisonsAnswer,
    HashesAnswer,
    HashesRequest,
    KeyRow,
    KeysAnswer,
    KeysRequest,
    NoArguments,
    RepairRequest,
    RepairStarted,
    RootsAnswer,
    SessionsRequest,
)
from kvctl_node.replication.anti_entropy.exchange_plan import ExchangeMode
from kvctl_node.replication.anti_entropy.key_listing import list_keys
from kvctl_node.replication.anti_entropy.merkle_pair import MerkleLevel, PairTree
from kvctl_node.replication.anti_entropy.scheduler import AntiEntropyScheduler
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.ring.partitioner import LEAVES_PER_PARTITION
from kvctl_node.topology.active_ring import ActiveRing


class AntiEntropyCommands:
    """The handlers for the admin commands about exchanges and Merkle trees."""

    def __init__(self, scheduler: AntiEntropyScheduler, ring: ActiveRing, replica: Replica) -> None:
        self._scheduler = scheduler
        self._ring = ring
        self._replica = replica

    def register(self, admin: AdminCommands) -> None:
        """Register all anti-entropy commands."""
        admin.register(REPAIR, self.on_repair_command)
        admin.register(MERKLE, self.on_merkle_command)
        admin.register(REPAIR_STATUS, self.on_status_command)
        admin.register(MERKLE_ROOTS, self.on_roots_command)
        admin.register(MERKLE_HASHES, self.on_hashes_command)
        admin.register(MERKLE_KEYS, self.on_keys_command)

    def on_repair_command(self, arguments: RepairRequest, now: Instant) -> RepairStarted:
        """Start a repair with each peer. Raise `InvalidRequestError` if a name is not a peer."""
        if arguments.peers is None:
            peers = [
                peer for peer in self._ring.peers() if self._scheduler.pair_with(peer).partitions
            ]
        else:
            peers = [self._require_peer(name) for name in arguments.peers]
        return RepairStarted(
            {
                peer: self._scheduler.start_manual_exchange(peer, ExchangeMode.REPAIR, now)
                for peer in peers
            }
        )

    def on_merkle_command(self, arguments: CompareRequest, now: Instant) -> CompareStarted:
        """Start a read-only exchange. Raise `InvalidRequestError` for an invalid peer or range."""
        peer, partition = self._require_peer(arguments.peer), arguments.partition
        if partition is not None and partition not in self._scheduler.pair_with(peer).partitions:
            raise InvalidRequestError(
                f"{self._ring.name} and {peer} are not both replicas of range {partition}",
                hint="run `kvctl where KEY` to see a key's token range and replicas",
            )
        return CompareStarted(
            self._scheduler.start_manual_exchange(peer, ExchangeMode.READ_ONLY, now, partition)
        )

    def on_status_command(self, arguments: SessionsRequest, now: Instant) -> ComparisonsAnswer:
        """Return the progress of the requested exchanges."""
        rows = self._scheduler.status_rows(arguments.sessions)
        rebuilding, streaming = self._scheduler.rebuild_status, self._scheduler.streaming_status()
        return ComparisonsAnswer(pairs=rows, rebuilding=rebuilding, streaming=streaming)

    def on_roots_command(self, arguments: NoArguments, now: Instant) -> RootsAnswer:
        """Return the root hash of the tree shared with each peer."""
        roots = {}
        for peer in self._ring.peers():
            pair = self._scheduler.pair_with(peer)
            usable = pair.is_ready and not pair.corrupt
            roots[peer] = pair.root().hex() if usable else None
        return RootsAnswer(roots=roots, rebuilding=self._scheduler.rebuild_status)

    def on_hashes_command(self, arguments: HashesRequest, now: Instant) -> HashesAnswer:
        """Return the parents' child hashes. Raise `InvalidRequestError` on bad input."""
        if arguments.peer == self._ring.name:
            pair = self._scheduler.pair_with(arguments.peer)
        else:
            pair = self._require_pair(arguments.peer)
        if arguments.level not in tuple(MerkleLevel):
            raise InvalidRequestError(f"invalid Merkle tree level {arguments.level}")
        if len(arguments.parents) > PARENTS_MAX:
            raise InvalidRequestError(
                f"too many parent hashes requested (the limit is {PARENTS_MAX})"
            )
        if not pair.is_ready:
            return HashesAnswer(ready=False)
        level = MerkleLevel(arguments.level)
        return HashesAnswer(
            ready=True,
            children=tuple(pair.children(level, arguments.parents)),
            hashes=pair.hashes(level, arguments.parents).hex(),
        )

    def on_keys_command(self, arguments: KeysRequest, now: Instant) -> KeysAnswer:
        """Return the keys in a leaf. Raise `InvalidRequestError` on bad input or corrupt data."""
        pair = self._require_pair(arguments.peer)
        partition, leaf = divmod(arguments.leaf, LEAVES_PER_PARTITION)
        if partition not in pair.partitions:
            raise InvalidRequestError(f"the two nodes are not both replicas of range {partition}")
        try:
            records, end = list_keys(self._replica.storage, partition, 1 << leaf, arguments.start)
        except CorruptRecordError as error:
            raise InvalidRequestError(
                f"cannot read range {partition}: {error.message}",
                hint="run `kvctl repair` to restore it from the other replicas",
            ) from error
        keys = tuple(_to_key_row(key, record) for key, record in records.items())
        return KeysAnswer(keys=keys, next=end)

    def _require_pair(self, peer: str) -> PairTree:
        return self._scheduler.pair_with(self._require_peer(peer))

    def _require_peer(self, name: str) -> str:
        if name not in self._ring.peers():
            known = ", ".join(self._ring.peers())
            raise InvalidRequestError(
                f"{name!r} is not a peer of {self._ring.name}", hint=f"use one of: {known}"
            )
        return name


def _to_key_row(key: bytes, record: Record) -> KeyRow:
    stored = decode_object(record.content)
    return KeyRow(
        key=key,
        digest=record.digest.hex(),
        clock=tuple(fold_version(stored.context)),
        dots=tuple(fold_dot(sibling.dot, stored.context) for sibling in stored.siblings),
        deleted=all(sibling.value is None for sibling in stored.siblings),
    )
