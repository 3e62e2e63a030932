"""The search for keys whose concurrent versions have not met on any node.

No node can count these conflicts, because each holds only its own side. Merkle trees do not reveal
them all either: a side without a primary replica keeps its version on fallback nodes, which no tree
covers. The search therefore reads the nodes' own records, as `kvctl inspect` does, in two stages:

1. A sweep reads one page of records from each node per check, and nominates the keys whose copies
   merge to more versions than any node has. Recently written keys are nominated as well.
2. A few nominees per check are read again with their idempotency logs, without which the attempts
   of a retried request could look concurrent. `KeyCopies` gives the verdict.

Two versions that are merely in flight would meet within the replica timeout. A key is therefore
listed only if two of its versions have stayed apart for that long, or if broken links separate all
the nodes that hold one from all the nodes that hold the other.
"""

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import reduce
from itertools import combinations, islice, product

from msgspec.structs import replace

from kvctl.analysis.cluster_view.connectivity import serving_nodes
from kvctl.analysis.cluster_view.observation import DivergentKeys, KeyConflict
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.keys.key_conflict import to_key_conflict
from kvctl.analysis.keys.record_sweep import Contents, RecordSweep
from kvctl.analysis.merkle.merkle_lookup import AdminQueries
from kvctl.client.results import GetResult
from kvctl.engine.concurrent_versions import held_versions, visible_versions
from kvctl.engine.key_copies import KeyCopies, Reading
from kvctl_node.causality.causal_context import Dot
from kvctl_node.causality.dvvset import decode_objects, encode_object, merge_objects
from kvctl_node.causality.expiry import without_expired
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.inspect_messages import INSPECT_KEY, CopyAnswer, CopyRequest
from kvctl_node.protocol.link_fault import Link
from kvctl_node.ring.partitioner import partition_of

KEYS_MAX = 200
"""The most keys that are followed, and therefore listed."""
KEYS_PER_CHECK = 24
"""The most keys that one check reads individually."""
RECENT_KEYS_PER_CHECK = 4
"""The most recently written keys that are read without waiting for the sweep."""


@dataclass
class _Candidate:
    """A key whose copies were concurrent when they were last read."""

    partition: int
    contents: Mapping[str, bytes] = field(default_factory=dict)
    """Each node's record when the key was last read individually."""
    first_seen_ms: Mapping[Dot, int] = field(default_factory=dict)
    conflict: KeyConflict | None = None
    """The key's entry in the list, or None while its versions may be in flight."""
    read_ms: int = 0
    is_due: bool = True
    """Whether the key has changed since it was read, or its versions may have been in flight."""
    expires_ms: float = math.inf
    """When the first of the versions expires, by the dashboard's clock."""
    has_siblings: bool = False
    """Whether some node holds several versions, even if another node has superseded one."""

    def needs_read(self, now_ms: int) -> bool:
        """Return whether the entry may be out of date."""
        return self.is_due or self.expires_ms <= now_ms


