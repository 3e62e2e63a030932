"""The expiry times of keys, at which the search aims its pauses.

A pause may outlast a lease that the function holds, or a key that it has read and is about to use
again. Unless the test sets `pause_s_max`, the pause *spares* the other keys that the function has
written, which means that it tries to end before they expire. If such a key expires first, a pause
past a lease outlasts both, whereas a pause past a key that was only read is not tried.

A key is a *lease* in two cases. Either a conditional write has set it, or one function has written
it and a write by another function then changed nothing, as with a lock that a script takes.

An *explicit* lease is written with both a condition and a TTL. A test may assume that any other key
never expires. If a run fails after a pause has outlasted such a key, the search uses a `Control` to
decide whether the failure is a race, or only a result of that assumption.

A field of a hash can have its own TTL, so it counts as a key here.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Set
from dataclasses import dataclass, field
from typing import Generic, NamedTuple, TypeVar

from kvctl.extensions.simulate.faults.kinds import (
    ORDINARY_PAUSE_S_MAX,
    Expiry,
    Fault,
    Kind,
    Position,
)
from kvctl.extensions.simulated_cluster.clock import SimulatedClock
from kvctl.extensions.simulated_cluster.tasks import Signal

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
    """The state of a key, which starts over when the key expires or is deleted."""

    ends_s: float = math.inf
    writers: dict[int, int] = field(default_factory=dict)
    """The number of steps that each writer had taken by its latest write."""
    holder: int | None = None
    """The function that holds the key as a lease."""
    is_explicit_lease: bool = False


class _RecordedStep(NamedTuple):
    """A step that a function has taken, and the keys that it may have used."""

    position: Position
    starts_s: float
    keys: Collection[bytes]


class Expiries:
    """The expiring keys of a run, and the functions that use them, which are known by number."""

    def __init__(self, clock: SimulatedClock, relied_on_s: float | None) -> None:
        """Start without keys.

        `relied_on_s` is the expiry time of a key that the test is known to rely on, which pauses
        spare as well. It is infinite if no such key is known, and None if pauses spare no keys.
        """
        self.controls: list[Control] = []
        self.has_outlasted_explicit_lease = False
        self._clock = clock
        self._spares_keys = relied_on_s is not None
        self._relied_on_s = math.inf if relied_on_s is None else relied_on_s
        self._steps: dict[int, list[_RecordedStep]] = defaultdict(list)
        self._keys: dict[KeyOrField, _Key] = defaultdict(_Key)
        self._fields: dict[bytes, dict[Field, None]] = defaultdict(dict)
        """The fields of each hash that have been given a TTL."""
        self._recent: dict[int, dict[KeyOrField, None]] = defaultdict(dict)
        self._leases: dict[int, dict[KeyOrField, None]] = defaultdict(dict)
        self._paused: dict[int, tuple[dict[KeyOrField, float], Signal]] = {}

    def record_step(self, function: int, position: Position, keys: Collection[bytes]) -> None:
        """Note the start of a step, and the keys that it may use."""
        self._steps[function].append(_RecordedStep(position, self._clock.time_s, keys))

    def record_long_pause(self, function: int, pause: Fault) -> None:
        """Note the start of a pause that is longer than the ordinary ones.

        If the pause outlasts keys that the function uses, and none of them is an explicit lease,
        add a `Control` for it.
        """
        resumes_s = self._clock.time_s + pause.seconds
        held = self._held(function)
        used = held | self._read(function)
        outlasted = {key: ends_s for key, ends_s in used.items() if ends_s < resumes_s}
        if any(self._holds_explicitly(function, key) for key in outlasted):
            self.has_outlasted_explicit_lease = True
        elif outlasted:
            first_use = self._first_use(function, outlasted.keys(), held.keys())
            earlier = Fault(first_use.position, Kind.APP_PAUSE, resumes_s - first_use.starts_s)
            self.controls.append(Control(pause, earlier, max(outlasted.values())))

    def _first_use(
        self, function: int, keys: Set[KeyOrField], held: Set[KeyOrField]
    ) -> _RecordedStep:
        """Return the step at which a control run pauses, so that `keys` expire before their use."""
        # Skip the steps up to the function's own last write of these keys, except for its leases.
        # After a pause at such a step, the write would follow, and the key would be alive.
        steps = self._steps[function]
        steps_at_writes = (self._keys[key].writers.get(function, 0) for key in keys - held)
        candidates = steps[max(steps_at_writes, default=0) :] or steps[-1:]
        names = {key.key if isinstance(key, Field) else key for key in keys}
        uses = (step for step in candidates if not names.isdisjoint(step.keys))
        return next(uses, candidates[0])  # A script need not declare its keys.

    def record(self, function: int, use: KeyUse[Name]) -> None:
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
            if key not in use.written or not self._spares_keys:
                recent[key] = None
            if len(recent) > RECENT_KEYS_MAX:
                del recent[next(iter(recent))]

    def holds_lease(self, function: int) -> bool:
        return bool(self._held(function))

    def targets(self, function: int, next_keys: Collection[bytes]) -> list[Expiry]:
        """Return what a pause may outlast, given the keys that the next request may use."""
        now_s = self._clock.time_s
        held, read = self._held(function), self._read(function)
        if not self._spares_keys:
            return [Expiry(ends_s - now_s, math.inf) for ends_s in (held | read).values()]
        fields = [name for key in next_keys for name in self._fields.get(key, ())]
        upcoming = self._expiring([*next_keys, *fields])
        # The keys that the function has read are targets only if its next request uses one of them,
        # or uses an expiring key that only others have written.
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
        now_s = self._clock.time_s
        state = self._keys[key]
        has_expired = state.ends_s <= now_s
        loses_ttl = state.ends_s < math.inf and not ttl_s  # A delete looks like this too.
        if has_expired or loses_ttl:
            state = self._keys[key] = _Key()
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
        self._keys[key].holder = function
        self._leases[function][key] = None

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
        expiries_s = (self._relied_on_s, *own)
        return min((ends_s for ends_s in expiries_s if ends_s > soonest_s), default=math.inf)

    def _expiring(self, keys: Iterable[KeyOrField]) -> dict[KeyOrField, float]:
        """Return the expiry time of each of `keys` that will expire within `WAIT_S_MAX`."""
        now_s, known = self._clock.time_s, self._keys
        ends_s = ((key, known[key].ends_s) for key in keys if key in known)
        return {key: at_s for key, at_s in ends_s if 0 < at_s - now_s <= WAIT_S_MAX}
