"""Ring ownership and key placement for a keyspace, computed from the nodes' tokens."""

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from hashlib import sha256
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec import UNSET, UnsetType

from kvctl.engine.capabilities import UnsupportedError
from kvctl.engine.node_selectors import check_names
from kvctl.extensions.cassandra.names import find_name
from kvctl.schemas.cluster import OwnerDocument, PlaceDocument, RingDocument, SlotDocument
from kvctl_node.config import ClusterConfig

if TYPE_CHECKING:
    from kvctl.extensions.cassandra.connection import Connection

_RING_SIZES = {"Murmur3Partitioner": 2**64, "RandomPartitioner": 2**127}


class TokenRange(NamedTuple):
    """A range of tokens, from the previous range's `end` (exclusive) to its own (inclusive)."""

    end: int
    fraction: float
    """The range's part of the ring, from 0 to 1."""
    owner: str
    """The node that has the token `end`."""
    replicas: tuple[str, ...]


class KeyspacePlacement(NamedTuple):
    """Where a keyspace's replicas are."""

    name: str
    replication_factor: int
    ranges: Sequence[tuple[float, frozenset[str]]]
    """Each token range's fraction of the ring, and its replicas."""


class TokenRing(NamedTuple):
    """A ring of unequal token ranges. See `Ring` for the members."""

    config: ClusterConfig
    ranges: tuple[TokenRange, ...]
    token_of: Callable[[bytes], int]
    is_live: bool = True
    keyspace: str | UnsetType = UNSET

    @property
    def replication_factor(self) -> int:
        return self.config.quorum.n

    def weights(self) -> dict[str, float]:
        """Return each node's number of tokens, relative to the most common number."""
        tokens = Counter(token_range.owner for token_range in self.ranges)
        [(usual, _)] = Counter(tokens.values()).most_common(1)
        return {name: tokens[name] / usual for name in self.config.names}

    def ownership(self) -> RingDocument:
        dcs = self.config.centers
        replicas: Counter[str] = Counter()
        primaries: Counter[str] = Counter()
        stored = dict.fromkeys(self.config.names, 0.0)
        for token_range in self.ranges:
            replicas.update(token_range.replicas)
            primaries.update(names[0] for names in _by_dc(token_range.replicas, dcs).values())
            for name in token_range.replicas:
                stored[name] += token_range.fraction
        total, targets = sum(stored.values()) or 1.0, self._targets()
        owners = [
            OwnerDocument(
                name,
                replicas[name],
                primaries[name],
                part / total,
                targets[name],
                dcs.get(name, UNSET),
            )
            for name, part in stored.items()
        ]
        owners.sort(key=lambda owner: dcs.get(owner.node, ""))
        digest = sha256(repr(self.ranges).encode()).hexdigest()[:32]
        return RingDocument(None, digest, len(self.ranges), owners, self.keyspace)

    def _targets(self) -> dict[str, float]:
        """Return the shares that the nodes would have if all token ranges were equally wide."""
        counts = Counter(name for token_range in self.ranges for name in token_range.replicas)
        return {name: counts[name] / (counts.total() or 1) for name in self.config.names}

    def locate(self, key: bytes, without: Sequence[str] = ()) -> PlaceDocument:
        """Return a key's replicas. Cassandra has no fallback nodes."""
        check_names(self.config.names, without)
        token = self.token_of(key)
        index = bisect_left(self.ranges, token, key=lambda item: item.end) % len(self.ranges)
        replicas = self.ranges[index].replicas
        place = PlaceDocument(
            key=key.decode(),
            partition=index,
            primaries=[*replicas],
            fallbacks=[],
            token=str(token),
            keyspace=self.keyspace,
        )
        if self.config.centers:
            place.dcs = _by_dc(replicas, self.config.centers)
        if without:
            place.without = [*without]
            place.slots = [
                SlotDocument(name, None if name in without else name) for name in replicas
            ]
        return place


def _by_dc(names: Sequence[str], dcs: Mapping[str, str]) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {}
    for name in names:
        groups.setdefault(dcs.get(name, ""), []).append(name)
    return groups


def read_ring(connection: Connection, name: str) -> TokenRing:
    """Compute the ring from the driver's metadata, which the driver keeps current.

    Raises `UnsupportedError` for a partitioner that does not hash keys.
    """
    config, ranges = connection.config(name), _token_ranges(connection, connection.strategy)
    hash_key = connection.metadata.token_map.token_class.hash_fn
    return TokenRing(config, ranges, hash_key, keyspace=connection.keyspace)


def with_typed_keys(ring: TokenRing, connection: Connection, table: str | None) -> TokenRing:
    """Return a ring that parses keys as the partition keys of `table`, or of all tables."""
    from kvctl.extensions.cassandra.partition_keys import common_key_types, encode_key  # noqa: PLC0415 - needs the driver

    keyspace = connection.keyspace
    found = connection.user_keyspaces().get(keyspace)
    tables = {
        name: tuple(column.cql_type for column in metadata.partition_key)
        for name, metadata in ({**found.tables, **found.views} if found else {}).items()
    }
    chosen = None if table is None else tables[find_name("table", table, tables)]

    def token_of(key: bytes) -> int:
        return ring.token_of(encode_key(key.decode(), chosen or common_key_types(keyspace, tables)))

    return ring._replace(token_of=token_of)


def read_placements(connection: Connection) -> list[KeyspacePlacement]:
    """Return the replicas of each non-system keyspace that has a replication factor."""
    from kvctl.extensions.targets.cassandra.schema import total_replicas  # noqa: PLC0415 - needs the driver

    placements = []
    by_strategy: dict[str, list[tuple[float, frozenset[str]]]] = {}
    for name, keyspace in connection.user_keyspaces().items():
        strategy = keyspace.replication_strategy
        if factor := total_replicas(strategy):
            settings = strategy.export_for_schema()
            if settings not in by_strategy:
                ranges = _token_ranges(connection, strategy)
                by_strategy[settings] = [
                    (part.fraction, frozenset(part.replicas)) for part in ranges
                ]
            placements.append(KeyspacePlacement(name, factor, by_strategy[settings]))
    return placements


def _token_ranges(connection: Connection, strategy: Any) -> tuple[TokenRange, ...]:
    metadata = connection.metadata
    partitioner = str(metadata.partitioner).rpartition(".")[2]
    token_map = metadata.token_map
    if partitioner not in _RING_SIZES or token_map is None:
        raise UnsupportedError(f"cannot inspect a ring that uses {partitioner}")
    size, tokens, owners = _RING_SIZES[partitioner], token_map.ring, token_map.token_to_host_owner
    names = {host: node for node, host in connection.hosts().items()}
    replicas = strategy.make_token_replica_map(owners, tokens)
    return tuple(
        TokenRange(
            token.value,
            ((token.value - tokens[index - 1].value) % size or size) / size,
            names.get(owners[token]) or connection.name_of(owners[token]),
            tuple(names[host] for host in replicas[token] if host in names),
        )
        for index, token in enumerate(tokens)
    )
