"""Anti-entropy: when this node compares itself with which other, and why.

* **background**: every pair now and then, and soon after a peer was reachable again. The node
  whose name comes first asks. Only what differs twice, with a pause between, is repaired.
* **command**: an operator asked; differences are merged both ways at once.
* **rebuild**, **move**, **doubt**: this node may lack something (`filling`). The owners take turns.

A comparison that is more urgent takes the place of one in the background.

It also builds the Merkle tree, a slice at a time, on start and again now and then.

Hints and read repair bring most replicas together within seconds. Anti-entropy is for what they
miss: lost disks, dropped hints, keys that nobody reads. Source: DeCandia et al., "Dynamo", SOSP
2007, section 4.7.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import Any

from kvctl_node.config import ClusterConfig
from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.ports import Instant
from kvctl_node.ports.outbox import Outbox, names_of
from kvctl_node.protocol.admin_messages import ComparisonRow
from kvctl_node.protocol.repair_messages import MerkleKeysReply, MerkleReply, RepairKeysReply
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.replication.anti_entropy.exchange import Comparison
from kvctl_node.replication.anti_entropy.exchange_plan import (
    CompareMode,
    ComparingNode,
    ComparisonPlan,
    RepairRate,
)
from kvctl_node.replication.anti_entropy.merkle_pair import PairTree, shared_partitions
from kvctl_node.replication.anti_entropy.responder import AntiEntropyAnswers
from kvctl_node.replication.bootstrap.quarantine import Quarantine
from kvctl_node.replication.bootstrap.rebuild import Filling
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.topology.active import RingInForce

LOOK_AROUND_S = 0.5
"""How often peers are looked at when nothing else is due."""
SLICE_KEYS = 128
SLICE_INTERVAL_S = 0.005
"""A slice of the tree's build costs about a millisecond and leaves the loop four."""
AFTER_RETURN_S = 5.0
"""Pause before a comparison with a peer that has returned, so that hints are delivered first."""
AGAIN_S = 1.0
"""Pause before a peer is compared with again that could not tell everything."""
RESULTS_KEPT_MAX = 256
"""Finished comparisons that `repair_status` still finds."""
_TOLD = (
    "trigger",
    "state",
    "partitions",
    "leaves_differing",
    "keys_differing",
    "keys_repaired",
    "bytes",
    "full_copy_bytes",
)
"""What an event says of a comparison."""


