"""The scan coordinator, which reads one page of a cluster-wide scan in (partition, key) order.

Every member holds many token ranges, so the coordinator requests a page from all reachable members
in parallel, starting at the same ring position. If the consistency level allows, it queries only
the local data center. Each response is complete up to some position, and the page ends at the
earliest of these positions, the *horizon*:

    n1     a b   d e          this response ends at e
    n2     a   c d e f g      this response ends at g
    page   a b c d e          each key is merged across replicas; the next page starts after e

**Stop hints.** Whatever a member reads beyond the horizon is discarded, and read again for the next
page. A member holds only a fraction of the ranges, so in a large cluster that would be most of its
response. A client therefore names a range at which it expects the page to be full
(`stop_partition`), and every member ends its response there. The hint cannot change a result:

* A member that stops there reports that position, never the end of the ring, just as if it had
  reached its limit. Each response is still complete up to the position that it reports.
* The coordinator only forwards the hint. It still queries every member, and derives the horizon and
  the quorums from the responses alone. A member may therefore ignore the hint.
* A member ignores a hint that is not beyond the page's first range, so every page makes progress.

**Digest reads.** If the client allows it, one replica sends each range and the others send only its
hash (see `scan_digests`). The rest of this description applies unchanged.

R replicas of every range in the page must respond, or the scan fails with `unavailable`, so a page
never silently omits a key. A partial scan returns the page anyway, with a list of the ranges that
had no quorum. It also returns the readable records of a replica that has corrupt ones. In a network
partition, some of the responses can come from another coordinator (see `scan_relay`).

Deleted and expired keys are omitted, but only the merge can tell which keys those are, so they
count toward each replica's limit. If they leave the page less than half full, the coordinator asks
again with a larger limit, up to `PAGE_KEYS_MAX`. A small page thus skips them as quickly as a large
one, yet reads few records where there are none.

**Complete scans**, which backups use, must see every acknowledged write, even one that fewer than W
primaries hold. Two more rules apply to them:

* The page fails if the nodes that did not respond could have acknowledged a write on their own.
* An extra round first collects the records of fallback nodes. A fallback drops its record after
  handing it off, so a single round could read the primaries too early and the fallback too late.

A scan is not a snapshot: concurrent writes may or may not appear.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from enum import Enum, auto
from itertools import chain

import msgspec

from kvctl_node.advice import Hint
from kvctl_node.config import QuorumMode
from kvctl_node.config.data_centers import ConsistencyLevel, majority
from kvctl_node.coordinator.base import (
    CoordinatingNode,
    Origin,
    Reply,
    RequestCoordinator,
    UnfinishedRequest,
)
from kvctl_node.coordinator.errors import unavailable
from kvctl_node.coordinator.scan_digests import DIGEST_RANGES_MAX, assign_hashes, find_unmatched
from kvctl_node.coordinator.scan_merge import client_view, group_by_key, merge_copies
from kvctl_node.coordinator.scan_relay import (
    NO_RELAY,
    Relay,
    decode_relay,
    entries_before,
    fit_entries,
)
from kvctl_node.errors import (
    CORRUPTION_HINT,
    UNREACHABLE_HINT,
    CorruptRecordError,
    FailureKind,
    ProtocolError,
)
from kvctl_node.ports import Instant, Position
from kvctl_node.protocol.client_messages import ClientScan, Failed, FailureCause, ScanDone
from kvctl_node.protocol.events import ScanIncomplete
from kvctl_node.protocol.peer_messages import (
    CORRUPT_RECORDS,
    ReplicaRefused,
    ReplicaScan,
    ReplicaScanReply,
    ScanEntry,
)
from kvctl_node.protocol.trace_messages import NEXT_ROUND
from kvctl_node.replication.replica.range_scan import END_OF_SCAN, PAGE_KEYS_MAX, read_range
from kvctl_node.ring.partition_map import ReplicaSet

_LIMIT_GROWTH = 8
"""The factor by which each round raises the replicas' limit. A page takes at most five rounds."""

