"""The topology document: members, replica placement, and the phase of any membership change.

Topologies form a chain. Each one has an epoch that is one higher than its predecessor's, and refers
to that predecessor by hash. An ownership change takes three epochs:

    phase       reads need      writes need
    STABLE      R of old        W of old
    PENDING     R of old        W of old and W of new      incoming replicas are streaming
    SWITCHED    R of new        W of old and W of new      incoming replicas have caught up
    STABLE      R of new        W of new                   new has become old

A write in any epoch reaches W members of every replica set that the adjacent epochs read from. A
node that is one epoch behind or ahead therefore still reads every acknowledged write.

The ring identifies a member by name, and a replacement disk inherits that name. Consensus
identifies a member by its disk UUID, so a replacement disk does not inherit the vote.

**Voting.** A quorum is more than half of the voters, or exactly half if that half includes the
first voter by name, which has the casting vote. A two-node cluster can thus survive the loss of its
second node, and one of two equal data centers can continue alone. Any two quorums of the same
topology intersect.

**Encoding.** All nodes at the same epoch hold the same document, byte for byte. The document is a
msgpack array (`_Document`). Names appear once, and a replica set takes one byte per replica: its
index among the members. A topology of 1024 partitions with N=3 takes about 3 KiB, or three times
that during a change.

`transitions` defines which topology may follow which.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from functools import cached_property
from operator import attrgetter

import mmh3
import msgspec
from msgspec import structs

from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.errors import ProtocolError
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.ownership import replica_shares
from kvctl_node.ring.partition_map import (
    NO_PREVIOUS,
    PartitionMap,
    decode_replica_sets,
    encode_replica_sets,
)
from kvctl_node.topology.placement import Move, ReplicaChange, ReplicaPlacement, moves_by_scope

FORMAT_VERSION = 1


class Phase(IntEnum):
    """The phase of a membership change."""

    STABLE = 1
    PENDING = 2
    SWITCHED = 3


class GoalNode(msgspec.Struct, frozen=True, array_like=True):
    """A member's name, capacity and zone once the goal is reached."""

    name: str
    capacity: float
    zone: str


class Goal(msgspec.Struct, frozen=True):
    """The target of a sequence of changes. Members that are not listed are decommissioned.

    A replica set accepts only a few new replicas at a time, so a goal can take several changes. The
    goal is stored in the topology so that any node can start the next change.
    """

    servers: tuple[GoalNode, ...]
    """The final members, sorted by name."""
    placement: ReplicaPlacement

    @classmethod
    def from_nodes(cls, servers: Iterable[RingNode], placement: ReplicaPlacement) -> Goal:
        """Create the goal in which `servers` have the given placement."""
        ordered = sorted(servers, key=attrgetter("name"))
        nodes = tuple(GoalNode(node.name, float(node.capacity), node.zone) for node in ordered)
        return cls(nodes, placement)


