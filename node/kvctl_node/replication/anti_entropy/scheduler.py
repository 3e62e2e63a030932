"""The anti-entropy scheduler, which decides when to run an exchange and with which peer.

Exchanges have these triggers:

* **background**: periodically for every pair of nodes, and soon after a peer becomes reachable
  again. The node whose name sorts first initiates. A key is repaired only if it still differs after
  a pause.
* **command**: an operator requested the exchange. Differences are merged immediately in both
  directions.
* **rebuild**, **move**, **doubt**: this node may be missing data (see
  `bootstrap.streaming_tracker`), and streams it from one replica at a time.

A more urgent exchange preempts a background exchange. In slow motion, hint delivery and streaming
anywhere in the cluster also postpone it (see `pacing`).

The scheduler also builds the Merkle tree in slices, at startup and periodically afterward.

Hinted handoff and read repair bring most replicas back in sync within seconds. Anti-entropy covers
what they miss: lost disks, dropped hints, and keys that are never read. Source: DeCandia et al.,
"Dynamo", SOSP 2007, section 4.7.
"""

import random
from collections.abc import Callable, Sequence
from typing import Any

from msgspec.structs import replace

from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_order import sort_names
from kvctl_node.membership.peer_health_check import PeerLiveness
from kvctl_node.ports import Instant
from kvctl_node.ports.outbox import Outbox, format_event_keys
from kvctl_node.ports.pacing import ClientActivity
from kvctl_node.protocol.admin_messages import ComparisonRow, is_notable
from kvctl_node.protocol.events import KeysRepaired, MerkleBuilt, MerkleRound
from kvctl_node.protocol.repair_messages import MerkleKeysReply, MerkleReply, RepairKeysReply
from kvctl_node.protocol.status import NodeSnapshot, StreamingStatus
from kvctl_node.replication.anti_entropy.exchange import Exchange
from kvctl_node.replication.anti_entropy.exchange_plan import (
    ExchangeContext,
    ExchangeMode,
    ExchangePlan,
    RepairRateLimiter,
)
from kvctl_node.replication.anti_entropy.merkle_pair import PairTree, shared_partitions
from kvctl_node.replication.anti_entropy.pacing import ExchangePacing
from kvctl_node.replication.anti_entropy.progress import StreamingMeter
from kvctl_node.replication.anti_entropy.responder import AntiEntropyResponder
from kvctl_node.replication.bootstrap.sstable_quarantine import Quarantine
from kvctl_node.replication.bootstrap.streaming_tracker import StreamingTracker
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.slow_motion import SlowMotion
from kvctl_node.topology.active_ring import ActiveRing

POLL_INTERVAL_S = 0.5
"""How often the scheduler checks for exchanges to start when nothing else is due."""
SLICE_KEYS = 128
SLICE_INTERVAL_S = 0.005
"""The interval between slices of the tree build, which leaves time for requests."""
RECONNECT_DELAY_S = 5.0
"""The delay before an exchange with a peer that has returned, so that hints arrive first."""
RETRY_DELAY_S = 1.0
"""The delay before streaming again from a peer that could not supply everything."""
RESULTS_KEPT_MAX = 256
"""The number of finished exchanges that `repair_status` can still report."""


