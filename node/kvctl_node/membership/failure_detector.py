"""The failure detector: who is up, suspect, or down, in this node's opinion.

    UP ────── no newer heartbeat for the window, or no direct contact ─────▶ SUSPECT
    SUSPECT ─ own stale heartbeat AND another member's fresh observation ──▶ DOWN
    DOWN ──── a newer heartbeat (the accused refutes), or no fresh observer ▶ SUSPECT
    SUSPECT ─ newer heartbeat and a direct answer ─────────────────────────▶ UP

* Evidence of life is a newer heartbeat by any path: a direct answer, or gossip through others,
  which tells its age. So a single cut link makes a member suspect, never stale, and never down.
  The detector reads the members' records as they are, and keeps no evidence of its own.
* An **observation** is first-hand: "I have had no newer heartbeat of X, generation g, for the whole
  window". It travels in the observer's own record and under its name; whoever relays it adds
  nothing, so relayed opinions do not count twice. It is **fresh** while the observer's own
  heartbeat is, because the observer withdraws it as soon as it hears of X.
* DOWN needs two observers, this node and another. Two nodes alone never get past SUSPECT, and a
  node cut off from all others can only suspect: their observations grow stale with them.
* A node that was itself stalled has missed everybody's news. It forgives: all windows start anew,
  and it accuses nobody before a whole one has passed (Cassandra's local-pause check).

The window is fixed, `suspect_after_ms`, in clusters of up to `WINDOW_MEMBERS` members, where every
peer is asked directly each round. In larger ones news comes by gossip, in O(log M) rounds, and the
window grows in the same way (`kvctl_node.membership` has the figures).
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
OBSERVER_PATIENCE = 2
"""An observation that made a member DOWN is kept for this many windows of its observer's silence,
so that one late heartbeat of the observer does not make the verdict flap."""


class Belief(StrEnum):
    """What a node thinks of a member."""

    UP = "up"
    SUSPECT = "suspect"
    DOWN = "down"
    LEFT = "left"


class Watch(msgspec.Struct):
    """What the detector concludes about one member."""

    id: int
    fresh_s: float
    """When the newest heartbeat learned by any path was true."""
    phi: PhiAccrual
    generation: int = 0
    belief: Belief = Belief.SUSPECT
    stale: bool = False
    observers: tuple[str, ...] = ()
    """Others whose fresh observation agrees."""


def window_ms(suspect_after_ms: int, members: int) -> int:
    """How long a heartbeat may be missing in a cluster of so many members."""
    if members <= WINDOW_MEMBERS:
        return suspect_after_ms
    rounds = math.log2(members) / math.log2(WINDOW_MEMBERS)
    return int(suspect_after_ms * rounds)


class FailureDetector:
    """Judges every other member. Times in seconds of the monotonic clock."""

    def __init__(
        self, own: str, records: Mapping[int, Member], *, suspect_after_ms: int, interval_ms: int
    ) -> None:
        """`records`: what gossip knows of each member, by id."""
        self.own = own
        self._records = records
        self._suspect_after_ms = suspect_after_ms
        self._interval_s = interval_ms / 1000
        self.watched: dict[str, Watch] = {}
        self.left: dict[str, int] = {}
        """Members that left the ring → the generation they were last seen in."""
        self.window_s = suspect_after_ms / 1000

    def set_members(self, names: Iterable[str], now: Instant) -> None:
        """Watch exactly these. A new one is suspect until it answers, with a whole window to it."""
        others = set(names) - {self.own}
        for gone in sorted(self.watched.keys() - others):
            self.left[gone] = self.watched.pop(gone).generation
        for name in sorted(others - self.watched.keys()):
            self.left.pop(name, None)
            phi = PhiAccrual(self._interval_s)
            self.watched[name] = Watch(member_id(name), now.monotonic_s, phi)
        self.window_s = window_ms(self._suspect_after_ms, len(others) + 1) / 1000

    def forgive(self, now: Instant) -> None:
        """This node was stalled: every window starts anew."""
        for watch in self.watched.values():
            watch.fresh_s = now.monotonic_s
            watch.phi.forgive(now.monotonic_s)

    # ------------------------------------------------------------ judgement

    def judge(
        self, names: Iterable[str], reachable: Collection[str], now: Instant
    ) -> list[tuple[str, dict[str, Any]]]:
        """Bring the beliefs about these members up to date. What people are told of it: kind and
        fields of events."""
        for watch in self.watched.values():
            record = self._records.get(watch.id)
            if record is not None:
                watch.generation = record.generation
                if record.heard_s > watch.fresh_s:
                    watch.fresh_s = record.heard_s
                    watch.phi.on_news(record.heard_s)
        return [event for name in sorted(names) for event in self._judge(name, reachable, now)]

    def _judge(
        self, name: str, reachable: Collection[str], now: Instant
    ) -> Iterator[tuple[str, dict[str, Any]]]:
        watch = self.watched[name]
        before, was_stale = watch.belief, watch.stale
        watch.stale = now.monotonic_s - watch.fresh_s >= self.window_s
        watch.observers = self._observers(watch, now) if watch.stale else ()
        if watch.observers:
            watch.belief = Belief.DOWN
        elif watch.stale or name not in reachable:
            watch.belief = Belief.SUSPECT
        else:
            watch.belief = Belief.UP
        named = {"member": name, "member_generation": watch.generation}
        refutes = was_stale and not watch.stale
        if refutes:
            yield "member_refuted", named
        if watch.belief == before:
            return
        if watch.belief == Belief.DOWN:
            yield "member_down", {**named, "observers": [self.own, *watch.observers]}
        elif watch.belief == Belief.UP:
            yield "member_alive", named
        elif not refutes:
            why = (
                "no new heartbeat, directly or through gossip"
                if watch.stale
                else "no direct contact"
            )
            if before == Belief.DOWN:
                why = "no other node still reports it as down"
            yield "member_suspected", {**named, "because": why}

    def _observers(self, accused: Watch, now: Instant) -> tuple[str, ...]:
        """Others that miss the same generation of the accused, and are themselves heard of."""
        patience = OBSERVER_PATIENCE if accused.belief == Belief.DOWN else 1
        oldest_s = now.monotonic_s - patience * self.window_s
        return tuple(
            name
            for name, one in self.watched.items()
            if one is not accused
            and one.fresh_s > oldest_s
            and one.id in self._records
            and self._records[one.id].accused.get(accused.id) == accused.generation
        )

    # ------------------------------------------------------------ reading

    @property
    def not_up(self) -> list[str]:
        """Members whose belief can change at any moment."""
        return [name for name, one in self.watched.items() if one.belief != Belief.UP]

    def accused(self) -> dict[str, int]:
        """This node's own observations: name → generation of members it misses."""
        return {name: one.generation for name, one in self.watched.items() if one.stale}

    def probe_due(self, now: Instant) -> list[str]:
        """Members without news for half the window: to be asked before the whole is over."""
        oldest_s = now.monotonic_s - self.window_s / 2
        return [name for name, one in self.watched.items() if one.fresh_s <= oldest_s]

    def observers_of(self, member: str) -> tuple[str, ...]:
        """Who misses the member: this node first if it does, then the others, as last judged."""
        watch = self.watched[member]
        return ((self.own,) if watch.stale else ()) + watch.observers

    def check_invariants(self) -> None:
        """Assert that DOWN rests on two observers."""
        for name, watch in self.watched.items():
            if watch.belief == Belief.DOWN:
                observers = self.observers_of(name)
                assert len(set(observers)) >= 2, (
                    f"{name} is marked down with too few observers: {observers}"
                )
                assert self.own in observers and name not in observers
        assert self.own not in self.watched and self.left.keys().isdisjoint(self.watched)
