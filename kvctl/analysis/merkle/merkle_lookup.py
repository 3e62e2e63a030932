"""Queries that fetch the nodes' Merkle roots, and a path through the trees of two nodes.

Each level takes another query, and a repair or a write can change the trees between two of them.
The hashes on a path are therefore recomputed from the bottom up, as the nodes compute them, so that
a subtree differs exactly when something below it does. That can reveal that the path has entered a
subtree which is now equal, although others still differ. The path is then chosen again.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import reduce
from itertools import batched, groupby, pairwise
from operator import xor
from typing import Protocol

from kvctl.analysis.merkle.merkle_diff import (
    EMPTY_HASH,
    LevelDiff,
    Pair,
    SubtreeDiff,
    TreeComparison,
    TreeLevel,
    TreePosition,
    compare_children,
    compare_keys,
    compare_roots,
    trace_path,
)
from kvctl_node.protocol.admin_messages import (
    HASH_DIGITS,
    MERKLE_HASHES,
    MERKLE_KEYS,
    MERKLE_ROOTS,
    PARENTS_MAX,
    REPAIR_STATUS,
    AdminCommand,
    ComparisonsAnswer,
    HashesRequest,
    KeyRow,
    KeysRequest,
    NoArguments,
    SessionsRequest,
)
from kvctl_node.replication.anti_entropy.merkle_pair import hash_children
from kvctl_node.replication.replica.merkle_tree import hash_leaf
from kvctl_node.ring.partitioner import GROUP_PARTITIONS

FETCH_ATTEMPTS_MAX = 3


class AdminQueries(Protocol):
    """The part of the admin client (`kvctl.cluster.monitoring.admin_client`) used here."""

    def query[Arguments, Response](
        self,
        arguments: Mapping[str, Arguments],
        command: AdminCommand[Arguments, Response],
        *,
        may_refuse: bool = False,
    ) -> dict[str, Response]:
        """Send `command` to each node with that node's arguments, and return the responses."""
        ...

    def query_one[Arguments, Response](
        self, node: str, command: AdminCommand[Arguments, Response], arguments: Arguments
    ) -> Response:
        """Send `command` to one node. Raise `ClusterUnreachableError` if it does not respond."""
        ...


def fetch_comparison(
    nodes: AdminQueries, target: TreePosition, serving: Collection[str]
) -> TreeComparison:
    """Fetch the roots of the `serving` nodes, and the path through `target` if its pair is serving.

    The progress of the nodes' exchanges is read afterward. If one of the pair's repairs has begun
    or ended meanwhile, the hashes are from a different stage, and are fetched again. So is a path
    that took a wrong turn, which ends there if the repair overtakes every attempt.

    May raise `ClusterUnreachableError`.
    """
    progress = _fetch_progress(nodes, serving)
    for _ in range(FETCH_ATTEMPTS_MAX):
        comparison = _fetch_trees(nodes, target, progress)  # Wait for a silent node only once.
        before, progress = progress, _fetch_progress(nodes, progress)
        levels = _until_wrong_turn(comparison.levels, target)
        is_same_stage = _repair_stages(before, target.pair) == _repair_stages(progress, target.pair)
        if is_same_stage and levels == comparison.levels:
            break
    return comparison._replace(levels=levels, progress=progress)


def _fetch_progress(nodes: AdminQueries, names: Iterable[str]) -> dict[str, ComparisonsAnswer]:
    return nodes.query(dict.fromkeys(names, SessionsRequest()), REPAIR_STATUS)


def _repair_stages(progress: Mapping[str, ComparisonsAnswer], pair: Pair) -> set[tuple[int, bool]]:
    """Return the session of each repair that the pair's nodes have begun, and whether it ended."""
    rows = (row for name in pair if name in progress for row in progress[name].pairs)
    return {(row.session, row.finished) for row in rows if row.keys_differing}


def _fetch_trees(
    nodes: AdminQueries, target: TreePosition, serving: Collection[str]
) -> TreeComparison:
    responses = nodes.query(dict.fromkeys(serving, NoArguments()), MERKLE_ROOTS)
    roots_match = compare_roots({name: response.roots for name, response in responses.items()})
    if silent := [name for name in target.pair if name not in responses]:
        problem = f"{silent[0]} is not responding"
        return TreeComparison((LevelDiff(TreePosition(target.pair), problem=problem),), roots_match)
    ranges = _fetch_ranges(nodes, target.pair)
    if ranges.problem:
        return TreeComparison((ranges,), roots_match)
    levels, newest = _fetch_path(nodes, target, ranges.children)
    # This root is newer, and is the one that the tree shows.
    roots_match |= dict.fromkeys((target.pair, target.pair[::-1]), not levels[0].differing)
    return TreeComparison(levels, roots_match, newest)


def _until_wrong_turn(path: tuple[LevelDiff, ...], target: TreePosition) -> tuple[LevelDiff, ...]:
    """Cut `path` where it enters an equal subtree below `target` although a sibling differs."""
    for depth, (above, below) in enumerate(pairwise(path), 1):
        entered = above.child(below.position.parent)
        if depth > target.level and above.differing and entered is not None and entered.is_equal:
            return path[:depth]
    return path