class AntiEntropyScheduler:
    """The scheduler for all anti-entropy exchanges of one node."""

    def __init__(
        self,
        config: ClusterConfig,
        ring: ActiveRing,
        replica: Replica,
        liveness: PeerLiveness,
        outbox: Outbox,
        rng: random.Random,
        *,
        streaming_tracker: StreamingTracker,
        quarantine: Quarantine,
        handoff: HintedHandoff,
        slow_motion: SlowMotion,
        clients: ClientActivity,
    ) -> None:
        self._config = config.repair
        self._ring = ring
        self._replica = replica
        self._authority = replica.authority
        self._liveness = liveness
        self._outbox = outbox
        self._rng = rng
        self._streaming_tracker = streaming_tracker
        self._quarantine = quarantine
        self._handoff = handoff
        self._tree = replica.merkle
        rate = RepairRateLimiter(
            keys_per_s=self._config.keys_per_s, bytes_per_s=self._config.bytes_per_s
        )
        self._slow_motion = slow_motion
        self._meter = StreamingMeter(ring, replica)
        self._pacing = ExchangePacing(slow_motion, self._meter)
        self._context = ExchangeContext(
            config, ring, replica, liveness, outbox, rate, self._pacing, clients
        )
        self._responder = AntiEntropyResponder(ring, replica, outbox, self.pair_with, clients)
        self._pairs: dict[str, PairTree] = {}
        self._partners = self._find_partners()
        self._running: dict[str, Exchange] = {}
        """The running exchange with each peer."""
        self._results: dict[int, ComparisonRow] = {}
        """The final status of each finished exchange by session ID, oldest first."""
        self._last_success_ms: dict[str, int] = {}
        self._due_s: dict[str, float] = {}
        """When the next background exchange with each reachable peer is due."""
        self._retry_s: dict[str, float] = {}
        """The earliest time at which each peer may be used as a streaming source again."""
        self._next_slice_s = 0.0
        self._next_poll_s = 0.0
        self._next_tree_rebuild_s = 0.0
        self._has_orphans = False
        """Whether the last tree build found orphaned hints that a full disk could not queue."""

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {
            **self._responder.handlers(),
            MerkleReply: self.on_reply,
            MerkleKeysReply: self.on_reply,
            RepairKeysReply: self.on_reply,
        }

    def pair_with(self, peer: str) -> PairTree:
        """Return this node's tree over the partitions that it shares with `peer`."""
        pair = self._pairs.get(peer)
        if pair is None:
            pair = PairTree(
                self._tree, shared_partitions(self._ring.write_replicas, self._ring.name, peer)
            )
            self._pairs[peer] = pair
        return pair

    def _find_partners(self) -> list[str]:
        """Return the peers with which this node initiates the background exchanges."""
        name = self._ring.name
        sharing = {peer for row in self._ring.write_replicas if name in row for peer in row}
        return [peer for peer in self._ring.peers() if peer > name and peer in sharing]

    # ------------------------------------------------------------ scheduling

    def start(self, now: Instant) -> None:
        """Start building the Merkle tree. Call this once, before the first tick."""
        self._start_tree_rebuild(now)

    def _start_tree_rebuild(self, now: Instant) -> None:
        self._has_orphans = False
        self._next_tree_rebuild_s = now.monotonic_s + self._config.rebuild_interval_ms / 1000
        self._tree.schedule_rebuild(0, self._tree.partitions)

    def on_new_ring(self, now: Instant) -> None:
        """Interrupt all exchanges and drop the pair trees, because the shared ranges changed."""
        for peer in list(self._running):
            self._interrupt(peer, "the ring changed", now)
        self._pairs.clear()
        self._partners = self._find_partners()
        self._retry_s.clear()
        self._next_poll_s = 0.0

    def on_peer_reachable(self) -> None:
        """If this node has ranges to bootstrap, look for a streaming source immediately."""
        if self._streaming_tracker.streaming:
            self._next_poll_s = 0.0

    def next_s(self) -> float:
        """Return the monotonic time at which `on_tick` is next due."""
        next_s = self._next_poll_s
        if self._tree.is_building:
            next_s = min(next_s, self._next_slice_s)
        for exchange in self._running.values():
            next_s = min(next_s, exchange.wake_s)
        return next_s

    def on_tick(self, now: Instant) -> None:
        """Continue the tree build, advance running exchanges, and start any that are due."""
        if self._streaming_tracker.on_tick(now):
            self._next_poll_s = 0.0
        if now.monotonic_s < self.next_s():
            return
        if self._tree.is_building and now.monotonic_s >= self._next_slice_s:
            self._build_slice(now)
        for exchange in list(self._running.values()):
            exchange.on_tick(now)
            self._collect_if_finished(exchange, now)
        if now.monotonic_s >= self._next_poll_s:
            self._next_poll_s = now.monotonic_s + POLL_INTERVAL_S
            self._start_due_exchanges(now)

    def _build_slice(self, now: Instant) -> None:
        self._next_slice_s = now.monotonic_s + SLICE_INTERVAL_S
        entries = self._tree.build_slice(self._replica.storage, SLICE_KEYS)
        self._replica.conflicts.on_scanned(entries)
        self._has_orphans |= not self._handoff.requeue_orphans(entries, now)
        if self._tree.is_building:
            return
        self._replica.conflicts.on_scan_complete()
        self._next_poll_s = 0.0
        drifted, self._tree.drifted = self._tree.drifted, []
        self._outbox.record(
            MerkleBuilt(
                keys=self._tree.key_count(),
                damaged=len(self._tree.corrupt),
                drifted=len(drifted),
            )
        )

    def _start_due_exchanges(self, now: Instant) -> None:
        """Start the exchanges that are due with reachable peers.

        Streaming waits while an SSTable is quarantined, because that table's data may yet be
        discarded.
        """
        self._quarantine.poll()
        self._sample_streaming(now)
        may_requeue = self._has_orphans and self._replica.storage.accepts_writes()
        if may_requeue or now.monotonic_s >= self._next_tree_rebuild_s:
            self._start_tree_rebuild(now)
        is_urgent = any(item.plan.trigger != "background" for item in self._running.values())
        trigger = self._streaming_tracker.trigger
        if trigger is not None and not self._authority.quarantined_tables and not is_urgent:
            peer = self._streaming_tracker.choose_streaming_source(self._available_sources(now))
            if peer:
                self._start_exchange(ExchangePlan(peer, ExchangeMode.REPAIR, trigger), now)
        is_streaming = self._streaming_exchange() is not None
        self._slow_motion.announce(is_recovering=is_streaming or self._handoff.is_delivering)
        # Only one background exchange runs at a time, so start with the most overdue peer.
        for peer in sorted(self._partners, key=lambda item: self._due_s.get(item, 0.0)):
            if self._liveness.can_reach(peer):
                self._maybe_start_background(peer, now)
            else:
                self._due_s.pop(peer, None)

    def _available_sources(self, now: Instant) -> list[str]:
        """Return the peers that this node may stream from now."""
        return [
            peer
            for peer in self._ring.peers()
            if self._liveness.can_reach(peer) and now.monotonic_s >= self._retry_s.get(peer, 0.0)
        ]

    def _maybe_start_background(self, peer: str, now: Instant) -> None:
        interval_s = self._config.compare_interval_ms / 1000
        if not interval_s:
            return
        if self._ring.moving:
            return  # incoming replicas are already streaming the data
        due_s = self._due_s.get(peer)
        if due_s is None:
            # Stagger the exchanges, so that they do not all start together after a cluster restart.
            delay_s = RECONNECT_DELAY_S * (1 + self._stagger(peer))
            self._due_s[peer] = now.monotonic_s + min(delay_s, interval_s)
        elif now.monotonic_s >= due_s and not self._running:
            if self._pacing.postpones_background(due_s, now.monotonic_s):
                return
            self._due_s[peer] = now.monotonic_s + interval_s
            self._start_exchange(ExchangePlan(peer, ExchangeMode.BACKGROUND, "background"), now)

    def _stagger(self, peer: str) -> float:
        """Return a fraction from 0 to 1 that staggers the exchange with a peer that has returned.

        Each node of one data center thereby starts with a different node of the other. If they all
        started with the same node, they would all send it the same keys.
        """
        dc_by_node = self._ring.dc_by_node
        peer_dc_nodes, local_dc_nodes = (
            [
                node
                for node in self._ring.map.members
                if dc_by_node.get(node) == dc_by_node.get(name)
            ]
            for name in (peer, self._ring.name)
        )
        offset = peer_dc_nodes.index(peer) - sum(node < self._ring.name for node in local_dc_nodes)
        return (offset % len(peer_dc_nodes) + self._rng.random()) / len(peer_dc_nodes)

    # ------------------------------------------------------------ exchanges

    def _start_exchange(self, plan: ExchangePlan, now: Instant) -> int:
        """Start an exchange, preempting any other with the same peer. Return its session ID."""
        self._interrupt(plan.peer, "preempted by a higher-priority repair", now)
        exchange = Exchange(self._context, plan, self.pair_with(plan.peer))
        self._running[plan.peer] = exchange
        exchange.on_tick(now)
        self._collect_if_finished(exchange, now)
        return exchange.id

    def _interrupt(self, peer: str, reason: str, now: Instant) -> None:
        running = self._running.get(peer)
        if running is not None:
            running.interrupt(reason)
            self._collect_if_finished(running, now)

    def on_reply(
        self, sender: str, message: MerkleReply | MerkleKeysReply | RepairKeysReply, now: Instant
    ) -> None:
        """Pass a reply to the running exchange with its sender."""
        exchange = self._running.get(sender)
        if exchange is not None:
            try:
                exchange.on_reply(message, now)
            finally:
                self._collect_if_finished(exchange, now)

    def _collect_if_finished(self, exchange: Exchange, now: Instant) -> None:
        """Record and log the result of an exchange if it has finished."""
        if not exchange.finished:
            return
        peer, is_streaming = exchange.plan.peer, exchange.plan.is_streaming
        del self._running[peer]
        if is_streaming or not exchange.succeeded:
            self._retry_s[peer] = now.monotonic_s + RETRY_DELAY_S
        if is_streaming:
            self._next_poll_s = 0.0  # streaming from the next replica can start immediately
        if exchange.succeeded:
            self._last_success_ms[peer] = now.wall_ms
        if exchange.closing is not None and not self._authority.quarantined_tables:
            if self._streaming_tracker.trigger:
                self._replica.promises.raise_floor(exchange.closing.ballot_ceiling)
            self._streaming_tracker.on_exchange_complete(peer, exchange.id, exchange.closing)
        if is_streaming:
            unproven = exchange.closing.unproven if exchange.closing else ()
            self._meter.on_streamed(set(exchange.partitions_passed).difference(unproven))
            self._sample_streaming(now)
        row = exchange.progress(self._last_success_ms.get(peer))
        self._results[exchange.id] = row
        if len(self._results) > RESULTS_KEPT_MAX:
            del self._results[next(iter(self._results))]
        self._outbox.record(
            MerkleRound(
                peer=peer,
                trigger=row.trigger,
                state=row.state,
                partitions=row.partitions,
                leaves_differing=row.leaves_differing,
                keys_differing=row.keys_differing,
                keys_repaired=row.keys_repaired,
                bytes=row.bytes,
                full_copy_bytes=row.full_copy_bytes,
            )
        )
        if row.keys_repaired:
            keys = format_event_keys(exchange.repaired_keys)
            self._outbox.record(
                KeysRepaired(peer, row.keys_repaired, exchange.repaired_tombstones, keys)
            )

    # ------------------------------------------------------------ status and commands

    @property
    def rebuild_status(self) -> str:
        """The cause of the rebuild, for status messages. It is empty if no rebuild is running."""
        loss = self._authority.data_loss
        if loss is not None:
            return loss.reason.value
        return (
            "it may have lost votes on linearizable keys"
            if self._authority.voting.suspended
            else ""
        )

    def _streaming_exchange(self) -> Exchange | None:
        return next((item for item in self._running.values() if item.plan.is_streaming), None)

    def _streaming_position(self) -> tuple[set[int], Sequence[int]]:
        """Return the partitions that are behind, and those that the running exchange has passed."""
        exchange = self._streaming_exchange()
        behind = self._streaming_tracker.streaming.union(self._authority.rebuilding)
        return behind, () if exchange is None else exchange.partitions_passed

    def _sample_streaming(self, now: Instant) -> None:
        self._meter.update(now, *self._streaming_position())

    def streaming_status(self) -> StreamingStatus | None:
        """Return the progress of the running or latest rebuild or bootstrap, if there is one."""
        status = self._meter.status(*self._streaming_position())
        if status is None or not status.partitions_left:
            return status
        exchange = self._streaming_exchange()
        if exchange is None or not exchange.is_advancing:
            status = replace(status, keys_per_s=0)  # Client writes still add to `keys_done`.
        source = "" if exchange is None else exchange.plan.peer
        return replace(status, source=source, waiting=self._streaming_obstacle(source))

    def _streaming_obstacle(self, source: str) -> str:
        """Return why streaming cannot continue, or "" if nothing prevents it."""
        if not self._replica.storage.has_space():
            return "its disk is full"
        if not self._replica.storage.accepts_writes():
            return "too many of its memtables are waiting to be flushed"
        if not self._authority.knows_ring:
            return "it has not learned the ring from its peers yet"
        if self._authority.needs_disk_check:
            return "its disk must pass the stale-disk check first"
        if self._authority.quarantined_tables:
            return "it has corrupt SSTables"
        if source and self._liveness.can_reach(source):
            return ""
        sources = sort_names(self._streaming_tracker.remaining_sources() - self._ring.lost)
        if sources and not any(map(self._liveness.can_reach, sources)):
            return f"it cannot reach {', '.join(sources)}"
        return ""

    def fill_in(self, snapshot: NodeSnapshot) -> None:
        """Add the rebuild, verification and quarantine state to a node snapshot."""
        snapshot.rebuilding = self.rebuild_status
        snapshot.unproven_partitions = len(self._authority.rebuilding)
        snapshot.unproven = tuple(self._authority.rebuilding)
        snapshot.streaming = self.streaming_status()
        snapshot.slow_motion = self._slow_motion.is_on
        snapshot.doubted_copies = len(self._authority.unverified_keys)
        snapshot.quarantine_kept = self._quarantine.kept_reason or ""

    def status_rows(self, sessions: Sequence[int] | None) -> tuple[ComparisonRow, ...]:
        """Return the status of these sessions.

        If `sessions` is None, return the latest session with each peer. The latest notable one and
        the latest one that found differences precede it, so that an observer sees their results
        even if a routine exchange follows at once.
        """
        running = {
            exchange.id: exchange.progress(self._last_success_ms.get(peer))
            for peer, exchange in self._running.items()
        }
        known = self._results | running
        if sessions is None:
            latest = {row.b: session for session, row in known.items()}
            notable = {row.b: session for session, row in known.items() if is_notable(row)}
            differing = {row.b: session for session, row in known.items() if row.keys_differing}
            sessions = [
                session
                for peer, last in sorted(latest.items())
                for session in sorted({differing.get(peer, last), notable.get(peer, last), last})
            ]
        return tuple(known[session] for session in sessions if session in known)

    def start_manual_exchange(
        self, peer: str, mode: ExchangeMode, now: Instant, partition: int | None = None
    ) -> int:
        """Start an exchange for an operator, or reuse an identical one. Return its session ID."""
        running = self._running.get(peer)
        if running is not None and (running.plan.mode, running.plan.partition) == (mode, partition):
            return running.id
        return self._start_exchange(ExchangePlan(peer, mode, "command", partition), now)

    def check_invariants(self) -> None:
        """Assert that each peer has at most one running exchange, and that none has finished."""
        assert all(
            peer == exchange.plan.peer and not exchange.finished
            for peer, exchange in self._running.items()
        )
        self._streaming_tracker.check_invariants()
        self._authority.check_invariants()
