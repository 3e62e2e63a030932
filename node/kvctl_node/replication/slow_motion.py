"""Slow motion, which stretches a recovery to at most `DURATION_S` so that a person can watch it.

Only the transfer of records is paced: hint delivery, and the repair step of an exchange. A sender
waits for an allowance *before* it reads a batch, so slow motion never holds a record back or
extends its lifetime. The configured rate limits still apply to every batch.

The pace comes from a deadline, not from a rate. Every `STEP_S`, a `Throttle` spreads the records
that remain over the time that remains, so a wrong estimate or a growing backlog changes the speed
but not the end. After the deadline, nothing is paced. No delay is ever owed, so a transfer resumes
at full speed within one step after slow motion ends. A recovery of very few keys would be over
before a person has noticed it, so the last record of a transfer waits for `DURATION_MIN_S`.

The runtime turns slow motion on and off (`runtime.slow_motion_lease`).
"""

import math
from collections.abc import Callable

from kvctl_node.membership.member import Member, StateKey
from kvctl_node.membership.peer_health_check import PeerLiveness

DURATION_S = 15.0
DURATION_MIN_S = 5.0
STEP_S = 0.25
"""The interval between two batches."""
KEYS_PER_S_MIN = 1.0
"""The rate of a recovery that has too few keys to fill `DURATION_S`."""
CREDIT_SPAN_MAX_S = 1.0
"""The longest wait that earns an allowance, so that no burst follows a stall."""
POSTPONEMENT_MAX_S = 20.0
"""How long a background exchange may wait for hints and streaming to finish."""
IDLE_GAP_S = 8.0
"""The idle time that ends a recovery. It exceeds the default pause of a background exchange."""


class SlowMotion:
    """Whether this node is in slow motion, and what gossip says about its peers' recoveries."""

    def __init__(
        self, name: str, liveness: PeerLiveness, gossip_record: Callable[[str], Member]
    ) -> None:
        self.is_on = False
        self._name = name
        self._liveness = liveness
        self._gossip_record = gossip_record

    def announce(self, *, is_recovering: bool) -> None:
        """Gossip whether this node is delivering hints or streaming in slow motion."""
        own, value = self._gossip_record(self._name), int(self.is_on and is_recovering)
        if value != own.get_int(StateKey.RECOVERS_SLOWLY):
            own.set(StateKey.RECOVERS_SLOWLY, value)

    @property
    def is_cluster_recovering(self) -> bool:
        """Whether this node or a reachable peer has announced a recovery."""
        return any(
            self._gossip_record(name).get_int(StateKey.RECOVERS_SLOWLY)
            for name in (self._name, *self._liveness.reachable)
        )

    def rank_among_hint_holders(self) -> tuple[int, int]:
        """Return this node's position among the reachable nodes with hints, and their number."""
        peers = [
            peer
            for peer in self._liveness.reachable
            if self._gossip_record(peer).get_int(StateKey.KEEPS_HINTS)
        ]
        return sum(peer < self._name for peer in peers), len(peers) + 1


class Throttle:
    """The allowance of one transfer, which lets it finish at a deadline."""

    def __init__(self, now_s: float, deadline_s: float, *, started_s: float) -> None:
        """Create the allowance of a transfer in the recovery that began at `started_s`."""
        self._deadline_s = deadline_s
        self._earliest_end_s = started_s + DURATION_MIN_S
        self._stepped_s = now_s
        self._credit = 0.0

    @property
    def next_step_s(self) -> float:
        """The monotonic time at which the allowance next grows."""
        return self._stepped_s + STEP_S

    def take(self, now_s: float, wanted: int, *, backlog: int, rank: int = 0, of: int = 1) -> int:
        """Return how many of the `wanted` records may be sent now, and charge for them.

        `backlog` estimates all records that remain. This is transfer number `rank` `of` those that
        make up the recovery, which share the minimum rate and take turns.
        """
        if now_s >= self._deadline_s:
            return wanted
        if now_s >= self.next_step_s:
            elapsed_s = min(now_s - self._stepped_s, CREDIT_SPAN_MAX_S)
            per_s = (backlog - self._credit) / (self._deadline_s - now_s + elapsed_s)
            self._credit += max(per_s, KEYS_PER_S_MIN / of) * elapsed_s
            self._stepped_s = now_s
        if now_s < self._earliest_end_s:
            wanted = min(wanted, backlog - 1)
        allowed = max(0, min(wanted, math.floor(self._credit + rank / of)))
        self._credit -= allowed
        return allowed


class RecoveryWindow:
    """The deadline that consecutive transfers share, because they are parts of one recovery."""

    def __init__(self) -> None:
        self._deadline_s = self._active_s = -math.inf

    @property
    def started_s(self) -> float:
        """The monotonic time at which the latest recovery began."""
        return self._deadline_s - DURATION_S

    def time_left_s(self, now_s: float) -> float:
        """Note that the recovery continues, or that one begins, and return the time it has left."""
        if now_s - self._active_s > IDLE_GAP_S:
            self._deadline_s = now_s + DURATION_S
        self._active_s = now_s
        return max(0.0, self._deadline_s - now_s)