class ClusterMap(msgspec.Struct, frozen=True, dict=True):
    """The cluster topology at one epoch. Equal topologies have equal encodings and hashes."""

    members: tuple[RingNode, ...]
    """The members, sorted by name."""
    old: ReplicaPlacement
    new: ReplicaPlacement | None = None
    """The placement being moved to, or None in the STABLE phase."""
    phase: Phase = Phase.STABLE
    epoch: int = 1
    previous_hash: bytes = NO_PREVIOUS
    """The 16-byte hash of the previous topology, or `NO_PREVIOUS` for the first."""
    goal: Goal | None = None
    """The goal being worked toward, or None if no changes remain."""
    removed: tuple[str, ...] = ()
    """The sorted UUIDs of disks that have been permanently removed from the cluster."""
    ring_epoch: int = 1
    """The last epoch in which the replica sets or the phase changed.

    Reads and writes need to agree on this epoch only, because replacing a member's disk does not
    affect them.
    """
    ring_previous: bytes = NO_PREVIOUS
    """The hash of the topology that preceded `ring_epoch`."""

    @classmethod
    def from_document(cls, document: bytes) -> ClusterMap:
        """Decode a topology. Raise `ProtocolError` if `document` is invalid or not canonical."""
        try:
            decoded = _decoder.decode(document)
        except DECODE_ERRORS as error:
            raise _invalid_document(str(error)) from error
        fields = structs.asdict(decoded)
        if fields.pop("version") != FORMAT_VERSION:
            raise _invalid_document(
                f"format version is {decoded.version}, expected {FORMAT_VERSION}"
            )
        names = [member.name for member in decoded.members]
        fields["old"] = _decode_placement(decoded.old, names)
        fields["new"] = _decode_placement(decoded.new, names) if decoded.new else None
        if decoded.goal is not None:
            servers, tables = decoded.goal
            fields["goal"] = Goal(servers, _decode_placement(tables, names))
        cluster_map = cls(**fields)
        problem = next(cluster_map.validation_errors(), "")
        if problem:
            raise _invalid_document(problem)
        if cluster_map.document != document:
            raise _invalid_document("encoding is not canonical")
        return cluster_map

    @cached_property
    def document(self) -> bytes:
        """The canonical encoding."""
        names = [member.name for member in self.members]

        def tables(placement: ReplicaPlacement | None) -> tuple[_Table, ...]:
            if placement is None:
                return ()
            return (
                _Table(
                    "",
                    placement.n,
                    placement.r,
                    placement.w,
                    encode_replica_sets(placement.rows, names),
                ),
            )

        fields = structs.asdict(self)
        fields["old"], fields["new"] = tables(self.old), tables(self.new)
        if self.goal is not None:
            fields["goal"] = self.goal.servers, tables(self.goal.placement)
        return msgspec.msgpack.encode(_Document(FORMAT_VERSION, **fields))

    @cached_property
    def hash(self) -> bytes:
        """The 16-byte MurmurHash3 (x64, 128 bits) of the encoded topology."""
        return mmh3.mmh3_x64_128_digest(self.document)

    @cached_property
    def by_name(self) -> dict[str, RingNode]:
        """The members, keyed by name."""
        return {member.name: member for member in self.members}

    @cached_property
    def dc_by_node(self) -> Mapping[str, str]:
        """The data center of each member, or an empty mapping if the cluster has none."""
        return {member.name: member.dc for member in self.members if member.dc}

    @cached_property
    def voters(self) -> tuple[RingNode, ...]:
        """The members that vote on the next topology, sorted by name."""
        return tuple(member for member in self.members if member.is_voter)

    @cached_property
    def lost(self) -> frozenset[str]:
        """The names of members whose disks are permanently lost."""
        return frozenset(member.name for member in self.members if member.lost)

    @cached_property
    def shares(self) -> dict[str, float]:
        """Each node's fraction of all replicas, before the change in progress."""
        return replica_shares(self.old.rows)

    @cached_property
    def moves(self) -> tuple[Move, ...]:
        """The current change, first for all replicas together and then for each data center.

        Empty in the STABLE phase.
        """
        return (
            () if self.new is None else tuple(moves_by_scope(self.old, self.new, self.dc_by_node))
        )

    @property
    def changes(self) -> tuple[ReplicaChange, ...]:
        """The replica changes of the moving partitions. Empty in the STABLE phase."""
        return self.moves[0].changes if self.moves else ()

    @cached_property
    def incoming_nodes(self) -> frozenset[str]:
        """The nodes that gain at least one partition in the current change."""
        return frozenset(name for change in self.changes for name in change.gainers)

    @property
    def is_changing(self) -> bool:
        """Whether another topology must follow, because a change or a goal is unfinished."""
        return self.phase != Phase.STABLE or self.goal is not None

    @property
    def read_placement(self) -> ReplicaPlacement:
        """The placement that serves reads."""
        return self.new if self.new is not None and self.phase == Phase.SWITCHED else self.old

    @property
    def write_placements(self) -> tuple[ReplicaPlacement, ...]:
        """The placements in which a write needs W acknowledgments.

        The last one is the placement that remains once the change completes.
        """
        return (self.old,) if self.new is None else (self.old, self.new)

    @property
    def ring(self) -> PartitionMap:
        """The read placement as a `PartitionMap`, for the data path and for clients."""
        names = tuple(member.name for member in self.members)
        return PartitionMap(self.ring_epoch, self.ring_previous, names, self.read_placement.rows)

    def has_disk(self, name: str, uuid: str) -> bool:
        """Return whether member `name` exists and has the disk `uuid`."""
        member = self.by_name.get(name)
        return member is not None and member.uuid == uuid

    def validation_errors(self) -> Iterator[str]:
        """Yield a message for each way in which the topology is malformed."""
        for epoch, previous in (
            (self.epoch, self.previous_hash),
            (self.ring_epoch, self.ring_previous),
        ):
            is_first = previous == NO_PREVIOUS
            if epoch < 1 or len(previous) != len(NO_PREVIOUS) or is_first != (epoch == 1):
                yield f"epoch {epoch} is inconsistent with its previous hash"
        names = [member.name for member in self.members]
        disks = {*self.removed, *(member.uuid for member in self.members)}
        if names != sorted(set(names)):
            yield "members are not unique and sorted"
        if len(disks) != len(self.removed) + len(names) or "" in disks:
            yield "a member's disk ID is missing, duplicated or belongs to a removed node"
        if not self.voters:
            yield "no member is a voter"
        if len(self.dc_by_node) not in (0, len(names)):
            yield "only some of the members are assigned to a data center"
        if (self.new is None) != (self.phase == Phase.STABLE):
            yield "pending replicas must exist if and only if a membership change is in progress"
        for placement in self.write_placements:
            yield from self._placement_errors(placement, frozenset(names))
        if self.goal is not None:
            servers = frozenset(server.name for server in self.goal.servers)
            yield from self._placement_errors(self.goal.placement, servers.intersection(names))

    def _placement_errors(
        self, placement: ReplicaPlacement, owners: frozenset[str]
    ) -> Iterator[str]:
        yield from placement.validation_errors(owners)
        if len(placement.rows) != len(self.old.rows):
            yield "the number of token ranges has changed"
        if len({tuple(map(self.dc_by_node.get, row)) for row in frozenset(placement.rows)}) > 1:
            yield "replica sets differ in their number of replicas per data center"


