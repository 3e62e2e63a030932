"""Digest reads for scans: one replica sends a token range, and the others send only its hash.

The hash is the one that the Merkle tree maintains for the range, so it costs no read. In this page,
n3 has missed a write to range 8:

              range 7         range 8         range 9
    n1        records, 4f     hash a0         hash 1c
    n2        hash 4f         records, a0     hash 1c
    n3        hash 4f         hash 9d         records, 1c
    round 2                   n1, n3: records

The rules make the merge equal to that of every replica's records:

* A replica hashes a range in the turn in which it reads it, so the hash describes those records.
  The hash covers the entire range, and equal ranges are also equal in any part or prefix.
* A hash substitutes for records only if some response has records with the same hash. Otherwise, a
  second round asks the replica for its own. This covers a replica that differs, and a sender that
  is silent, unreadable or too old to send hashes. The replica counts toward R only if it responds.
* If any copy of a range differs, the matching replicas are read too. A merge of different objects
  needs the idempotency records of all replicas, and the hash does not cover those.
* A replica without a trustworthy hash sends its records at once (see `range_scan.range_hashes`).
  So does a node that holds records of a range without being its replica.
* Each round has a full replica timeout, so a slow replica is not dropped any earlier.

A corrupt record goes unnoticed if another replica sends its range.

Source: Cassandra's digest reads, which hash the result of each query instead.
"""

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from kvctl_node.ports import Instant, Position
from kvctl_node.protocol.peer_messages import ReplicaScanReply
from kvctl_node.topology.active_ring import ActiveRing

DIGEST_RANGES_MAX = 64
"""The most ranges in a page with digest reads. Smaller ranges cost more to seek than to send."""
DIGEST_PAUSE_MAX_S = 120
_PAUSE_PAGES_MIN, _PAUSE_PAGES_MAX = 8, 128
_PAUSE_GROWTH = 4


class DigestBackoff:
    """The pause in a node's digest reads after a page that needed a second round.

    Under heavy writes, or with a stale replica, most pages need one, and reading every replica at
    once is faster. The pause is a multiple of the page's duration, so second rounds take a small
    share of a scan however slow the links are.
    """

    def __init__(self) -> None:
        self._pages = _PAUSE_PAGES_MIN
        self._resumes_s = -math.inf

    def is_paused(self, now: Instant) -> bool:
        return now.monotonic_s < self._resumes_s

    def on_match(self) -> None:
        self._pages = max(self._pages // 2, _PAUSE_PAGES_MIN)

    def on_second_round(self, started: Instant, now: Instant) -> None:
        """Begin a pause, at the end of a page that began at `started`."""
        pause_s = self._pages * (now.monotonic_s - started.monotonic_s)
        self._resumes_s = now.monotonic_s + min(pause_s, DIGEST_PAUSE_MAX_S)
        self._pages = min(self._pages * _PAUSE_GROWTH, _PAUSE_PAGES_MAX)


def assign_hashes(ring: ActiveRing, nodes: Collection[str], ranges: range) -> dict[str, list[int]]:
    """Choose a sender among `nodes` for each range. Return the ranges that each node only hashes.

    The coordinator is preferred, because its records need no transfer, and then its data center.
    The previous range's sender saves a seek.
    """
    hashed: dict[str, list[int]] = {node: [] for node in nodes}
    sender = ring.name
    for partition in ranges:
        replicas = tuple(node for node in ring.map.owners[partition] if node in hashed)
        candidates = ring.in_local_dc(replicas) or replicas
        if ring.name in candidates:
            sender = ring.name
        elif candidates and sender not in candidates:
            sender = candidates[0]
        for node in replicas:
            if node != sender:
                hashed[node].append(partition)
    return hashed


def find_unmatched(
    pages: Mapping[str, ReplicaScanReply], horizon: Position | None
) -> dict[str, set[int]]:
    """Return the ranges before `horizon` that each node has omitted, but must send after all."""
    received = {item for page in pages.values() for item in page.sent_hashes.items()}
    disputed = _disputed_ranges(pages.values())
    unmatched: dict[str, set[int]] = {}
    for node, page in pages.items():
        for partition, digest in page.omitted_hashes.items():
            is_matched = (partition, digest) in received and partition not in disputed
            if not is_matched and (horizon is None or Position(partition, b"") < horizon):
                unmatched.setdefault(node, set()).add(partition)
    return unmatched


def _disputed_ranges(pages: Iterable[ReplicaScanReply]) -> set[int]:
    """Return the ranges whose copies may differ. Records without a hash differ from any others."""
    copies: set[tuple[int, bytes | None]] = set()
    for page in pages:
        copies.update(page.omitted_hashes.items())
        with_records = {entry.partition for entry in page.entries}
        copies.update((partition, page.sent_hashes.get(partition)) for partition in with_records)
    counts = Counter(partition for partition, _ in copies)
    return {partition for partition, count in counts.items() if count > 1}
