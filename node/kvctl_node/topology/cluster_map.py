"""The cluster map: who the members are, who owns what, and how far a change of that has come.

Maps form a chain. Each has an epoch, one higher than the one before, and names that map by its
hash. A change of owners takes three epochs:

    phase       reads need      writes need
    STABLE      R of old        W of old
    PENDING     R of old        W of old and W of new      the gainers are being filled
    SWITCHED    R of new        W of old and W of new      the gainers are whole
    STABLE      R of new        W of new                   new has become old

A write of any epoch has W owners of every row that the epoch before and the one after it read. So a
node that is one epoch behind or ahead still reads all that was acknowledged.

Data goes by name, votes go by disk: a member is known to the ring by its name, which a new disk may
take over, and to the agreement by the uuid of its disk, which it may not.

**Who decides on the next map.** A quorum is more than half of the voters, or exactly half with the
first voter by name: the casting vote. So two nodes go on after losing the second, and of two data
centers of equal size one side goes on. Any two quorums of one map have a voter in common.

The map is a value: all nodes that know the same epoch know the same document, byte for byte. That
is a msgpack array (`_Document`). Names are written once; a row is one byte per owner, its index
among the members. So a map of 1024 partitions with N=3 takes some 3 KiB, and three times that while
it moves. `steps` says which map may follow which.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from functools import cached_property
from operator import attrgetter

import mmh3
import msgspec
from msgspec import structs

from kvctl_node.config.parsing import UNREADABLE
from kvctl_node.errors import ProtocolError
from kvctl_node.ring.node_spec import Server
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap, decode_rows, encode_rows
from kvctl_node.topology.placement import Change, Move, Placement, moves

FORMAT_VERSION = 1


class Phase(IntEnum):
    """How far a change has come."""

    STABLE = 1
    PENDING = 2
    SWITCHED = 3


class GoalServer(msgspec.Struct, frozen=True, array_like=True):
    """A member as it shall be in the end."""

    name: str
    capacity: float
    zone: str


class Goal(msgspec.Struct, frozen=True):
    """Where a sequence of changes leads. Members that it does not list leave on the way.

    A row takes only a few new owners at a time, so a goal may take several changes. The map has it,
    so any node can begin the next one.
    """

    servers: tuple[GoalServer, ...]
    """By name."""
    placement: Placement

    @classmethod
    def of(cls, servers: Iterable[Server], placement: Placement) -> Goal:
        """These servers, with what they shall own."""
        ordered = sorted(servers, key=attrgetter("name"))
        named = tuple(GoalServer(one.name, float(one.capacity), one.zone) for one in ordered)
        return cls(named, placement)


class ClusterMap(msgspec.Struct, frozen=True, dict=True):
    """One epoch of the cluster; the first, unless it says otherwise. Equal maps have equal
    documents and hashes."""

    members: tuple[Server, ...]
    """By name."""
    old: Placement
    new: Placement | None = None
    """None while the phase is STABLE."""
    phase: Phase = Phase.STABLE
    epoch: int = 1
    previous_hash: bytes = NO_PREVIOUS
    """Hash of the map before, `NO_PREVIOUS` for the first. 16 bytes."""
    goal: Goal | None = None
    """None when there is nothing left to do."""
    removed: tuple[str, ...] = ()
    """Uuids of disks that are refused for good, ascending."""
    ring_epoch: int = 1
    """The epoch in which rows or phase changed last. Reads and writes need to agree on this one
    only: a new disk under an old name is none of their business."""
    ring_previous: bytes = NO_PREVIOUS
    """Hash of the map before that one."""

    @classmethod
    def from_document(cls, document: bytes) -> ClusterMap:
        """The map of a document. Raises `ProtocolError` if it is not exactly one valid map."""
        try:
            found = _decoder.decode(document)
        except UNREADABLE as error:
            raise _invalid(str(error)) from error
        fields = structs.asdict(found)
        if fields.pop("version") != FORMAT_VERSION:
            raise _invalid(f"format version is {found.version}, expected {FORMAT_VERSION}")
        names = [member.name for member in found.members]
        fields["old"] = _placement_of(found.old, names)
        fields["new"] = _placement_of(found.new, names) if found.new else None
        if found.goal is not None:
            servers, tables = found.goal
            fields["goal"] = Goal(servers, _placement_of(tables, names))
        cluster_map = cls(**fields)
        contradiction = next(cluster_map.contradictions(), "")
        if contradiction:
            raise _invalid(contradiction)
        if cluster_map.document != document:
            raise _invalid("encoding is not canonical")
        return cluster_map

    @cached_property
    def document(self) -> bytes:
        """The canonical encoding."""
        names = [member.name for member in self.members]

        def tables(one: Placement | None) -> tuple[_Table, ...]:
            if one is None:
                return ()
            return (_Table("", one.n, one.r, one.w, encode_rows(one.rows, names)),)

        fields = structs.asdict(self)
        fields["old"], fields["new"] = tables(self.old), tables(self.new)
        if self.goal is not None:
            fields["goal"] = self.goal.servers, tables(self.goal.placement)
        return msgspec.msgpack.encode(_Document(FORMAT_VERSION, **fields))

    @cached_property
    def hash(self) -> bytes:
        """MurmurHash3 x64 128 of the document. 16 bytes."""
        return mmh3.mmh3_x64_128_digest(self.document)

    @cached_property
    def by_name(self) -> dict[str, Server]:
        """The members."""
        return {member.name: member for member in self.members}

    @cached_property
    def centers(self) -> Mapping[str, str]:
        """Member → its data center; empty where the cluster names none."""
        return {member.name: member.center for member in self.members if member.center}

    @cached_property
    def voters(self) -> tuple[Server, ...]:
        """Who decides on the next map, by name."""
        return tuple(member for member in self.members if member.votes)

    @cached_property
    def lost(self) -> frozenset[str]:
        """Members whose disks never return."""
        return frozenset(member.name for member in self.members if member.lost)

    @cached_property
    def moves(self) -> tuple[Move, ...]:
        """What moves, for all owners together and then for each data center; none at rest."""
        return () if self.new is None else tuple(moves(self.old, self.new, self.centers))

    @property
    def changes(self) -> tuple[Change, ...]:
        """The partitions that move; none at rest."""
        return self.moves[0].changes if self.moves else ()

    @cached_property
    def gainers(self) -> frozenset[str]:
        """Everybody who gains a partition."""
        return frozenset(name for change in self.changes for name in change.gainers)

    @property
    def has_work(self) -> bool:
        """Whether the map itself asks for a successor."""
        return self.phase != Phase.STABLE or self.goal is not None

    @property
    def read(self) -> Placement:
        """The rows that answer reads."""
        return self.new if self.new is not None and self.phase == Phase.SWITCHED else self.old

    @property
    def written(self) -> tuple[Placement, ...]:
        """The rows in each of which a write needs W; the last remain when a change is through."""
        return (self.old,) if self.new is None else (self.old, self.new)

    @property
    def ring(self) -> PartitionMap:
        """The same rows, as the data path and clients use them."""
        names = tuple(member.name for member in self.members)
        return PartitionMap(self.ring_epoch, self.ring_previous, names, self.read.rows)

    def lists(self, name: str, uuid: str) -> bool:
        """Whether this disk is the member of that name."""
        member = self.by_name.get(name)
        return member is not None and member.uuid == uuid

    def contradictions(self) -> Iterator[str]:
        """What is wrong with the map; nothing if it is well formed."""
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
        if len(self.centers) not in (0, len(names)):
            yield "only some of the members are assigned to a data center"
        if (self.new is None) != (self.phase == Phase.STABLE):
            yield "pending replicas must exist if and only if a membership change is in progress"
        for placement in self.written:
            yield from self._contradictions_of(placement, frozenset(names))
        if self.goal is not None:
            servers = frozenset(server.name for server in self.goal.servers)
            yield from self._contradictions_of(self.goal.placement, servers.intersection(names))

    def _contradictions_of(self, placement: Placement, owners: frozenset[str]) -> Iterator[str]:
        yield from placement.contradictions(owners)
        if len(placement.rows) != len(self.old.rows):
            yield "the number of token ranges has changed"
        if len({tuple(map(self.centers.get, row)) for row in frozenset(placement.rows)}) > 1:
            yield "replica sets differ in their number of replicas per data center"


def is_quorum(cluster_map: ClusterMap, uuids: Collection[str]) -> bool:
    """Whether these disks may decide on the successor of a map. Those without a vote count for
    nothing."""
    return can_decide([voter.uuid for voter in cluster_map.voters], uuids)


def can_decide(voters: Sequence[str], agreeing: Collection[str]) -> bool:
    """The same, where these are the voters, in the order of their names."""
    votes = sum(voter in agreeing for voter in voters)
    return 2 * votes > len(voters) or (2 * votes == len(voters) and voters[0] in agreeing)


class _Table(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A placement."""

    unused: str
    """Always ""."""
    n: int
    r: int
    w: int
    owners: bytes
    """N bytes for each partition: indices into the members."""


class _Document(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """What is stored and sent. Old, new and wanted rows are each a list of exactly one table."""

    version: int
    epoch: int
    previous_hash: bytes
    phase: Phase
    members: tuple[Server, ...]
    old: tuple[_Table, ...]
    new: tuple[_Table, ...]
    goal: tuple[tuple[GoalServer, ...], tuple[_Table, ...]] | None
    removed: tuple[str, ...]
    ring_epoch: int
    ring_previous: bytes


_decoder = msgspec.msgpack.Decoder(_Document)


def _placement_of(tables: tuple[_Table, ...], names: Sequence[str]) -> Placement:
    """The only placement in a list."""
    if len(tables) != 1 or tables[0].unused:
        raise _invalid("expected exactly one placement")
    [table] = tables
    try:
        return Placement(table.r, table.w, decode_rows(table.owners, names, table.n))
    except (IndexError, ValueError) as error:
        raise _invalid("a replica table entry is out of range") from error


def _invalid(reason: str) -> ProtocolError:
    return ProtocolError(f"invalid topology document: {reason}")
