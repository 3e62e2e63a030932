"""Detection of the ranges in which replicas differ, as opposed to those with a write in flight.

A range's hash is the XOR of the hashes of its records. The XOR of two replicas' range hashes thus
identifies the records in which they differ, and does not change when a write reaches both. A write
in flight gives a value that is never seen again, so a difference is confirmed once the same value
has lasted for the replica timeout. No write is in flight across a broken link, so any difference
there is confirmed at once.

Hashes do not show which replica is behind, so the detector compares the vector clocks in a sample
of the differing leaves. Every node that it names is behind, but it may miss others that are too.
"""

import math
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from functools import reduce
from itertools import combinations
from operator import xor
from typing import NamedTuple

from kvctl.analysis.cluster_view.observation import DivergenceReport, PairDifference
from kvctl.analysis.merkle.merkle_diff import Pair, TreeLevel, TreePosition
from kvctl.analysis.merkle.merkle_lookup import AdminQueries, fetch_keys, fetch_level
from kvctl.errors import ClusterUnreachableError
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import (
    MERKLE_HASHES,
    PARENTS_MAX,
    HashesRequest,
    KeyRow,
    split_hashes,
)
from kvctl_node.protocol.link_fault import Link
from kvctl_node.replication.replica.merkle_tree import hash_leaf
from kvctl_node.ring.partitioner import GROUP_PARTITIONS

SIGHTINGS_MAX = 4
"""The number of distinct differences that are remembered for each range of a pair."""
SAMPLES_PER_PAIR, SAMPLES_MAX = 2, 16
"""The number of ranges whose keys are read to find the nodes that are behind."""


class Difference(NamedTuple):
    """A difference between two replicas of a range."""

    pair: Pair
    partition: int
    digest: int
    """The XOR of the two range hashes."""