def is_quorum(cluster_map: ClusterMap, uuids: Collection[str]) -> bool:
    """Return whether these disks can decide the next topology. Non-voters are ignored."""
    return can_decide([voter.uuid for voter in cluster_map.voters], uuids)


def can_decide(voters: Sequence[str], agreeing: Collection[str]) -> bool:
    """Return whether `agreeing` contains a quorum of `voters`, which must be in node name order."""
    votes = sum(voter in agreeing for voter in voters)
    return 2 * votes > len(voters) or (2 * votes == len(voters) and voters[0] in agreeing)


class _Table(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The encoded form of a placement."""

    unused: str
    """A reserved field that is always ""."""
    n: int
    r: int
    w: int
    owners: bytes
    """N bytes per partition, each an index into the members."""


class _Document(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The storage and wire format of a topology. Each placement is a list of exactly one table."""

    version: int
    epoch: int
    previous_hash: bytes
    phase: Phase
    members: tuple[RingNode, ...]
    old: tuple[_Table, ...]
    new: tuple[_Table, ...]
    goal: tuple[tuple[GoalNode, ...], tuple[_Table, ...]] | None
    removed: tuple[str, ...]
    ring_epoch: int
    ring_previous: bytes


_decoder = msgspec.msgpack.Decoder(_Document)


def _decode_placement(tables: tuple[_Table, ...], names: Sequence[str]) -> ReplicaPlacement:
    """Decode a placement from a list of exactly one table, or raise `ProtocolError`."""
    if len(tables) != 1 or tables[0].unused:
        raise _invalid_document("expected exactly one placement")
    [table] = tables
    try:
        return ReplicaPlacement(table.r, table.w, decode_replica_sets(table.owners, names, table.n))
    except (IndexError, ValueError) as error:
        raise _invalid_document("a replica table entry is out of range") from error


def _invalid_document(reason: str) -> ProtocolError:
    return ProtocolError(f"invalid topology document: {reason}")
