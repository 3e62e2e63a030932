"""What the Merkle roots in the latest polls say about each pair of nodes."""

from collections import defaultdict
from collections.abc import Mapping
from functools import lru_cache
from itertools import combinations

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.merkle.merkle_diff import Pair, compare_roots
from kvctl.analysis.merkle.merkle_lookup import empty_root
from kvctl_node.ring.partition_map import PartitionMap


def equal_pairs(view: ClusterView) -> list[Pair]:
    """Return the pairs with equal roots, in both orders.

    Unequal roots prove nothing, because the nodes are polled at different moments.
    """
    roots = {name: node.answer.roots or {} for name, node in view.nodes.items() if node.answers}
    return [pair for pair, is_equal in compare_roots(roots).items() if is_equal]


def is_known_empty(view: ClusterView, pair: Pair) -> bool:
    """Return True if both nodes have reported the root of a tree without keys."""
    empty = None if view.ring is None else _empty_roots(view.ring).get((min(pair), max(pair)))
    return empty is not None and all(
        (view.nodes[name].answer.roots or {}).get(peer) == empty
        for name, peer in (pair, pair[::-1])
    )


@lru_cache(maxsize=1)
def _empty_roots(ring: PartitionMap) -> Mapping[Pair, str]:
    shared = defaultdict[Pair, list[int]](list)
    for index, replicas in enumerate(ring.owners):
        for pair in combinations(sorted(replicas), 2):
            shared[pair].append(index)
    return {pair: empty_root(pair, ranges) for pair, ranges in shared.items()}