class DivergenceDetector:
    """Compares the replicas of all ranges, and remembers how long each difference has lasted."""

    def __init__(self, partitions: int, confirm_after_ms: int) -> None:
        self._groups = range(math.ceil(partitions / GROUP_PARTITIONS))
        self._confirm_after_ms = confirm_after_ms
        self._sightings: dict[tuple[Pair, int], dict[int, tuple[int, int]]] = {}
        """For each pair and range, the first and last time at which each digest was seen.

        The most recently seen digest comes last. An entry is dropped when its replicas are equal.
        """
        self._behind: dict[Difference, frozenset[str]] = {}

    def check(
        self, nodes: AdminQueries, serving: Collection[str], broken: Collection[Link], now_ms: int
    ) -> DivergenceReport:
        """Compare the `serving` nodes. `broken` has the links that deliver no writes."""
        hashes = self._fetch_hashes(nodes, serving)
        confirmed: defaultdict[Pair, list[Difference]] = defaultdict(list)
        unconfirmed = 0
        earlier = self._sightings
        self._sightings = {}
        for difference in _differences(hashes):
            pair, partition, digest = difference
            seen = earlier.get((pair, partition), {})
            first_ms, _ = seen.pop(digest, (now_ms, now_ms))
            seen[digest] = (first_ms, now_ms)  # Inserting it again moves it to the end.
            self._sightings[pair, partition] = dict(list(seen.items())[-SIGHTINGS_MAX:])
            has_lasted = any(
                last - first >= self._confirm_after_ms for first, last in seen.values()
            )
            if has_lasted or pair in broken or pair[::-1] in broken:
                confirmed[pair].append(difference)
            else:
                unconfirmed += 1
        self._sample_keys(nodes, confirmed)
        pairs = tuple(self._summarize(pair, differences) for pair, differences in confirmed.items())
        return DivergenceReport(now_ms, tuple(hashes), pairs, unconfirmed)

    def _summarize(self, pair: Pair, differences: Collection[Difference]) -> PairDifference:
        partitions = tuple(difference.partition for difference in differences)
        behind = {name for difference in differences for name in self._behind.get(difference, ())}
        return PairDifference(pair, partitions, tuple(name for name in pair if name in behind))

    def _fetch_hashes(
        self, nodes: AdminQueries, serving: Collection[str]
    ) -> dict[str, dict[int, str]]:
        """Return each node's range hashes, omitting the nodes that do not report them."""
        hashes: dict[str, dict[int, str]] = {name: {} for name in serving}
        for start in self._groups[::PARENTS_MAX]:
            parents = tuple(self._groups[start : start + PARENTS_MAX])
            requests = {
                name: HashesRequest(peer=name, level=TreeLevel.PARTITIONS.value, parents=parents)
                for name in hashes
            }
            responses = nodes.query(requests, MERKLE_HASHES, may_refuse=True)
            hashes = {
                name: known | split_hashes(responses[name])
                for name, known in hashes.items()
                if name in responses and responses[name].ready
            }
        return hashes

    def _sample_keys(self, nodes: AdminQueries, confirmed: Mapping[Pair, list[Difference]]) -> None:
        """Find the nodes that are behind in a sample of the `confirmed` differences.

        Every pair gets its first sample before any pair gets a second. A difference that an earlier
        check has already attributed to a node is not read again.
        """
        samples = [
            differences[index * len(differences) // SAMPLES_PER_PAIR]
            for index in range(SAMPLES_PER_PAIR)
            for differences in confirmed.values()
        ]
        distinct_samples = list(dict.fromkeys(samples))
        earlier, self._behind = self._behind, {}
        try:
            for difference in distinct_samples[:SAMPLES_MAX]:
                behind = earlier.get(difference) or _find_behind(nodes, difference)
                self._behind[difference] = behind
        except ClusterUnreachableError, InvalidRequestError:
            pass  # A node has just stopped, or no longer has the range. The next check continues.


def _differences(hashes: Mapping[str, Mapping[int, str]]) -> Iterator[Difference]:
    by_partition: defaultdict[int, list[tuple[str, str]]] = defaultdict(list)
    for name, ranges in hashes.items():
        for partition, digits in ranges.items():
            by_partition[partition].append((name, digits))
    for partition, replicas in sorted(by_partition.items()):
        for (first, first_hash), (second, second_hash) in combinations(replicas, 2):
            if first_hash != second_hash:
                yield Difference((first, second), partition, _xor((first_hash, second_hash)))


def _xor(hashes: tuple[str, ...]) -> int:
    return reduce(xor, (int(digits, 16) for digits in hashes))


def _find_behind(nodes: AdminQueries, difference: Difference) -> frozenset[str]:
    """Return the nodes that lack a write in the first differing leaf of the range.

    Return no nodes if the hashes show that the range has changed since `difference` was found,
    because the keys could then differ only by a write in flight.
    """
    pair, partition, digest = difference
    children = fetch_level(nodes, TreePosition(pair, TreeLevel.LEAVES, partition)).children
    leaves = [leaf for leaf in children if not leaf.is_equal]
    if reduce(xor, (_xor(leaf.hashes) for leaf in leaves), 0) != digest:
        return frozenset()
    listings = [fetch_keys(nodes, *ends, leaves[0].number) for ends in (pair, pair[::-1])]
    listed = (hash_leaf((row.key, bytes.fromhex(row.digest)) for row in rows) for rows in listings)
    if tuple(leaf_hash.hex() for leaf_hash in listed) != leaves[0].hashes:
        return frozenset()
    return frozenset(
        name
        for name, own, other in zip(pair, listings, listings[::-1], strict=True)
        if _lacks_a_write(own, other)
    )


def _lacks_a_write(own: Collection[KeyRow], other: Collection[KeyRow]) -> bool:
    clocks = {row.key: dict(row.clock) for row in own}
    return any(
        count > clocks.get(row.key, {}).get(node, 0) for row in other for node, count in row.clock
    )
