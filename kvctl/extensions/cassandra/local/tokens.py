"""Token assignment, and the replica placement that follows from it.

kvctl assigns tokens itself, so that all nodes can start at the same time and a given key has the
same replicas in every new cluster of the same shape.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from kvctl.extensions.cassandra.local.cluster_directory import DEFAULT_DC
from kvctl_node.config import ClusterConfig, NodeSpec

TOKENS_PER_NODE = 4
RING_SIZE = 2**64
_MIN_TOKEN = -(2**63)

Tokens = Mapping[str, Sequence[int]]
"""Each node's tokens, by node name."""
Replication = Mapping[str | None, int]
"""A keyspace's replication factor in each data center, or under `ANY_DC` for SimpleStrategy."""
ANY_DC = None


def initial_tokens(nodes: Sequence[NodeSpec]) -> dict[str, tuple[int, ...]]:
    """Return evenly spaced tokens for each data center, offset to keep all tokens distinct."""
    dcs = list(dict.fromkeys(spec.dc for spec in nodes))
    tokens = {}
    for dc_index, dc in enumerate(dcs):
        names = [spec.name for spec in nodes if spec.dc == dc]
        count = len(names) * TOKENS_PER_NODE
        for index, name in enumerate(names):
            tokens[name] = tuple(
                _MIN_TOKEN + 1 + dc_index + position * RING_SIZE // count
                for position in range(index, count, len(names))
            )
    return tokens


def tokens_for_new_node(config: ClusterConfig, tokens: Tokens, dc: str) -> tuple[int, ...]:
    """Return tokens that split the data center's largest ranges, spread around the ring."""
    taken = {token for own in tokens.values() for token in own}
    ring = sorted(
        token for spec in config.nodes if spec.dc == dc for token in tokens.get(spec.name, ())
    )
    ranges = [
        (start, _distance(start, end))
        for start, end in zip(ring, [*ring[1:], ring[0]], strict=True)
    ]
    chosen = []
    for part in range(TOKENS_PER_NODE):
        sector = ranges[
            part * len(ranges) // TOKENS_PER_NODE : (part + 1) * len(ranges) // TOKENS_PER_NODE
        ]
        start, size = max(sector, key=lambda candidate: candidate[1])
        token = (start + size // 2 - _MIN_TOKEN) % RING_SIZE + _MIN_TOKEN
        while token in taken or token == _MIN_TOKEN:
            token += 1
        chosen.append(token)
    return tuple(chosen)


def configured_replication(config: ClusterConfig) -> Replication:
    """Return the replication with which `kvctl up` creates the `kvctl` keyspace."""
    return dict(config.replicas.items()) if config.replicas else {DEFAULT_DC: config.quorum.n}


def in_dc(specs: Sequence[NodeSpec], dc: str | None) -> list[NodeSpec]:
    """Return the nodes to which a key of a `Replication` applies."""
    return [spec for spec in specs if dc in (ANY_DC, spec.dc or DEFAULT_DC)]


def replica_sets(
    config: ClusterConfig,
    tokens: Tokens,
    boundaries: Sequence[int] = (),
    replication: Replication | None = None,
) -> Iterator[tuple[float, frozenset[str]]]:
    """Yield each range's fraction of the ring and its replicas.

    The ranges end at `boundaries`, which default to the nodes' tokens. `replication` defaults to
    the configured one.
    """
    factors = configured_replication(config) if replication is None else replication
    ring = sorted((token, spec.name) for spec in config.nodes for token in tokens[spec.name])
    ends = sorted(boundaries) or [token for token, _ in ring]
    specs = {spec.name: spec for spec in config.nodes}
    for start, end in zip([ends[-1], *ends[:-1]], ends, strict=True):
        first = bisect_left(ring, (end, ""))
        walk = [
            specs[name] for name in dict.fromkeys(name for _, name in ring[first:] + ring[:first])
        ]
        replicas = [name for dc, factor in factors.items() for name in _place(walk, dc, factor)]
        yield _distance(start, end) / RING_SIZE, frozenset(replicas)


def shares(
    config: ClusterConfig, tokens: Tokens, replication: Replication | None = None
) -> dict[str, float]:
    """Return each node's fraction of all replicated data."""
    owned = dict.fromkeys(config.names, 0.0)
    for size, replicas in replica_sets(config, tokens, replication=replication):
        for name in replicas:
            owned[name] += size
    total = sum(owned.values()) or 1.0
    return {name: size / total for name, size in owned.items()}


def _place(walk: Sequence[NodeSpec], dc: str | None, factor: int) -> list[str]:
    """Choose replicas in ring order. NetworkTopologyStrategy prefers racks that have none yet."""
    if dc is ANY_DC:
        return [spec.name for spec in walk[:factor]]
    walk = in_dc(walk, dc)
    repeats_left = factor - len({spec.zone for spec in walk})
    racks: Counter[str] = Counter()
    replicas = []
    for spec in walk:
        if racks[spec.zone]:
            if repeats_left <= 0:
                continue
            repeats_left -= 1
        racks[spec.zone] += 1
        replicas.append(spec.name)
    return replicas[:factor]


def _distance(start: int, end: int) -> int:
    return (end - start) % RING_SIZE or RING_SIZE
