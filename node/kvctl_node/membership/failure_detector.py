"""The failure detector: this node's view of which members are up, suspect or down.

    UP ────── no newer heartbeat within the window, or no direct contact ──▶ SUSPECT
    SUSPECT ─ stale heartbeat here AND another member's fresh observation ─▶ DOWN
    DOWN ──── a newer heartbeat (a refutation), or no fresh observer ──────▶ SUSPECT
    SUSPECT ─ a newer heartbeat and a direct response ─────────────────────▶ UP

* A newer heartbeat counts whether it arrives directly or through gossip, which carries its age. A
  single broken link can therefore make a member suspect, but never stale or down. The detector
  takes all of its evidence from the gossip records.
* An **observation** is a node's first-hand report that it has received no newer heartbeat from
  generation g of member X for a full window. The observation is part of the observer's own record,
  so relaying it does not make it count twice. It is **fresh** as long as the observer's heartbeat
  is fresh, because the observer withdraws it as soon as a heartbeat from X arrives.
* DOWN requires two observers: this node and one other. A two-node cluster never gets past SUSPECT.
  Neither does an isolated node, because the other members' observations go stale along with their
  heartbeats.
* A node that was stalled has missed all updates. It restarts every window and reports no
  observation until a full window has passed (Cassandra's local-pause check). A node that keeps
  running late waits for several windows (see `local_health`).

With up to `WINDOW_MEMBERS` members, every peer is probed in each round and the window is fixed at
`suspect_after_ms`. In larger clusters, gossip spreads updates in O(log M) rounds, and the window
grows at the same rate.

Overload delays heartbeats and so creates suspects. If each suspect made every message more
expensive, the overload would sustain itself. The detector therefore indexes the observations by
suspect, and a gossip message reevaluates only the members whose evidence has changed or expired.
"""

import heapq
import math
from collections.abc import Collection, Iterable, Iterator, Mapping
from enum import StrEnum

import msgspec

from kvctl_node.membership.member import Member, StateKey, member_id
from kvctl_node.membership.phi_accrual import PhiAccrual
from kvctl_node.ports import Instant
from kvctl_node.protocol.events import (
    MemberAlive,
    MemberDown,
    MemberEvent,
    MemberRefuted,
    MemberSuspected,
)

WINDOW_MEMBERS = 10
OBSERVER_GRACE_WINDOWS = 2
"""How many windows an observer may be silent before its report stops keeping a member DOWN.

This prevents one late heartbeat from the observer from making the state flap.
"""
_ROUNDING_S = 1e-6
"""Evidence is rechecked this long before it expires, so that rounding cannot delay the check."""
_ACCUSED = int(StateKey.ACCUSED)

