"""The expiry times of keys, at which the search aims its pauses.

A pause may outlast a lease that the function holds, or a key that it has read and is about to use
again. It spares the other keys that the function has written, unless the test sets `pause_s_max`.

A key is a lease if a conditional write has set it, or if one function has written it and another's
attempt to do so has had no effect, as with a lock that a script takes.

An *explicit* lease is written with both a condition and a TTL. A test may assume that any other key
never expires, so a failure after a pause past such a key is verified with a `Control`.

A field of a hash can have its own TTL, so it counts as a key here.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Generic, NamedTuple, TypeVar

from kvctl.sim.clock import SimulatedClock
from kvctl.sim.explore.faults import ORDINARY_PAUSE_S_MAX, Expiry, Fault, Kind, Position
from kvctl.sim.tasks import Signal

WAIT_S_MAX = 300
"""Pauses do not try to outlast a later expiry, which applications may treat as never."""
RECENT_KEYS_MAX = 4


class Field(NamedTuple):
    """A field of the hash at `key`."""

    key: bytes
    name: bytes


Name = TypeVar("Name", bytes, Field)
KeyOrField = bytes | Field


class KeyUse(NamedTuple, Generic[Name]):
    """What one request did to keys, or to fields."""

    keys: tuple[Name, ...] = ()
    written: Mapping[Name, float] = {}
    """The TTL of each key that changed, or 0 if it has none."""
    is_conditional: bool = False
    """Whether the request wrote only if a condition held, as `SET NX` does."""
    is_refused: bool = False
    """Whether the request could have written, but changed nothing."""


class Control(NamedTuple):
    """A second run that distinguishes an expiry race from a test that relies on the key.

    If the test also fails when the key expires before the function's first use of it, it does not
    allow for that expiry at any time.
    """

    pause: Fault
    earlier_pause: Fault
    """A pause that ends at the same time, but starts before that first use."""
    expiry_s: float


@dataclass
class _Key:
    """A key since its creation."""

    ends_s: float = math.inf
    writers: dict[int, int] = field(default_factory=dict)
    """The number of steps that each writer had taken by its latest write."""
    holder: int | None = None
    is_explicit_lease: bool = False


class Expiries:
    """The expiring keys of a run, and the functions that use them, which are known by number."""

    def __init__(self, clock: SimulatedClock, relied_on_s: float | None) -> None:
        """Pauses also spare a key that expires at `relied_on_s`. With None, they spare no key."""
        self.controls: list[Control] = []
        self.has_outlasted_explicit_lease = False
        self._clock, self._spares_keys = clock, relied_on_s is not None
        self._relied_on_s = math.inf if relied_on_s is None else relied_on_s
        self._steps: dict[int, list[tuple[Position, float, Collection[bytes]]]] = defaultdict(list)
        self._keys: dict[KeyOrField, _Key] = defaultdict(_Key)
        self._fields: dict[bytes, dict[Field, None]] = defaultdict(dict)
        """The fields of each hash that have been given a TTL."""
        self._recent: dict[int, dict[KeyOrField, None]] = defaultdict(dict)
        self._leases: dict[int, dict[KeyOrField, None]] = defaultdict(dict)
        self._paused: dict[int, tuple[dict[KeyOrField, float], Signal]] = {}

    def record_step(self, function: int, position: Position, keys: Collection[bytes]) -> None:
        """Note the start of a step, and the keys that it may use."""
        self._steps[function].append((position, self._clock.time_s, keys))

    def record_long_pause(self, function: int, pause: Fault) -> None:
        """Note the start of a pause that is longer than the ordinary ones."""
        resumes_s, steps = self._clock.time_s + pause.seconds, self._steps[function]
        held = self._held(function)
        used = held | self._read(function)
        outlasted = {key: ends_s for key, ends_s in used.items() if ends_s < resumes_s}
        if any(self._holds_explicitly(function, key) for key in outlasted):
            self.has_outlasted_explicit_lease = True
        elif outlasted:
            # A pause before the function's own write would leave the key alive.
            written = (self._keys[key].writers.get(function, 0) for key in outlasted.keys() - held)
            steps = steps[max(written, default=0) :] or steps[-1:]
            names = {key.key if isinstance(key, Field) else key for key in outlasted}
            uses = (step for step in steps if not names.isdisjoint(step[2]))
            position, starts_s, _ = next(uses, steps[0])  # A script need not declare its keys.
            earlier = Fault(position, Kind.APP_PAUSE, resumes_s - starts_s)
            self.controls.append(Control(pause, earlier, max(outlasted.values())))

    def record(self, function: int, use: KeyUse[Name]) -> None:
        """Note a request that has just been executed."""
        recent = self._recent[function]
        for name, ttl_s in use.written.items():
            self._record_write(function, name, ttl_s, is_conditional=use.is_conditional)
        for key in self._expiring(use.keys):
            writers = self._keys[key].writers
            if use.is_refused and len(writers) == 1 and function not in writers:
                self._grant(min(writers), key)
            recent.pop(key, None)
            if key not in use.written or not self._spares_keys:
                recent[key] = None
            if len(recent) > RECENT_KEYS_MAX:
                del recent[next(iter(recent))]

    def holds_lease(self, function: int) -> bool:
        return bool(self._held(function))

    def targets(self, function: int, next_keys: Collection[bytes]) -> list[Expiry]:
        """Return what a pause may outlast, given the keys that the next request may use."""
        held, read, now_s = self._held(function), self._read(function), self._clock.time_s
        if not self._spares_keys:
            return [Expiry(ends_s - now_s, math.inf) for ends_s in (held | read).values()]
        fields = [name for key in next_keys for name in self._fields.get(key, ())]
        upcoming = self._expiring([*next_keys, *fields])
        if not any(key in read or function not in self._keys[key].writers for key in upcoming):
            read = {}
        targets = []
        for key, ends_s in (held | read).items():
            spared_s = self._spared_until_s(function, key)
            limit_s = self._relied_on_s if key in held else spared_s
            if ends_s < limit_s - 1 or self._holds_explicitly(function, key):
                targets.append(Expiry(ends_s - now_s, spared_s - now_s))
        return targets

    def await_takeover(self, function: int, timeout_s: float) -> None:
        """Block until a key that the function uses has expired, and has been written again."""
        taken_over = Signal(self._clock)
        self._paused[function] = self._held(function) | self._read(function), taken_over
        try:
            taken_over.wait(timeout_s)
        finally:
            del self._paused[function]

    def _record_write(
        self, function: int, key: KeyOrField, ttl_s: float, *, is_conditional: bool
    ) -> None:
        now_s, state = self._clock.time_s, self._keys[key]
        if state.ends_s <= now_s or (state.ends_s < math.inf and not ttl_s):
            state = self._keys[key] = _Key()  # The key has expired, or has been deleted.
        state.ends_s = now_s + (ttl_s or math.inf)
        state.writers[function] = len(self._steps[function])
        if ttl_s and isinstance(key, Field):
            self._fields[key.key][key] = None
        if is_conditional:
            self._grant(function, key)
            state.is_explicit_lease = ttl_s > 0
        elif state.holder == function:
            self._leases[function][key] = None  # This may be the `EXPIRE` after a `SETNX`.
        else:
            state.holder, state.is_explicit_lease = None, False
        for ends_s, taken_over in self._paused.values():
            if ends_s.get(key, now_s) < now_s:
                taken_over.notify()

    def _grant(self, function: int, key: KeyOrField) -> None:
        self._keys[key].holder, self._leases[function][key] = function, None

    def _holds_explicitly(self, function: int, key: KeyOrField) -> bool:
        return self._keys[key].holder == function and self._keys[key].is_explicit_lease

    def _held(self, function: int) -> dict[KeyOrField, float]:
        if not (leases := self._leases[function]):
            return {}
        held = self._expiring(key for key in leases if self._keys[key].holder == function)
        self._leases[function] = dict.fromkeys(held)
        return held

    def _read(self, function: int) -> dict[KeyOrField, float]:
        """Return the keys that the function has recently used, except for spared writes."""
        return self._expiring(self._recent[function])

    def _spared_until_s(self, function: int, target: KeyOrField) -> float:
        """Return the first expiry that a long pause should not outlast, except that of `target`."""
        own = (
            state.ends_s
            for key, state in self._keys.items()
            if function in state.writers and state.holder != function and key != target
        )
        soonest_s = self._clock.time_s + ORDINARY_PAUSE_S_MAX
        return min((s for s in (self._relied_on_s, *own) if s > soonest_s), default=math.inf)

    def _expiring(self, keys: Iterable[KeyOrField]) -> dict[KeyOrField, float]:
        now_s, known = self._clock.time_s, self._keys
        ends_s = ((key, known[key].ends_s) for key in keys if key in known)
        return {key: at_s for key, at_s in ends_s if 0 < at_s - now_s <= WAIT_S_MAX}
