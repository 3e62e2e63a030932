"""The failure detector: this node's view of which members are up, suspect or down.

    UP ────── no newer heartbeat within the window, or no direct contact ──▶ SUSPECT
    SUSPECT ─ stale heartbeat here AND another member's fresh observation ─▶ DOWN
    DOWN ──── a newer heartbeat (a refutation), or no fresh observer ──────▶ SUSPECT
    SUSPECT ─ a newer heartbeat and a direct response ─────────────────────▶ UP

* A newer heartbeat counts whether it arrives directly or through gossip, which carries its age. A
  single broken link can therefore make a member suspect, but never stale or down. The detector
  reads the gossip records and keeps no evidence of its own.
* An **observation** is a node's first-hand report that it has received no newer heartbeat from
  generation g of member X for a full window. The observation is part of the observer's own record,
  so relaying it does not make it count twice. It is **fresh** as long as the observer's heartbeat
  is fresh, because the observer withdraws it as soon as a heartbeat from X arrives.
* DOWN requires two observers: this node and one other. A two-node cluster never gets past SUSPECT.
  Neither does an isolated node, because the other members' observations go stale along with their
  heartbeats.
* A node that was stalled has missed all updates. It restarts every window and reports no
  observation until a full window has passed (Cassandra's local-pause check).

With up to `WINDOW_MEMBERS` members, every peer is probed in each round and the window is fixed at
`suspect_after_ms`. In larger clusters, gossip spreads updates in O(log M) rounds, and the window
grows at the same rate. See `kvctl_node.membership` for the numbers.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Iterator, Mapping
from enum import StrEnum
from typing import Any

import msgspec

from kvctl_node.membership.member import Member, member_id
from kvctl_node.membership.phi_accrual import PhiAccrual
from kvctl_node.ports import Instant

WINDOW_MEMBERS = 10
OBSERVER_GRACE_WINDOWS = 2
"""How many windows an observer may be silent before its report stops keeping a member DOWN.

This prevents one late heartbeat from the observer from making the state flap.
"""


class Liveness(StrEnum):
    """A member's state in one node's liveness view."""

    UP = "up"
    SUSPECT = "suspect"
    DOWN = "down"
    LEFT = "left"


class MemberHealth(msgspec.Struct):
    """The failure detector's state for one member."""

    id: int
    fresh_s: float
    """When the newest known heartbeat was emitted, whichever path it arrived by."""
    phi: PhiAccrual
    generation: int = 0
    acked_generation: int = 0
    """The generation in the member's latest probe response, which can be ahead of gossip."""
    belief: Liveness = Liveness.SUSPECT
    stale: bool = False
    observers: tuple[str, ...] = ()
    """The other members that have a fresh observation that this member is unresponsive."""


def window_ms(suspect_after_ms: int, members: int) -> int:
    """Return how long a heartbeat may be missing in a cluster of the given size."""
    if members <= WINDOW_MEMBERS:
        return suspect_after_ms
    rounds = math.log2(members) / math.log2(WINDOW_MEMBERS)
    return int(suspect_after_ms * rounds)