_Observation = tuple[int, int]
"""The member ID and generation of a suspect."""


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
    confirmed_by: str = ""
    """The second observer, whose observation keeps this member DOWN, or "" if there is none."""
    observed_after_s: float = 0.0
    """In the last evaluation, only observers with a heartbeat after this time counted."""
    recheck_s: float = math.inf
    """The time of this member's entry in the expiry queue, or infinity if it has none."""
    observations: Mapping[int, int] = {}
    """This member's own observations, as they are in the index."""
    indexed_value: object = None
    """The gossip value from which `observations` was decoded."""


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
        self.multiplier = 1
        """The number of windows after which a silent member becomes stale."""
        self.not_up: set[str] = set()
        """The members that are suspect or down, whose state can change at any moment."""
        self.suspicions_version = 0
        """A counter that increases whenever the result of `suspicions` changes."""
        self._names: dict[int, str] = {}
        self._observers: dict[_Observation, dict[str, MemberHealth]] = {}
        """The members that report each observation, whether or not they are fresh."""
        self._unread: set[str] = set()
        """The members whose gossip record has changed since the detector read it."""
        self._affected: set[str] = set()
        """The members whose evidence has changed or expired since their last evaluation."""
        self._expiries: list[tuple[float, str]] = []
        """A heap of the times at which the evidence about a member that is not UP may expire."""

    def set_members(self, names: Iterable[str], now: Instant) -> None:
        """Track exactly these members. New ones start as suspect and get a full window."""
        others = set(names) - {self.own_name}
        for departed in sorted(self.members.keys() - others):
            self._index_observations(departed, {})
            self.left[departed] = self.members.pop(departed).generation
            self.not_up.discard(departed)
            self.suspicions_version += 1
        for name in sorted(others - self.members.keys()):
            self.left.pop(name, None)
            phi = PhiAccrual(self._interval_s)
            self.members[name] = MemberHealth(member_id(name), now.monotonic_s, phi)
            self.not_up.add(name)
        self._names = {health.id: name for name, health in self.members.items()}
        self._unread, self._affected = set(others), set(others)
        self.window_s = window_ms(self._suspect_after_ms, len(others) + 1) / 1000

    def on_local_pause(self, now: Instant) -> None:
        """Restart every member's window, because this node was stalled."""
        for health in self.members.values():
            health.fresh_s = now.monotonic_s
            health.phi.on_local_pause(now.monotonic_s)
        self._affected.update(self.not_up)

    # ------------------------------------------------------------ evidence

    def on_record_changed(self, member: int) -> None:
        """Make the next evaluation read the gossip record with this member ID."""
        if member in self._names:
            self._unread.add(self._names[member])

    def _collect_evidence(self, now_s: float) -> None:
        """Find the members that are affected by changed records or by the passing of time."""
        for name in sorted(self._unread):
            health = self.members[name]
            record = self._records.get(health.id) or Member(health.id, health.generation)
            if record.generation != health.generation:
                health.generation = record.generation
                self.suspicions_version += health.stale
                self._affected.add(name)
            if (value := record.values.get(_ACCUSED)) is not health.indexed_value:
                health.indexed_value = value
                self._index_observations(name, record.suspicions)
            if record.heard_s > health.fresh_s:
                if health.observations and health.fresh_s <= now_s - self.window_s:
                    self._mark_affected(health.observations.items())  # They may be fresh again.
                health.fresh_s = record.heard_s
                health.phi.on_heartbeat(record.heard_s)
                if health.stale:
                    self._affected.add(name)
        self._unread.clear()
        while self._expiries and self._expiries[0][0] <= now_s:
            recheck_s, name = heapq.heappop(self._expiries)
            if name in self.members and self.members[name].recheck_s == recheck_s:
                self.members[name].recheck_s = math.inf
                self._affected.add(name)

    def _index_observations(self, observer: str, observations: Mapping[int, int]) -> None:
        """Replace one member's observations in the index."""
        health = self.members[observer]
        changed = health.observations.items() ^ observations.items()
        health.observations = observations
        for observation in changed:
            observers = self._observers.setdefault(observation, {})
            if observers.pop(observer, None) is None:
                observers[observer] = health
            elif not observers:
                del self._observers[observation]
        self._mark_affected(changed)

    def _mark_affected(self, observations: Iterable[_Observation]) -> None:
        names = self._names
        self._affected.update([names[member] for member, _ in observations if member in names])

    def _fresh_observers(self, suspect: MemberHealth) -> Iterator[str]:
        """Yield the other members with a fresh observation of the suspect's current generation."""
        for name, health in self._observers.get((suspect.id, suspect.generation), {}).items():
            if health.fresh_s > suspect.observed_after_s and health is not suspect:
                yield name

    # ------------------------------------------------------------ evaluation

    def evaluate(
        self, names: Iterable[str], reachable: Collection[str], now: Instant
    ) -> list[MemberEvent]:
        """Update the liveness of the named members, and return the events to log."""
        ordered, now_s = sorted(names), now.monotonic_s
        self._unread.update(ordered)
        self._collect_evidence(now_s)
        events: list[MemberEvent] = []
        for name in ordered:
            is_silent = now_s - self.members[name].fresh_s >= self.window_s
            if is_silent or name in self.not_up or name not in reachable:
                events += self._evaluate_member(name, reachable, now_s)
        self._affected.difference_update(ordered)
        return events

    def affected_suspects(self, now: Instant) -> set[str]:
        """Return the suspect or down members whose evidence has changed or expired."""
        self._collect_evidence(now.monotonic_s)
        self._affected &= self.not_up
        return set(self._affected)

    def _weigh_evidence(self, name: str, health: MemberHealth, now_s: float) -> None:
        """Determine whether a member is stale, who confirms that, and when to check again."""
        # Only a heartbeat refutes a suspicion, so a higher multiplier must not withdraw one.
        timeout_s = self.window_s * (1 if health.stale else self.multiplier)
        was_stale, health.stale = health.stale, now_s - health.fresh_s >= timeout_s
        self.suspicions_version += health.stale != was_stale
        grace_s = OBSERVER_GRACE_WINDOWS * self.window_s
        health.observed_after_s = now_s - (grace_s if health.confirmed_by else self.window_s)
        if not health.stale:
            health.confirmed_by = ""
            self._recheck_at(health.fresh_s + timeout_s, name)
        elif name in self._affected or not was_stale:
            health.confirmed_by = next(self._fresh_observers(health), "")
            if health.confirmed_by:
                self._recheck_at(self.members[health.confirmed_by].fresh_s + grace_s, name)

    def _recheck_at(self, expiry_s: float, name: str) -> None:
        health, recheck_s = self.members[name], expiry_s - _ROUNDING_S
        if recheck_s < health.recheck_s:
            health.recheck_s = recheck_s
            heapq.heappush(self._expiries, (recheck_s, name))

    def _evaluate_member(
        self, name: str, reachable: Collection[str], now_s: float
    ) -> Iterator[MemberEvent]:
        health = self.members[name]
        before, was_stale = health.belief, health.stale
        self._weigh_evidence(name, health, now_s)
        if health.stale or name not in reachable:
            health.belief = Liveness.DOWN if health.confirmed_by else Liveness.SUSPECT
            self.not_up.add(name)
        else:
            health.belief = Liveness.UP
            self.not_up.discard(name)
        refutes = was_stale and not health.stale
        if refutes:
            yield MemberRefuted(name, health.generation)
        if health.belief == before:
            return
        if health.belief == Liveness.DOWN:
            yield MemberDown(name, health.generation, observers=list(self.observers_of(name)))
        elif health.belief == Liveness.UP:
            yield MemberAlive(name, health.generation)
        elif not refutes:
            reason = (
                "no new heartbeat, directly or through gossip"
                if health.stale
                else "no direct contact"
            )
            if before == Liveness.DOWN:
                reason = "no other node still reports it as down"
            yield MemberSuspected(name, health.generation, because=reason)

    # ------------------------------------------------------------ queries

    def suspicions(self) -> dict[str, int]:
        """Return this node's observations: the generation of each stale member, by name."""
        return {name: health.generation for name, health in self.members.items() if health.stale}

    def probe_due(self, now: Instant) -> list[str]:
        """Return the members that have been silent for half a window.

        They need a probe before the window ends.
        """
        oldest_s = now.monotonic_s - self.multiplier * self.window_s / 2
        return [name for name, health in self.members.items() if health.fresh_s <= oldest_s]

    def observers_of(self, member: str) -> tuple[str, ...]:
        """Return the nodes that last found `member` unresponsive, listing this node first."""
        health = self.members[member]
        if not health.confirmed_by:
            return (self.own_name,) if health.stale else ()
        others = {health.confirmed_by, *self._fresh_observers(health)}
        return (self.own_name, *filter(others.__contains__, self.members))

    def check_invariants(self) -> None:
        """Assert that every DOWN member has at least two observers."""
        for name, health in self.members.items():
            assert (name in self.not_up) == (health.belief != Liveness.UP)
            if health.belief == Liveness.DOWN:
                observers = self.observers_of(name)
                assert len(set(observers)) >= 2, (
                    f"{name} is marked down with too few observers: {observers}"
                )
                assert health.stale and name not in observers
        assert self.own_name not in self.members and self.left.keys().isdisjoint(self.members)