class AntiEntropy:
    """All comparisons of one node."""

    def __init__(
        self,
        config: ClusterConfig,
        ring: RingInForce,
        replica: Replica,
        liveness: PeerLiveness,
        outbox: Outbox,
        rng: random.Random,
        *,
        filling: Filling,
        quarantine: Quarantine,
    ) -> None:
        self._config = config.repair
        self._ring = ring
        self._replica = replica
        self._liveness = liveness
        self._outbox = outbox
        self._rng = rng
        self.filling = filling
        self._quarantine = quarantine
        self._tree = replica.merkle
        rate = RepairRate(keys_per_s=self._config.keys_per_s, bytes_per_s=self._config.bytes_per_s)
        self._here = ComparingNode(config, ring, replica, liveness, outbox, rate)
        self._answers = AntiEntropyAnswers(ring, replica, outbox, self.pair_with)
        self._pairs: dict[str, PairTree] = {}
        self._running: dict[str, Comparison] = {}
        """Peer → the comparison under way with it."""
        self._results: dict[int, ComparisonRow] = {}
        """Session → its last row, oldest first."""
        self._last_success_ms: dict[str, int] = {}
        self._due_s: dict[str, float] = {}
        """Peer → when the next comparison in the background is due; only reachable ones."""
        self._again_s: dict[str, float] = {}
        """Peer → when it may be asked again for what this node lacks."""
        self._next_slice_s = 0.0
        self._look_s = 0.0
        self._read_all_s = 0.0

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {
            **self._answers.handlers(),
            MerkleReply: self.on_reply,
            MerkleKeysReply: self.on_reply,
            RepairKeysReply: self.on_reply,
        }

    def pair_with(self, peer: str) -> PairTree:
        """This node's tree over what it shares with the peer."""
        pair = self._pairs.get(peer)
        if pair is None:
            pair = PairTree(self._tree, shared_partitions(self._ring.held, self._ring.name, peer))
            self._pairs[peer] = pair
        return pair

    # ------------------------------------------------------------ time

    def start(self, now: Instant) -> None:
        """Begin to build the tree; once, before the first tick."""
        self._read_all(now)

    def _read_all(self, now: Instant) -> None:
        self._read_all_s = now.monotonic_s + self._config.rebuild_interval_ms / 1000
        self._tree.read_again(0, self._tree.partitions)

    def on_new_ring(self, now: Instant) -> None:
        """What is shared with whom has changed: begin again."""
        for peer in list(self._running):
            self._interrupt(peer, "the ring changed", now)
        self._pairs.clear()
        self._again_s.clear()
        self._look_s = 0.0

    def next_s(self) -> float:
        """When there is something to do, on the monotonic clock."""
        next_s = self._look_s
        if self._tree.building:
            next_s = min(next_s, self._next_slice_s)
        for comparison in self._running.values():
            next_s = min(next_s, comparison.wake_s)
        return next_s

    def on_tick(self, now: Instant) -> None:
        """Build on, move comparisons on, and start those that are due."""
        if self.filling.on_tick():
            self._look_s = 0.0
        if now.monotonic_s < self.next_s():
            return
        if self._tree.building and now.monotonic_s >= self._next_slice_s:
            self._build(now)
        for comparison in list(self._running.values()):
            comparison.on_tick(now)
            self._settle(comparison, now)
        if now.monotonic_s >= self._look_s:
            self._look_s = now.monotonic_s + LOOK_AROUND_S
            self._look_around(now)

    def _build(self, now: Instant) -> None:
        self._next_slice_s = now.monotonic_s + SLICE_INTERVAL_S
        self._replica.conflicts.on_read(self._tree.build_slice(self._replica.storage, SLICE_KEYS))
        if self._tree.building:
            return
        self._replica.conflicts.on_read_all()
        self._look_s = 0.0
        drifted, self._tree.drifted = self._tree.drifted, []
        self._outbox.record(
            "merkle_built",
            keys=self._tree.key_count(),
            damaged=len(self._tree.damaged),
            drifted=len(drifted),
        )

    def _look_around(self, now: Instant) -> None:
        """Start whatever is due with the peers that can be reached.

        Nothing is filled while a table is in quarantine: what it held may be missing once more.
        """
        self._quarantine.on_look()
        if now.monotonic_s >= self._read_all_s:
            self._read_all(now)
        is_urgent = any(one.plan.trigger != "background" for one in self._running.values())
        if self.filling.trigger and not self._quarantine.tables and not is_urgent:
            peer = self.filling.next_peer(self._askable(now))
            if peer:
                self._begin(ComparisonPlan(peer, CompareMode.REPAIR, self.filling.trigger), now)
        # The longest overdue first: one runs at a time in the background, and all get their turn.
        for peer in sorted(self._ring.peers(), key=lambda one: self._due_s.get(one, 0.0)):
            if self._liveness.can_reach(peer):
                self._consider_background(peer, now)
            else:
                self._due_s.pop(peer, None)

    def _askable(self, now: Instant) -> list[str]:
        """Peers that may be asked now for what this node lacks."""
        return [
            peer
            for peer in self._ring.peers()
            if self._liveness.can_reach(peer) and now.monotonic_s >= self._again_s.get(peer, 0.0)
        ]

    def _consider_background(self, peer: str, now: Instant) -> None:
        interval_s = self._config.compare_interval_ms / 1000
        if not interval_s or peer < self._ring.name or not self.pair_with(peer).partitions:
            return
        if self._ring.moving:
            return  # whoever gains something fetches it, and once is enough
        due_s = self._due_s.get(peer)
        if due_s is None:
            # Spread, so that a whole cluster that comes back does not compare all at once.
            delay_s = AFTER_RETURN_S * (1 + self._turn_of(peer))
            self._due_s[peer] = now.monotonic_s + min(delay_s, interval_s)
        elif now.monotonic_s >= due_s and not self._running:
            self._due_s[peer] = now.monotonic_s + interval_s
            self._begin(ComparisonPlan(peer, CompareMode.BACKGROUND, "background"), now)

    def _turn_of(self, peer: str) -> float:
        """From 0 to 1: when it is a returned peer's turn.

        The nodes of a data center begin with different ones of another. All of them with the same
        one would bring it the same keys.
        """
        centers = self._ring.centers
        there, here = (
            [one for one in self._ring.map.members if centers.get(one) == centers.get(name)]
            for name in (peer, self._ring.name)
        )
        ahead = there.index(peer) - sum(one < self._ring.name for one in here)
        return (ahead % len(there) + self._rng.random()) / len(there)

    # ------------------------------------------------------------ comparisons

    def _begin(self, plan: ComparisonPlan, now: Instant) -> int:
        """Start a comparison in place of any other with this peer; returns its session."""
        self._interrupt(plan.peer, "preempted by a higher-priority repair", now)
        comparison = Comparison(self._here, plan, self.pair_with(plan.peer))
        self._running[plan.peer] = comparison
        comparison.on_tick(now)
        self._settle(comparison, now)
        return comparison.id

    def _interrupt(self, peer: str, reason: str, now: Instant) -> None:
        running = self._running.get(peer)
        if running is not None:
            running.interrupt(reason)
            self._settle(running, now)

    def on_reply(
        self, sender: str, message: MerkleReply | MerkleKeysReply | RepairKeysReply, now: Instant
    ) -> None:
        """An answer to one of this node's questions."""
        comparison = self._running.get(sender)
        if comparison is not None:
            try:
                comparison.on_reply(message, now)
            finally:
                self._settle(comparison, now)

    def _settle(self, comparison: Comparison, now: Instant) -> None:
        """Take note of what a comparison came to, once it is finished."""
        if not comparison.finished:
            return
        peer, fills = comparison.plan.peer, comparison.plan.trigger not in ("background", "command")
        del self._running[peer]
        if fills or not comparison.succeeded:
            self._again_s[peer] = now.monotonic_s + AGAIN_S
        if fills:
            self._look_s = 0.0  # the next owner can be compared with at once
        if comparison.succeeded:
            self._last_success_ms[peer] = now.wall_ms
        if comparison.peer_unproven is not None and not self._quarantine.tables:
            self.filling.on_compared(peer, comparison.id, comparison.peer_unproven)
        row = comparison.progress(self._last_success_ms.get(peer))
        self._results[comparison.id] = row
        if len(self._results) > RESULTS_KEPT_MAX:
            del self._results[next(iter(self._results))]
        self._outbox.record("merkle_round", peer=peer, **{one: getattr(row, one) for one in _TOLD})
        if row.keys_repaired:
            keys = names_of(comparison.repaired_keys)
            self._outbox.record("keys_repaired", peer=peer, count=row.keys_repaired, keys=keys)

    # ------------------------------------------------------------ for people

    def fill_in(self, snapshot: NodeSnapshot) -> None:
        """Say in a snapshot of the node how far its data can be trusted."""
        snapshot.rebuilding = self.filling.loss
        snapshot.unproven_partitions = len(self._replica.unproven)
        snapshot.unproven = tuple(self._replica.unproven)
        snapshot.doubted_copies = len(self._replica.doubted)
        snapshot.quarantine_kept = self._quarantine.kept_because

    def rows(self, sessions: Sequence[int] | None) -> tuple[ComparisonRow, ...]:
        """How far these comparisons have come; None: the last one with each peer."""
        running = {
            one.id: one.progress(self._last_success_ms.get(peer))
            for peer, one in self._running.items()
        }
        known = self._results | running
        if sessions is None:
            latest = {row.b: session for session, row in known.items()}
            sessions = [latest[peer] for peer in sorted(latest)]
        return tuple(known[session] for session in sessions if session in known)

    def command(
        self, peer: str, mode: CompareMode, now: Instant, partition: int | None = None
    ) -> int:
        """Start a comparison by command, unless the same is under way; returns its session."""
        running = self._running.get(peer)
        if running is not None and (running.plan.mode, running.plan.partition) == (mode, partition):
            return running.id
        return self._begin(ComparisonPlan(peer, mode, "command", partition), now)

    def check_invariants(self) -> None:
        """Assert that at most one comparison runs with each peer, and none that is over."""
        assert all(
            peer == one.plan.peer and not one.finished for peer, one in self._running.items()
        )
        self.filling.check_invariants()
        self._replica.doubted.check_invariants()