MERGED_KEYS_MAX = 4096
"""The most keys in a page. This exceeds a replica's limit, as no replica holds all the ranges."""
ROUND_RECORDS_MAX = 40 * 1024
REPLICA_LIMIT_MIN = 512
"""The members of a large cluster share `ROUND_RECORDS_MAX`, which bounds the work of a merge, but
each may send at least this many records.
"""
MERGED_BYTES_MAX = 4 * 1024 * 1024
"""The size at which a page ends. The pages of many nodes could otherwise overflow a frame."""


class _Phase(Enum):
    """The round whose responses a scan is waiting for."""

    STRAYS = auto()
    """The extra round of a complete scan, which reads the fallback nodes. `RECORDS` follows."""
    RECORDS = auto()
    """Every node sends its records. The round repeats if a larger limit would fill the page."""
    DIGESTS = auto()
    """One replica sends each range, and the others its hash. If all match, the page is complete."""
    UNMATCHED = auto()
    """The round after `DIGESTS` that reads the ranges for which a hash did not suffice."""


class ScanCoordinator(RequestCoordinator):
    """Coordinator for one page of a scan. It can run on any node."""

    def __init__(
        self, here: CoordinatingNode, request: ClientScan, origin: Origin, now: Instant
    ) -> None:
        super().__init__(here, origin, request.deadline_ms, now)
        self._request = request
        self._started = now
        self._limit = max(1, min(request.limit, MERGED_KEYS_MAX))
        share = max(REPLICA_LIMIT_MIN, ROUND_RECORDS_MAX // len(here.ring.map.members))
        self._replica_limit_max = min(share, PAGE_KEYS_MAX)
        self._replica_limit = min(self._limit, self._replica_limit_max)
        self._pages: dict[str, ReplicaScanReply] = {}
        """The latest response of each node. Every round starts at the same position."""
        self._waiting: set[str] = set()
        self._phase = _Phase.STRAYS if self._reads_strays_first else _Phase.RECORDS
        self._earlier_pages: list[tuple[str, ReplicaScanReply]] = []
        """The first-round responses that a second round adds to. They do not count toward R."""
        self._missed_strays: set[str] = set()
        """The nodes that did not respond in the extra round of a complete scan."""
        self._relay = NO_RELAY
        self._hint: Hint = UNREACHABLE_HINT
        """The advice to give if too few replicas respond."""

    @property
    def _reads_strays_first(self) -> bool:
        ring = self.here.ring.map
        return self._request.complete and len(ring.members) > ring.n

    def start(self, now: Instant) -> None:
        here, request = self.here, self._request
        if not 0 <= request.partition < here.ring.map.partitions:
            self.fail(FailureKind.INVALID, f"unknown token range {request.partition}")
            return
        if request.relay:
            try:
                self._relay = decode_relay(request.relay, here.ring.map.hash)
            except ProtocolError as error:
                self.fail(FailureKind.INVALID, f"malformed scan relay: {error.message}")
                return
        nodes = here.liveness.filter_reachable(self._nodes_to_query(here.ring.map.members))
        if self._may_use_digests(now) and not self._expects_relay(nodes):
            self._phase = _Phase.DIGESTS
            self._query_digests(assign_hashes(here.ring, (here.name, *nodes), self._ranges), now)
        else:
            self._query(nodes, now)

    @property
    def _ranges(self) -> range:
        """The token ranges that the page can include if the replicas follow its stop hint."""
        first, stop = self._request.partition, self._request.stop_partition
        end = self.here.ring.map.partitions
        return range(first, stop if first < stop < end else end)

    def _may_use_digests(self, now: Instant) -> bool:
        here, request = self.here, self._request
        return (
            request.digests
            and not (request.complete or request.partial or request.conflicts_only or request.relay)
            and self._read_quorum() < len(self._nodes_to_query(here.ring.map.owners[0]))
            and len(self._ranges) <= DIGEST_RANGES_MAX
            and request.deadline_ms >= now.wall_ms + 2 * here.timing.replica_timeout_ms
            and not here.digest_backoff.is_paused(now)
        )

    def _expects_relay(self, reachable: Collection[str]) -> bool:
        """Return whether so many nodes are unreachable that a range may lack its quorum here."""
        ring = self.here.ring.map
        unreachable = len(self._nodes_to_query(ring.members)) - len(reachable)
        spare = len(self._nodes_to_query(ring.owners[0])) - self._read_quorum()
        return self._request.relay is not None and unreachable > spare

    def _query(self, nodes: Iterable[str], now: Instant) -> None:
        """Start a round in which `nodes` and this node send all their records."""
        self._send(dict.fromkeys((*nodes, self.here.name), self._replica_scan()), now)

    def _query_digests(self, hash_only: Mapping[str, Iterable[int]], now: Instant) -> None:
        """Start a round in which each of these nodes may omit the records of some ranges."""
        scans = {node: self._replica_scan(tuple(ranges)) for node, ranges in hash_only.items()}
        self._send(scans, now)

    def _replica_scan(self, hash_only: tuple[int, ...] | None = None) -> ReplicaScan:
        request = self._request
        return ReplicaScan(
            self.id,
            request.partition,
            request.key,
            request.prefix,
            self._replica_limit,
            self.deadline_ms,
            request.conflicts_only,
            self._phase is _Phase.STRAYS,
            request.keys_only,
            skip_corrupt=request.partial and not request.complete,
            stop_partition=request.stop_partition,
            hash_only=hash_only,
        )

    def _send(self, scans: Mapping[str, ReplicaScan], now: Instant) -> None:
        """Send each node its request, and read the local page if there is a request for it."""
        here = self.here
        for node, scan in scans.items():
            if node != here.name:
                self._waiting.add(node)
                here.outbox.send(node, scan)
        if here.name in scans:
            try:
                self._pages[here.name] = read_range(here.ring, here.replica, scans[here.name])
            except CorruptRecordError as error:
                here.outbox.record(ScanIncomplete(reason=error.message))
                self._hint = CORRUPTION_HINT
        self._check_progress(now)

    def unfinished_requests(self) -> list[UnfinishedRequest]:
        return [(self._request, self.origin)]

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        if isinstance(message, ReplicaRefused):
            if message.reason == CORRUPT_RECORDS:
                self._hint = CORRUPTION_HINT
            self.on_link_lost(sender, now)
        elif isinstance(message, ReplicaScanReply) and sender in self._waiting:
            self._waiting.remove(sender)
            self._pages[sender] = message
            self._check_progress(now)

    def on_link_lost(self, peer: str, now: Instant) -> None:
        if peer in self._waiting:
            self._waiting.remove(peer)
            self._check_progress(now)

    def on_deadline(self, now: Instant) -> None:
        self._waiting.clear()
        self._check_progress(now, may_retry=False)

    def _begin_main_round(self, now: Instant) -> None:
        """Query the nodes that reported their strays."""
        here = self.here
        self._phase = _Phase.RECORDS
        pages, self._pages = self._pages, {}
        self._earlier_pages = list(pages.items())
        self._missed_strays = set(here.ring.map.members) - pages.keys() - self._relay.strays_read
        if pages.keys() - self._relay.strays_read:  # The relayed nodes were read before these.
            self._relay = msgspec.structs.replace(self._relay, unproven={})
        self._renew_round(now)
        self._query(here.liveness.filter_reachable(tuple(pages)), now)

    def _compare_hashes(self, now: Instant) -> None:
        """Finish the page, after reading the omitted ranges for which a hash does not suffice."""
        here = self.here
        unmatched = find_unmatched(self._pages, self._horizon())
        if not unmatched:
            here.digest_backoff.on_match()
            self._finish_page(now, may_retry=False)
            return
        self._phase = _Phase.UNMATCHED
        self._earlier_pages = [(node, self._pages.pop(node)) for node in unmatched]
        self._renew_round(now)
        hash_only = {
            node: [partition for partition in self._ranges if partition not in unmatched[node]]
            for node in here.liveness.filter_reachable(tuple(unmatched))
        }
        self._query_digests(hash_only, now)

    def _renew_round(self, now: Instant) -> None:
        """Give the second round a new ID and a new replica timeout.

        Under the same ID, a duplicate of a first reply would pass for the records that it omitted.
        """
        self.id += NEXT_ROUND
        latest_ms = now.wall_ms + self.here.timing.replica_timeout_ms
        self.began, self.deadline_ms = now, min(self._request.deadline_ms, latest_ms)

    def _check_progress(self, now: Instant, *, may_retry: bool = True) -> None:
        if self._waiting or self.done:
            return
        match self._phase:
            case _Phase.STRAYS:
                self._begin_main_round(now)
            case _Phase.RECORDS:
                self._finish_page(now, may_retry=may_retry)
            case _Phase.DIGESTS:
                self._compare_hashes(now)
            case _Phase.UNMATCHED:
                self.here.digest_backoff.on_second_round(self._started, now)
                self._finish_page(now, may_retry=False)

    def _finish_page(self, now: Instant, *, may_retry: bool) -> None:
        """Respond or fail. With `may_retry`, read a sparse page again with a larger limit."""
        entries, horizon = self._merged_page(self._horizon())
        failure = self._find_failure(horizon)
        silent = () if failure is None else self._relay_targets()
        if failure is not None and not silent:
            self.reject(failure)
            return
        if may_retry and 2 * len(entries) < self._limit and (nodes := self._nodes_to_retry()):
            self._replica_limit = min(_LIMIT_GROWTH * self._replica_limit, self._replica_limit_max)
            self._query(nodes, now)
            return
        if failure is not None:
            self.reject(self._add_relay(failure, silent))
            return
        self.done = True
        page = (self.origin.request_id, tuple(entries), *(horizon or END_OF_SCAN))
        if not self._request.partial:
            self.respond(ScanDone(*page))
            return
        name = self.here.name
        responded = (name, *sorted(self._pages.keys() - {name}))
        queried = self._nodes_to_query(self.here.ring.map.members)
        unreachable = tuple(node for node in queried if node not in responded)
        without_quorum = tuple(self._ranges_without_quorum(horizon, self._all_unproven()))
        self.respond(ScanDone(*page, without_quorum, responded, unreachable))

    def _find_failure(self, horizon: Position | None) -> Failed | None:
        """Return the failure for a page that lacks responses, or None if it has enough."""
        request = self._request
        short = self._ranges_without_quorum(horizon, self._all_unproven())
        if not request.partial and (partition := next(short, None)) is not None:
            cause = FailureCause.SCAN_WITHOUT_QUORUM
            message = (
                f"read quorum not met: fewer than R={self._read_quorum()} replicas of range "
                f"{partition} responded"
            )
        elif request.complete and (unseen := self._unseen_write_quorum(horizon)):
            cause = FailureCause.SCAN_INCOMPLETE
            message = (
                f"cannot read every acknowledged write: {', '.join(unseen)} did not respond, and "
                "may hold writes that no other node has"
            )
        elif (partition := self._find_range_to_relay(horizon)) is not None:
            cause = FailureCause.SCAN_WITHOUT_QUORUM
            message = (
                f"read quorum not met: no node reaches enough replicas of range {partition}, and "
                f"{', '.join(self._unread_nodes())} may hold its latest writes"
            )
        else:
            return None
        return unavailable(self.origin.request_id, message, cause, self._hint)

    def _find_range_to_relay(self, horizon: Position | None) -> int | None:
        """Return a range that no coordinator has served, and that unread nodes can write."""
        request, owners = self._request, self.here.ring.map.owners
        if request.relay is None or request.complete or not (unread := {*self._unread_nodes()}):
            return None
        served = self._relay.served | self._served_ranges(horizon)
        for partition in self._ranges_until(horizon):
            if partition not in served and any(
                len(unread.intersection(nodes)) >= needed
                for nodes, needed in self._write_quorums(owners[partition])
            ):
                return partition
        return None

    def _unread_nodes(self) -> tuple[str, ...]:
        """Return the running nodes of which neither this node nor the relay has a response."""
        here, read = self.here, self._pages.keys() | self._relay.unproven.keys()
        queried = self._nodes_to_query(here.ring.map.members)
        return tuple(
            node for node in queried if node in here.liveness.connected and node not in read
        )

    def _relay_targets(self) -> tuple[str, ...]:
        """Return the unread nodes, if this node can add to the relay.

        A digest read cannot, because a merge needs the idempotency logs that its hashes omit. Nor
        can a node with another partition map. Every relay thus has more than the one before.
        """
        received = self._request.relay
        if received is None or self._phase is not _Phase.RECORDS:
            return ()
        if received and self._relay.ring_hash != self.here.ring.map.hash:
            return ()
        if self._pages.keys() <= self._relay.unproven.keys():
            return ()
        return tuple(sorted(self._unread_nodes(), key=lambda node: node not in self._missed_strays))

    def _add_relay(self, failure: Failed, silent: tuple[str, ...]) -> Failed:
        """Return `failure` with all responses so far, unless they are too large for a request."""
        here, horizon = self.here, self._horizon()
        bytes_max = min(MERGED_BYTES_MAX, here.limits.frame_bytes_max // 4)
        strays_read = {*here.ring.map.members} - self._missed_strays
        relay = Relay(
            here.ring.map.hash,
            *fit_entries(self._copies(horizon), horizon, bytes_max),
            unproven=self._all_unproven(),
            served=self._relay.served | self._served_ranges(horizon),
            strays_read=frozenset(strays_read if self._reads_strays_first else ()),
        )
        encoded = msgspec.msgpack.encode(relay, order="deterministic")
        if len(encoded) > here.limits.message_bytes_max // 2:
            return failure
        return msgspec.structs.replace(failure, relay=encoded, silent=silent)

    def _nodes_to_retry(self) -> list[str]:
        """Return the nodes whose responses a much larger limit would extend."""
        if 2 * self._replica_limit > self._replica_limit_max or self._horizon() == self._relay.end:
            return []
        return [
            node
            for node, page in self._pages.items()
            if len(page.entries) >= self._replica_limit
            and Position(page.next_partition, page.next_key) != END_OF_SCAN
        ]

    @property
    def _is_dc_local(self) -> bool:
        """Whether the consistency level limits the scan to the local data center."""
        level = self.here.quorum.reads[self._request.r].level
        return level is not ConsistencyLevel.QUORUM and not self._request.complete

    def _nodes_to_query(self, nodes: ReplicaSet) -> ReplicaSet:
        return self.here.ring.in_local_dc(nodes) if self._is_dc_local else nodes

    def _read_quorum(self) -> int:
        if self._is_dc_local:
            return majority(len(self._nodes_to_query(self.here.ring.map.owners[0])))
        return self.here.quorum.reads[self._request.r].count

    def _all_pages(self) -> list[ReplicaScanReply]:
        return [*(page for _, page in self._earlier_pages), *self._pages.values()]

    def _unproven_ranges(self) -> dict[str, set[int]]:
        """Return the ranges in which each node that responded to this one is not authoritative.

        The second round of a digest read does not repeat the ranges that the first one covered.
        """
        unproven = {node: set(page.unproven) for node, page in self._pages.items()}
        if self._phase is _Phase.UNMATCHED:
            for node, page in self._earlier_pages:
                if node in unproven:
                    unproven[node].update(page.unproven)
        return unproven

    def _all_unproven(self) -> dict[str, set[int]]:
        """Return the same for every node that counts, including those in the relay."""
        return self._relay.unproven | self._unproven_ranges()

    def _horizon(self) -> Position | None:
        """Return the position up to which all responses are complete (None: end of the ring)."""
        ends = [Position(page.next_partition, page.next_key) for page in self._all_pages()]
        return min((end for end in (*ends, self._relay.end) if end != END_OF_SCAN), default=None)

    def _ranges_until(self, horizon: Position | None) -> range:
        end = self.here.ring.map.partitions if horizon is None else horizon.partition + 1
        return range(self._request.partition, end)

    def _served_ranges(self, horizon: Position | None) -> set[int]:
        """Return the ranges for which the responses to this node are all that the page needs."""
        if self._request.complete:
            return set()
        short = self._ranges_without_quorum(horizon, self._unproven_ranges())
        served = set(self._ranges_until(horizon)).difference(short)
        return served - {*filter(self._lacks_pending, served & self.here.ring.moving.keys())}

    def _lacks_pending(self, partition: int) -> bool:
        """Return whether the responses lack a write quorum of a moving range's other set."""
        ring = self.here.ring
        replicas = self._nodes_to_query(ring.moving[partition])
        needed = ring.second_set_w(replicas, self.here.quorum.w)
        if self._is_dc_local:
            needed = majority(len(replicas))
        return len(self._pages.keys() & replicas) < needed

    def _ranges_without_quorum(
        self, horizon: Position | None, unproven: Mapping[str, set[int]]
    ) -> Iterator[int]:
        """Yield the ranges in which the nodes of `unproven` are no read quorum."""
        owners, needed = self.here.ring.map.owners, self._read_quorum()
        unverified = frozenset[int]().union(*unproven.values())
        satisfied: set[tuple[str, ...]] = set()
        for partition in self._ranges_until(horizon):
            group = self._nodes_to_query(owners[partition])
            if partition in unverified:
                if (
                    sum(
                        partition not in unproven[replica]
                        for replica in group
                        if replica in unproven
                    )
                    < needed
                ):
                    yield partition
            elif group not in satisfied:
                if sum(node in unproven for node in group) < needed:
                    yield partition
                else:
                    satisfied.add(group)

    def _unseen_write_quorum(self, horizon: Position | None) -> Collection[str]:
        """Return the unresponsive nodes that may hold the only copies of a write in the page.

        The other nodes that acknowledged such a write may have lost their data since.
        """
        ring, unproven = self.here.ring, self._all_unproven()
        silent = self._missed_strays | (set(ring.map.members) - unproven.keys())
        if silent <= ring.lost:
            return ()
        for partition in self._ranges_until(horizon):
            unseen = silent.union(node for node in unproven if partition in unproven[node])
            for nodes, needed in self._write_quorums(ring.map.owners[partition]):
                holders = unseen.intersection(nodes)
                if len(holders) >= needed and (awaited := (holders & silent) - ring.lost):
                    return sorted(awaited)
        return ()

    def _write_quorums(self, owners: ReplicaSet) -> Iterator[tuple[Collection[str], int]]:
        """Yield each group of nodes that can acknowledge a write by default, and how many must."""
        ring, quorum = self.here.ring, self.here.quorum
        nodes = ring.map.members if quorum.mode is QuorumMode.SLOPPY else owners
        dcs = ring.dc_by_node
        if dcs and quorum.level is not ConsistencyLevel.QUORUM:
            needed = {dc: majority(n) for dc, n in Counter(dcs[node] for node in owners).items()}
            if quorum.level is ConsistencyLevel.LOCAL:
                for dc, count in needed.items():
                    yield [node for node in nodes if dcs[node] == dc], count
            else:
                yield nodes, sum(needed.values())
        else:
            yield nodes, quorum.w
        if ring.linearizable:
            yield owners, majority(len(owners))

    def _copies(self, horizon: Position | None) -> list[ScanEntry]:
        """Return the records before the horizon that the page is merged from."""
        own = chain.from_iterable(
            entries_before(page.entries, horizon) for page in self._all_pages()
        )
        if self._relay is NO_RELAY:
            return list(own)
        return self._relay.combine(own, self._served_ranges(horizon), horizon)

    def _merged_page(
        self, horizon: Position | None
    ) -> tuple[list[tuple[bytes, bytes]], Position | None]:
        """Return up to `limit` merged keys before the horizon, and the start of the next page."""
        entries, divergent = group_by_key(self._copies(horizon))
        page: list[tuple[bytes, bytes]] = []
        size_bytes = 0
        for entry in entries:
            if len(page) == self._limit or size_bytes >= MERGED_BYTES_MAX:
                return page, Position(entry.partition, entry.key)
            copies = divergent.get(entry.key)
            merged = merge_copies(copies) if copies else entry.content
            content = client_view(merged, self._request, self.began.wall_ms)
            if content:
                page.append((entry.key, content))
                size_bytes += len(content)
        return page, horizon