class FailureDetector:
    """The liveness tracker for all other members. Times are in monotonic seconds."""

    def __init__(
        self,
        own_name: str,
        records: Mapping[int, Member],
        *,
        suspect_after_ms: int,
        interval_ms: int,
    ) -> None:
        """Create a detector that reads `records`, the gossip records keyed by member ID."""
        self.own_name = own_name
        self._records = records
        self._suspect_after_ms = suspect_after_ms
        self._interval_s = interval_ms / 1000
        self.members: dict[str, MemberHealth] = {}
        self.left: dict[str, int] = {}
        """The last known generation of each member that has left the ring."""
        self.window_s = suspect_after_ms / 1000

    def set_members(self, names: Iterable[str], now: Instant) -> None:
        """Track exactly these members. New ones start as suspect and get a full window."""
        others = set(names) - {self.own_name}
        for departed in sorted(self.members.keys() - others):
            self.left[departed] = self.members.pop(departed).generation
        for name in sorted(others - self.members.keys()):
            self.left.pop(name, None)
            phi = PhiAccrual(self._interval_s)
            self.members[name] = MemberHealth(member_id(name), now.monotonic_s, phi)
        self.window_s = window_ms(self._suspect_after_ms, len(others) + 1) / 1000

    def on_local_pause(self, now: Instant) -> None:
        """Restart every member's window, because this node was stalled."""
        for health in self.members.values():
            health.fresh_s = now.monotonic_s
            health.phi.on_local_pause(now.monotonic_s)

    # ------------------------------------------------------------ evaluation

    def evaluate(
        self, names: Iterable[str], reachable: Collection[str], now: Instant
    ) -> list[tuple[str, dict[str, Any]]]:
        """Update the liveness of the named members. Return the events as (kind, fields) pairs."""
        for health in self.members.values():
            record = self._records.get(health.id)
            if record is not None:
                health.generation = record.generation
                if record.heard_s > health.fresh_s:
                    health.fresh_s = record.heard_s
                    health.phi.on_heartbeat(record.heard_s)
        return [
            event for name in sorted(names) for event in self._evaluate_member(name, reachable, now)
        ]

    def _evaluate_member(
        self, name: str, reachable: Collection[str], now: Instant
    ) -> Iterator[tuple[str, dict[str, Any]]]:
        health = self.members[name]
        before, was_stale = health.belief, health.stale
        health.stale = now.monotonic_s - health.fresh_s >= self.window_s
        health.observers = self._observers(health, now) if health.stale else ()
        if health.observers:
            health.belief = Liveness.DOWN
        elif health.stale or name not in reachable:
            health.belief = Liveness.SUSPECT
        else:
            health.belief = Liveness.UP
        fields = {"member": name, "member_generation": health.generation}
        refutes = was_stale and not health.stale
        if refutes:
            yield "member_refuted", fields
        if health.belief == before:
            return
        if health.belief == Liveness.DOWN:
            yield "member_down", {**fields, "observers": [self.own_name, *health.observers]}
        elif health.belief == Liveness.UP:
            yield "member_alive", fields
        elif not refutes:
            reason = (
                "no new heartbeat, directly or through gossip"
                if health.stale
                else "no direct contact"
            )
            if before == Liveness.DOWN:
                reason = "no other node still reports it as down"
            yield "member_suspected", {**fields, "because": reason}

    def _observers(self, suspect: MemberHealth, now: Instant) -> tuple[str, ...]:
        """Return the other members with a fresh observation of the suspect's current generation."""
        windows = OBSERVER_GRACE_WINDOWS if suspect.belief == Liveness.DOWN else 1
        oldest_s = now.monotonic_s - windows * self.window_s
        return tuple(
            name
            for name, health in self.members.items()
            if health is not suspect
            and health.fresh_s > oldest_s
            and health.id in self._records
            and self._records[health.id].suspicions.get(suspect.id) == suspect.generation
        )

    # ------------------------------------------------------------ queries

    @property
    def not_up(self) -> list[str]:
        """The members that are suspect or down, whose state can change at any moment."""
        up = Liveness.UP  # This runs in every turn, and reading an enum member is slow.
        return [name for name, health in self.members.items() if health.belief != up]

    def suspicions(self) -> dict[str, int]:
        """Return this node's observations: the generation of each stale member, by name."""
        return {name: health.generation for name, health in self.members.items() if health.stale}

    def probe_due(self, now: Instant) -> list[str]:
        """Return the members that have been silent for half a window.

        They need a probe before the window ends.
        """
        oldest_s = now.monotonic_s - self.window_s / 2
        return [name for name, health in self.members.items() if health.fresh_s <= oldest_s]

    def observers_of(self, member: str) -> tuple[str, ...]:
        """Return the nodes that last found `member` unresponsive, listing this node first."""
        health = self.members[member]
        return ((self.own_name,) if health.stale else ()) + health.observers

    def check_invariants(self) -> None:
        """Assert that every DOWN member has at least two observers."""
        for name, health in self.members.items():
            if health.belief == Liveness.DOWN:
                observers = self.observers_of(name)
                assert len(set(observers)) >= 2, (
                    f"{name} is marked down with too few observers: {observers}"
                )
                assert self.own_name in observers and name not in observers
        assert self.own_name not in self.members and self.left.keys().isdisjoint(self.members)