def _fetch_ranges(nodes: AdminQueries, pair: Pair) -> LevelDiff:
    """Fetch the hashes of all ranges that the pair shares, as children of the root position."""
    groups = fetch_level(nodes, TreePosition(pair, TreeLevel.GROUPS))
    parts = [
        _fetch_children(nodes, TreePosition(pair, TreeLevel.PARTITIONS), numbers)
        for numbers in batched((group.number for group in groups.children), PARENTS_MAX)
    ]
    problem = next((part.problem for part in (groups, *parts) if part.problem), "")
    children = () if problem else tuple(child for part in parts for child in part.children)
    return LevelDiff(TreePosition(pair), children, problem=problem)


def _fetch_path(
    nodes: AdminQueries, target: TreePosition, ranges: tuple[SubtreeDiff, ...]
) -> tuple[tuple[LevelDiff, ...], tuple[SubtreeDiff, ...]]:
    """Return the path through `target`, and `ranges` updated with what the path revealed."""

    def look_up(position: TreePosition) -> LevelDiff:
        is_fetched = position.level >= TreeLevel.LEAVES
        return fetch_level(nodes, position) if is_fetched else _derive_level(position, ranges)

    path = trace_path(target, look_up)
    lower = list(path[TreeLevel.LEAVES :])
    if len(lower) == 2:
        leaves, keys = lower
        leaf = SubtreeDiff(keys.position.parent, keys.leaf_hashes)
        lower[0] = leaves._replace(children=_with_child(leaves.children, leaf))
    if lower and lower[0].children:
        first, second = map(_xor, zip(*(leaf.hashes for leaf in lower[0].children), strict=True))
        ranges = _with_child(ranges, SubtreeDiff(lower[0].position.parent, (first, second)))
    upper = (_derive_level(diff.position, ranges) for diff in path[: TreeLevel.LEAVES])
    return (*upper, *lower), ranges


def empty_root(pair: Pair, shared_ranges: Iterable[int]) -> str:
    """Return the root hash that a pair has if its ranges, given in order, contain no keys."""
    ranges = [SubtreeDiff(number, (EMPTY_HASH, EMPTY_HASH)) for number in shared_ranges]
    [root] = _derive_level(TreePosition(pair), ranges).children
    return root.hashes[0]


def _derive_level(position: TreePosition, ranges: Sequence[SubtreeDiff]) -> LevelDiff:
    """Compute the root, the groups or the ranges of one group from the hashes of all ranges."""
    members = {
        group: tuple(children)
        for group, children in groupby(ranges, lambda child: child.number // GROUP_PARTITIONS)
    }
    if position.level is TreeLevel.PARTITIONS:
        return LevelDiff(position, members[position.parent])
    groups = tuple(_parent_of(children, group) for group, children in members.items())
    is_root = position.level is TreeLevel.ROOT
    return LevelDiff(position, (_parent_of(groups, 0),) if is_root else groups)


def _parent_of(children: Sequence[SubtreeDiff], number: int) -> SubtreeDiff:
    first, second = (
        hash_children(bytes.fromhex(child.hashes[side]) for child in children).hex()
        for side in (0, 1)
    )
    return SubtreeDiff(number, (first, second), all(child.is_empty for child in children))


def _xor(hashes: Iterable[str]) -> str:
    return f"{reduce(xor, (int(digits, 16) for digits in hashes)):0{HASH_DIGITS}x}"


def _with_child(children: Iterable[SubtreeDiff], new: SubtreeDiff) -> tuple[SubtreeDiff, ...]:
    return tuple(new if child.number == new.number else child for child in children)


def fetch_level(nodes: AdminQueries, position: TreePosition) -> LevelDiff:
    """Fetch both nodes' hashes or keys at `position`. May raise `ClusterUnreachableError`."""
    if position.level is not TreeLevel.KEYS:
        return _fetch_children(nodes, position, (position.parent,))
    listings = [
        fetch_keys(nodes, name, peer, position.parent)
        for name, peer in (position.pair, position.pair[::-1])
    ]
    first, second = (
        hash_leaf((row.key, bytes.fromhex(row.digest)) for row in listing).hex()
        for listing in listings
    )
    return LevelDiff(position, keys=compare_keys(listings), leaf_hashes=(first, second))


def _fetch_children(
    nodes: AdminQueries, position: TreePosition, parents: tuple[int, ...]
) -> LevelDiff:
    first, second = position.pair
    requests = {
        name: HashesRequest(peer=peer, level=int(position.level), parents=parents)
        for name, peer in ((first, second), (second, first))
    }
    responses = nodes.query(requests, MERKLE_HASHES)
    for name in position.pair:
        if name not in responses:
            return LevelDiff(position, problem=f"{name} is not responding")
        if not responses[name].ready:
            return LevelDiff(position, problem=f"{name} is still building its Merkle tree")
    return LevelDiff(position, compare_children([responses[first], responses[second]]))


def fetch_keys(nodes: AdminQueries, name: str, peer: str, leaf: int) -> list[KeyRow]:
    """Fetch the keys that node `name` has in a leaf that it shares with `peer`."""
    keys: list[KeyRow] = []
    start: bytes | None = b""
    while start is not None:
        response = nodes.query_one(
            name, MERKLE_KEYS, KeysRequest(peer=peer, leaf=leaf, start=start)
        )
        keys += response.keys
        start = response.next
    return keys
