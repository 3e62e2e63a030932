"""One page of a scan over the whole cluster, in (partition, key) order.

Every member holds the keys of many partitions. So all reachable members are asked for a page at
once, from the same place on the circle (or only those in this data center, if the level says so).
Each answers with what it holds up to some point. The page ends at the nearest of these points:

    n1     a b   d e          this answer ends at e
    n2     a   c d e f g      this answer ends at g
    page   a b c d e          every key merged from all who hold it; the next page begins after e

R owners of every partition in the page must have answered, or the scan is `unavailable`: a page
never leaves out a key silently. A partial scan returns the page anyway, with a list of the ranges
that had no quorum. Deleted keys are left out.

A scan is not a snapshot: writes that happen meanwhile may or may not appear.
"""

from __future__ import annotations

from collections.abc import Iterator

from kvctl_node.causality.dvvset import (
    Sibling,
    StoredObject,
    decode_object,
    encode_object,
    merge_objects,
)
from kvctl_node.causality.idempotency import decode_recent
from kvctl_node.config.data_centers import Level, majority
from kvctl_node.coordinator.base import (
    CoordinatingNode,
    Origin,
    Reply,
    RequestCoordinator,
    Unfinished,
)
from kvctl_node.coordinator.replica_plan import WHO_IS_AWAY
from kvctl_node.errors import CorruptRecordError, FailureKind
from kvctl_node.ports import Instant, Position
from kvctl_node.protocol.client_messages import ClientScan, ScanDone
from kvctl_node.protocol.peer_messages import ReplicaRefused, ReplicaScan, ReplicaScanReply
from kvctl_node.replication.replica.range_scan import PAGE_KEYS_MAX, THE_END, read_range
from kvctl_node.ring.partition_map import Row

_Copy = tuple[bytes, bytes]
"""(encoded object, its recent requests, encoded)."""


class ScanCoordinator(RequestCoordinator):
    """Coordinates one page; any node can."""

    def __init__(
        self, here: CoordinatingNode, request: ClientScan, origin: Origin, now: Instant
    ) -> None:
        super().__init__(here, origin, request.deadline_ms, now)
        self._request = request
        self._limit = max(1, min(request.limit, PAGE_KEYS_MAX))
        self._pages: dict[str, ReplicaScanReply] = {}
        self._waiting: set[str] = set()

    def start(self, now: Instant) -> None:
        here, request = self.here, self._request
        if not 0 <= request.partition < here.ring.map.partitions:
            self.fail(FailureKind.INVALID, f"unknown token range {request.partition}")
            return
        message = ReplicaScan(
            self.id,
            request.partition,
            request.key,
            request.prefix,
            self._limit,
            self.deadline_ms,
            request.conflicts_only,
        )
        for node in here.liveness.reachable_of(self._asked(here.ring.map.members)):
            if node != here.name:
                self._waiting.add(node)
                here.outbox.send(node, message)
        try:
            self._pages[here.name] = read_range(here.replica, message)
        except CorruptRecordError as error:
            here.outbox.record("scan_incomplete", reason=error.message)
        self._consider()

    def unfinished(self) -> list[Unfinished]:
        return [(self._request, self.origin)]

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if isinstance(message, ReplicaRefused):
            self.on_link_lost(sender, now)
        elif isinstance(message, ReplicaScanReply) and sender in self._waiting:
            self._waiting.remove(sender)
            self._pages[sender] = message
            self._consider()

    def on_link_lost(self, peer: str, now: Instant) -> None:
        if peer in self._waiting:
            self._waiting.remove(peer)
            self._consider()

    def on_deadline(self, now: Instant) -> None:
        self._waiting.clear()
        self._consider()

    def _consider(self) -> None:
        if self._waiting or self.done:
            return
        horizon = self._horizon()
        short = None if self._request.partial else next(self._ranges_without_quorum(horizon), None)
        if short is not None:
            self.fail(
                FailureKind.UNAVAILABLE,
                f"read quorum not met: fewer than R={self._r()} replicas of range {short} "
                "responded",
                hint=WHO_IS_AWAY,
            )
            return
        entries, horizon = self._merged_page(horizon)
        self.done = True
        page = (self.origin.request_id, tuple(entries), *(horizon or THE_END))
        if not self._request.partial:
            self.answer(ScanDone(*page))
            return
        name = self.here.name
        responded = (name, *sorted(self._pages.keys() - {name}))
        asked = self._asked(self.here.ring.map.members)
        unreachable = tuple(node for node in asked if node not in responded)
        without_quorum = tuple(self._ranges_without_quorum(horizon))
        self.answer(ScanDone(*page, without_quorum, responded, unreachable))

    @property
    def _stays_near(self) -> bool:
        """Whether its own data center is enough."""
        return self.here.quorum.level_of(self._request.r) != Level.QUORUM

    def _asked(self, row: Row) -> Row:
        return self.here.ring.near(row) if self._stays_near else row

    def _r(self) -> int:
        wanted = self._request.r
        if self._stays_near:
            return majority(len(self._asked(self.here.ring.map.owners[0])))
        return wanted if wanted > 0 else self.here.quorum.r

    def _horizon(self) -> Position | None:
        """As far as every answer is complete; None for the end of the circle."""
        ends = [Position(page.next_partition, page.next_key) for page in self._pages.values()]
        return min((end for end in ends if end != THE_END), default=None)

    def _ranges_without_quorum(self, horizon: Position | None) -> Iterator[int]:
        owners, needed = self.here.ring.map.owners, self._r()
        unproven = {node: frozenset(page.unproven) for node, page in self._pages.items()}
        doubtful = frozenset[int]().union(*unproven.values())
        last = len(owners) - 1 if horizon is None else horizon.partition
        enough: set[tuple[str, ...]] = set()
        for partition in range(self._request.partition, last + 1):
            group = self._asked(owners[partition])
            if partition in doubtful:
                if sum(partition not in unproven[one] for one in group if one in unproven) < needed:
                    yield partition
            elif group not in enough:
                if sum(node in self._pages for node in group) < needed:
                    yield partition
                else:
                    enough.add(group)

    def _merged_page(
        self, horizon: Position | None
    ) -> tuple[list[tuple[bytes, bytes]], Position | None]:
        """At most `limit` merged keys before the horizon, and where the next page starts."""
        copies: dict[Position, set[_Copy]] = {}
        for answer in self._pages.values():
            for partition, key, content, recent in answer.entries:
                place = Position(partition, key)
                if horizon is None or place < horizon:
                    copies.setdefault(place, set()).add((content, recent))
        page: list[tuple[bytes, bytes]] = []
        for place in sorted(copies):
            if len(page) == self._limit:
                return page, place
            content = self._shown(copies[place])
            if content:
                page.append((place.key, content))
        return page, horizon

    def _shown(self, copies: set[_Copy]) -> bytes:
        """The merged copies as the client asked for them, b"" if they are not to be shown."""
        merged, *others = map(decode_object, {content for content, _ in copies})
        if others:
            requests = [one for _, recent in copies for one in decode_recent(recent).applied]
            for other in others:
                merged = merge_objects(merged, other, requests)
        if merged.deleted:
            return b""
        if self._request.conflicts_only and len(merged.versions) < 2:
            return b""
        if self._request.keys_only:
            merged = _without_values(merged)
        return encode_object(merged)


def _without_values(stored: StoredObject) -> StoredObject:
    siblings = tuple(
        Sibling(one.actor, one.counter, None if one.value is None else b"", *one.request)
        for one in stored.siblings
    )
    return StoredObject(stored.context, siblings, stored.overtaken)
