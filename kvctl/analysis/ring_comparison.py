"""A comparison of partitioning schemes, by their balance and by the data that a new node moves.

Each scheme divides the hash space into *slices*, whose keys share their replicas before and after
a node joins. The figures are sums over the slices, so they involve no sample of keys.

* **Modulo.** With S nodes, a key's replicas are the nodes `hash mod S`, `hash mod S + 1` and so on.
* **Classic ring.** Each node has random tokens, in proportion to its capacity. A key's replicas are
  the first N distinct nodes clockwise from its hash (Karger et al., "Consistent Hashing and Random
  Trees", STOC 1997; strategy 1 in DeCandia et al., "Dynamo", SOSP 2007, section 6.2). One placement
  of a few tokens can be lucky or unlucky, so the figures are averages over seeded placements.
* **kvctl's table** of equal token ranges, with the plan that `kvctl node add` would make.

The ideal gives each node a share in proportion to its capacity, up to one replica of every key, and
moves only what it takes to get from one such division to the next. Each data center is partitioned
on its own, and the new node joins the first.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from random import Random
from statistics import fmean
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.schemas.cluster import RingComparisonDocument, Scheme, SchemeDocument
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.quota import compute_quotas
from kvctl_node.topology.cluster_map import ClusterMap
from kvctl_node.topology.placement import split_by_dc
from kvctl_node.topology.rebalance_planning import RebalancePlan, plan_rebalance

TOKENS_PER_NODE = (1, 10, 100)
_TOKENS_PER_AVERAGE = 20_000
"""The number of tokens, over all placements, behind one average. It bounds the running time."""


class _Group(NamedTuple):
    """The nodes of one data center, and the number of replicas that they hold of each key."""

    nodes: Sequence[RingNode]
    n: int

    def ideal_shares(self) -> dict[str, float]:
        """Return the share of keys that each node should store, going by capacity alone."""
        nodes = [replace(node, zone="") for node in self.nodes]
        quotas = compute_quotas(nodes, partitions=1, n=self.n)
        return dict(zip(quotas.names, map(float, quotas.shares), strict=True))


class _Join(NamedTuple):
    """A data center before and after the join, which leaves all but one of them unchanged."""

    before: _Group
    after: _Group


class _Slice(NamedTuple):
    """A share of the hash space, and its replicas before and after the join."""

    size: float
    before: Iterable[str]
    after: Iterable[str]


class _Figures(NamedTuple):
    """The results for one scheme. See `SchemeDocument`."""

    loads: tuple[float, ...]
    moved: float

    def to_document(self, scheme: Scheme, tokens: int | None = None) -> SchemeDocument:
        return SchemeDocument(scheme, tokens, self.loads[0], self.loads[-1], self.moved, self.loads)


def compare_schemes(topology: ClusterMap, joiner: RingNode) -> RingComparisonDocument:
    """Compare the schemes for the members of `topology`.

    Raise `ConfigError` if a membership change is in progress.
    """
    plan = plan_rebalance(topology, (*topology.members, joiner))
    joins = list(_joins(plan, joiner))
    ideal = _ideal_shares(join.before for join in joins)
    ideal_after = _ideal_shares(join.after for join in joins)
    n_after = plan.goal.placement.n

    def measure(slices: Iterable[_Slice]) -> _Figures:
        held: defaultdict[str, float] = defaultdict(float)
        moved = 0.0
        for size, before, after in slices:
            for name in before:
                held[name] += size
            moved += size * len({*after}.difference(before))
        loads = [held[name] / share for name, share in ideal.items()]
        return _Figures(tuple(sorted(loads, reverse=True)), moved / n_after)

    def average_ring(tokens: int) -> _Figures:
        rng = Random(tokens)
        placements = [
            measure(chain.from_iterable(_ring_slices(join, tokens, rng) for join in joins))
            for _ in range(math.ceil(_TOKENS_PER_AVERAGE / (tokens * len(ideal_after))))
        ]
        loads, moved = zip(*placements, strict=True)
        return _Figures(tuple(map(fmean, zip(*loads, strict=True))), fmean(moved))

    modulo = measure(chain.from_iterable(map(_modulo_slices, joins)))
    gained = sum(max(0.0, share - ideal.get(name, 0.0)) for name, share in ideal_after.items())
    return RingComparisonDocument(
        nodes=len(topology.members),
        n=topology.old.n,
        n_after=n_after,
        dc=joiner.dc or None,
        schemes=(
            modulo.to_document("modulo"),
            *(average_ring(tokens).to_document("ring", tokens) for tokens in TOKENS_PER_NODE),
            measure(_table_slices(plan)).to_document("kvctl"),
            _Figures((1.0,) * len(ideal), gained / n_after).to_document("ideal"),
        ),
    )


def _joins(plan: RebalancePlan, joiner: RingNode) -> Iterator[_Join]:
    current = plan.current
    parts_after = split_by_dc(plan.goal.placement, {**current.dc_by_node, joiner.name: joiner.dc})
    for dc, part in split_by_dc(current.old, current.dc_by_node).items():
        nodes = [node for node in current.members if node.dc == dc]
        nodes_after = [*nodes, joiner] if dc == joiner.dc else nodes
        yield _Join(_Group(nodes, part.n), _Group(nodes_after, parts_after[dc].n))


def _ideal_shares(groups: Iterable[_Group]) -> Mapping[str, float]:
    return {name: share for group in groups for name, share in group.ideal_shares().items()}


def _modulo_slices(join: _Join) -> Iterator[_Slice]:
    """Yield a slice for each pair of remainders that a hash can have before and after the join."""
    before, after = (
        [_walk([node.name for node in nodes], start, n) for start in range(len(nodes))]
        for nodes, n in join
    )
    period = math.lcm(len(before), len(after))
    for value in range(period):
        yield _Slice(1 / period, before[value % len(before)], after[value % len(after)])


def _ring_slices(join: _Join, tokens: int, rng: Random) -> Iterator[_Slice]:
    """Place `tokens` for a node of average capacity, and yield the arc that ends at each token."""
    average = fmean(node.capacity for node in join.after.nodes)
    ring = sorted(
        (rng.random(), node.name)
        for node in join.after.nodes
        for _ in range(max(1, round(tokens * node.capacity / average)))
    )
    existing = {node.name for node in join.before.nodes}
    owners_after = [name for _, name in ring]
    owners_before = [name for name in owners_after if name in existing]
    index_before, start = 0, ring[-1][0] - 1
    for index, (end, name) in enumerate(ring):
        yield _Slice(
            end - start,
            _walk(owners_before, index_before, join.before.n),
            _walk(owners_after, index, join.after.n),
        )
        index_before += name in existing
        start = end


def _walk(owners: Sequence[str], start: int, n: int) -> set[str]:
    """Return the first `n` distinct nodes clockwise from index `start`."""
    replicas: set[str] = set()
    while len(replicas) < n:
        replicas.add(owners[start % len(owners)])
        start += 1
    return replicas


def _table_slices(plan: RebalancePlan) -> Iterator[_Slice]:
    rows = plan.current.old.rows
    for before, after in zip(rows, plan.goal.placement.rows, strict=True):
        yield _Slice(1 / len(rows), before, after)
