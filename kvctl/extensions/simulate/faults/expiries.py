"""The expiry times of keys, at which the search aims its pauses.

By default, a long pause aims only at a lease that the function holds. It *spares* the other keys,
which means that it tries to end before they expire, because most tests assume that they exist. If
the test sets `pause_s_max`, a pause spares nothing, and also aims at the keys that the function has
recently used.

A key is a *lease* in two cases. Either a conditional write has set it, or one function has written
it and a write by another function then changed nothing, as with a lock that a script takes.

A field of a hash can have its own TTL, so it counts as a key here.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from kvctl.extensions.simulate.faults.kinds import Expiry
from kvctl.extensions.simulated_cluster.clock import SimulatedClock
from kvctl.extensions.simulated_cluster.tasks import Signal

WAIT_S_MAX = 300
"""Pauses do not try to outlast a later expiry, which applications may treat as never."""
RECENT_KEYS_MAX = 4


class Field(NamedTuple):
    """A field of the hash at `key`."""

    key: bytes
    name: bytes


KeyOrField = bytes | Field


class KeyUse[Name: (bytes, Field)](NamedTuple):
    """What one request did to keys, or to fields."""

    keys: tuple[Name, ...] = ()
    written: Mapping[Name, float] = {}
    """The TTL of each key that changed, or 0 if it has none."""
    is_conditional: bool = False
    """Whether the request wrote only if a condition held, as `SET NX` does."""
    is_refused: bool = False
    """Whether the request could have written, but changed nothing."""


@dataclass
class _Key:
    """The state of a key, which starts over when the key expires or is deleted."""

    ends_s: float = math.inf
    writers: set[int] = field(default_factory=set)
    holder: int | None = None
    """The function that holds the key as a lease."""


class Expiries:
    """The expiring keys of a run, and the functions that use them, which are known by number."""

    def __init__(self, clock: SimulatedClock, *, spares_keys: bool) -> None:
        self._clock, self._spares_keys = clock, spares_keys
        self._keys: dict[KeyOrField, _Key] = defaultdict(_Key)
        self._recent: dict[int, dict[KeyOrField, None]] = defaultdict(dict)
        self._leases: dict[int, dict[KeyOrField, None]] = defaultdict(dict)
        self._paused: dict[int, tuple[dict[KeyOrField, float], Signal]] = {}

    def record[Name: (bytes, Field)](self, function: int, use: KeyUse[Name]) -> None:
        """Note a request that has just been executed."""
        recent = self._recent[function]
        for name, ttl_s in use.written.items():
            self._record_write(function, name, ttl_s, is_conditional=use.is_conditional)
        for key in self._expiring(use.keys):
            writers = self._keys[key].writers
            if use.is_refused and len(writers) == 1 and function not in writers:
                (only_writer,) = writers  # Its write has kept this function out, as a lock does.
                self._grant(only_writer, key)
            recent.pop(key, None)  # The dictionary is ordered from the oldest use to the newest.
            recent[key] = None
            if len(recent) > RECENT_KEYS_MAX:
                del recent[next(iter(recent))]

    def holds_lease(self, function: int) -> bool:
        return bool(self._held(function))

    def targets(self, function: int) -> list[Expiry]:
        """Return what a pause of a function may outlast."""
        now_s = self._clock.time_s
        return [
            Expiry(ends_s - now_s, self._spared_until_s(ends_s) - now_s)
            for ends_s in self._targets(function).values()
        ]

    def await_takeover(self, function: int, timeout_s: float) -> None:
        """Block until one of the function's targets has expired, and has been written again."""
        taken_over = Signal(self._clock)
        self._paused[function] = self._targets(function), taken_over
        try:
            taken_over.wait(timeout_s)
        finally:
            del self._paused[function]

    def _record_write(
        self, function: int, key: KeyOrField, ttl_s: float, *, is_conditional: bool
    ) -> None:
        now_s = self._clock.time_s
        state = self._keys[key]
        has_expired = state.ends_s <= now_s
        loses_ttl = state.ends_s < math.inf and not ttl_s  # A delete looks like this too.
        if has_expired or loses_ttl:
            state = self._keys[key] = _Key()
        state.ends_s = now_s + (ttl_s or math.inf)
        state.writers.add(function)
        if is_conditional:
            self._grant(function, key)
        elif state.holder == function:
            self._leases[function][key] = None  # This may be the `EXPIRE` after a `SETNX`.
        else:
            state.holder = None
        for ends_s, taken_over in self._paused.values():
            if ends_s.get(key, now_s) < now_s:
                taken_over.notify()

    def _grant(self, function: int, key: KeyOrField) -> None:
        self._keys[key].holder = function
        self._leases[function][key] = None

    def _held(self, function: int) -> dict[KeyOrField, float]:
        if not (leases := self._leases[function]):
            return {}
        held = self._expiring(key for key in leases if self._keys[key].holder == function)
        self._leases[function] = dict.fromkeys(held)
        return held

    def _targets(self, function: int) -> dict[KeyOrField, float]:
        held = self._held(function)
        return held if self._spares_keys else held | self._expiring(self._recent[function])

    def _spared_until_s(self, target_s: float) -> float:
        """Return the first expiry that a pause can avoid, if it must last until `target_s`."""
        keys = self._keys.values() if self._spares_keys else ()
        expiries_s = (key.ends_s for key in keys if key.holder is None)
        return min((ends_s for ends_s in expiries_s if ends_s > target_s + 1), default=math.inf)

    def _expiring(self, keys: Iterable[KeyOrField]) -> dict[KeyOrField, float]:
        """Return the expiry time of each of `keys` that will expire within `WAIT_S_MAX`."""
        now_s, known = self._clock.time_s, self._keys
        ends_s = ((key, known[key].ends_s) for key in keys if key in known)
        return {key: at_s for key, at_s in ends_s if 0 < at_s - now_s <= WAIT_S_MAX}