class DivergentKeyFinder:
    """Finds the keys a bounded step at a time, and remembers them between checks."""

    def __init__(self, config: ClusterConfig, confirm_after_ms: int) -> None:
        self._config = config
        self._confirm_after_ms = confirm_after_ms
        self._sweep = RecordSweep(config.partitions)
        self._candidates: dict[bytes, _Candidate] = {}
        self._overflowed: set[int] = set()
        """The token ranges with nominees for which there was no room."""
        self._last_write_ms = 0

    def has_work(self, view: ClusterView) -> bool:
        """Return whether a check could change the result."""
        candidates = self._candidates.values()
        return self._sweep.has_work(view) or any(item.needs_read(view.at_ms) for item in candidates)

    def check(self, nodes: AdminQueries, view: ClusterView, now_ms: int) -> DivergentKeys:
        """Continue the search on the responding nodes, and return all that it has found."""
        contents, finished = self._sweep.advance(nodes, view)
        self._nominate(contents, finished, self._sweep.cluster_ms)
        # Leftover reads refresh the list, which would otherwise be as old as the sweep is long.
        by_urgency = sorted(
            self._candidates.items(), key=lambda item: (not item[1].is_due, item[1].read_ms)
        )
        known = (
            key
            for key, item in by_urgency
            if item.needs_read(now_ms) or item.partition in self._sweep.pending
        )
        keys = dict.fromkeys([*self._recently_written(view), *islice(known, KEYS_PER_CHECK)])
        names = [name for name in serving_nodes(view) if name not in self._sweep.silent]
        broken = view.assessment.links.broken
        for key in islice(keys, KEYS_PER_CHECK):
            requests = dict.fromkeys(names, CopyRequest(key))
            answers = nodes.query(requests, INSPECT_KEY, may_refuse=True)
            names = list(answers)  # A node that hangs delays only one read.
            self._judge(key, answers, broken, now_ms)
        return self._report(view, set(names) - self._sweep.corrupt, now_ms)

    def _nominate(self, contents: Contents, finished: Collection[int], now_ms: int) -> None:
        """Compare a page of the sweep with what is known. HOT PATH."""
        self._overflowed.difference_update(finished)
        for key, candidate in self._candidates.items():
            if candidate.partition in finished or key in contents:
                candidate.is_due |= contents.get(key) != candidate.contents
        for key, records in contents.items():
            distinct = set(records.values())
            if len(distinct) > 1 and key not in self._candidates and _diverge(distinct, now_ms):
                partition = partition_of(key, self._config.partitions)
                if len(self._candidates) < KEYS_MAX:
                    self._candidates[key] = _Candidate(partition)
                else:
                    self._overflowed.add(partition)

    def _recently_written(self, view: ClusterView) -> list[bytes]:
        """Return the keys of the newest writes that the view has seen since the last call."""
        writes = [
            request
            for request in view.operations
            if request.op != "get" and request.at_ms > self._last_write_ms
        ]
        self._last_write_ms = max([self._last_write_ms, *(request.at_ms for request in writes)])
        keys = dict.fromkeys(request.key for request in reversed(writes))
        return [key.encode(errors="replace") for key in islice(keys, RECENT_KEYS_PER_CHECK)]

    def _judge(
        self, key: bytes, answers: Mapping[str, CopyAnswer], broken: Collection[Link], now_ms: int
    ) -> None:
        """Replace what is known about a key with the result of reading it."""
        readings = {name: Reading("up", answer) for name, answer in answers.items()}
        copies = KeyCopies(self._config, key, readings, now_ms)
        earlier = self._candidates.pop(key, None)
        if copies.document.verdict != "concurrent":
            return
        seen = earlier.first_seen_ms if earlier else {}
        first_seen_ms = {item.dot: seen.get(item.dot, now_ms) for item in copies.versions}
        lasting = {
            dot for dot, ms in first_seen_ms.items() if now_ms - ms >= self._confirm_after_ms
        }
        is_confirmed = _stay_apart(copies, lasting, broken)
        expires_ms = min(version.expires_ms or math.inf for version in copies.versions)
        self._candidates[key] = _Candidate(
            copies.document.partition,
            {name: answer.content for name, answer in answers.items() if answer.content},
            first_seen_ms,
            _to_conflict(key, copies, self._config.cluster_id) if is_confirmed else None,
            read_ms=now_ms,
            is_due=not is_confirmed and bool(first_seen_ms.keys() - lasting),
            expires_ms=expires_ms - copies.now_ms + now_ms,
            has_siblings=any(
                len(visible_versions(stored, copies.now_ms)) > 1
                for stored in copies.objects.values()
            ),
        )
        if len(self._candidates) > KEYS_MAX:  # A recently written key displaces another.
            self._overflowed.add(self._candidates.pop(next(iter(self._candidates))).partition)

    def _report(self, view: ClusterView, read: Collection[str], now_ms: int) -> DivergentKeys:
        candidates = self._candidates.values()
        conflicts = [item.conflict for item in candidates if item.conflict is not None]
        unsettled = {item.partition for item in candidates if item.is_due}
        return DivergentKeys(
            now_ms,
            tuple(sorted(conflicts, key=lambda conflict: conflict.key)),
            has_more=bool(self._overflowed),
            ranges_pending=len(self._sweep.pending | unsettled),
            unread=tuple(name for name in view.nodes if name not in read),
            with_siblings=sum(item.has_siblings for item in candidates if item.conflict),
        )


def _diverge(contents: Iterable[bytes], now_ms: int) -> bool:
    """Return whether these records merge to a conflict, of which each lacks a part."""
    objects = decode_objects(contents)
    merged = reduce(merge_objects, objects)
    if len(versions := visible_versions(merged, now_ms)) < 2:
        return False
    return all(held_versions(stored, versions, now_ms) != versions for stored in objects)


def _holders(copies: KeyCopies) -> dict[Dot, tuple[str, ...]]:
    """Return the nodes that hold each version of the merged copies."""
    return {
        version.dot: tuple(node for node, held in copies.held.items() if version in held)
        for version in copies.versions
    }


def _stay_apart(copies: KeyCopies, lasting: Collection[Dot], broken: Collection[Link]) -> bool:
    """Return whether two versions are on different nodes, and not just because they are in flight.

    `lasting` has the versions that were written too long ago to be in flight.
    """
    has_lasted: defaultdict[frozenset[str], bool] = defaultdict(bool)
    for dot, nodes in _holders(copies).items():
        has_lasted[frozenset(nodes)] |= dot in lasting
    return any(
        (has_lasted[one] and has_lasted[other])
        or all(link in broken and link[::-1] in broken for link in product(one, other))
        for one, other in combinations(has_lasted, 2)
        if one.isdisjoint(other)
    )


def _to_conflict(key: bytes, copies: KeyCopies, cluster_id: str) -> KeyConflict:
    content = encode_object(without_expired(copies.merged, copies.now_ms))
    conflict = to_key_conflict(GetResult(key, content, cluster_id=cluster_id), (), cluster_id)
    holders, context = _holders(copies), copies.merged.context
    stamps_ms = {entry[:2]: entry[2] for entry in (*context.vector, *context.detached)}
    versions = (
        replace(shown, holders=holders[version.dot], written_ms=stamps_ms.get(version.dot, 0))
        for shown, version in zip(conflict.versions, copies.versions, strict=True)
    )
    return replace(conflict, versions=tuple(versions))
