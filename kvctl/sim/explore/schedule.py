"""The faults of a run: how they are chosen, and the text that replays them.

A *step* is a request or a sleep of one function. Faults are tied to steps rather than to times, so
they strike where the application can notice them, and stay in place when others are removed.
"""

from __future__ import annotations

import random
import re
from collections import Counter
from collections.abc import Hashable, Sequence
from enum import StrEnum
from typing import NamedTuple

from kvctl_node.errors import InvalidRequestError

INTENSITIES = ((1, 1), (1.5, 1), (1.5, 2), (3, 6))
"""Choices for a run's target and maximum number of faults. Many runs have only one, because a
second fault can hide the first, for example by crashing a function that would wait forever.
"""
INITIAL_FAULT_PROBABILITY = 0.3
"""How often `sim.run` starts on a cluster that has already detected a fault."""
_FAULT = re.compile(r"(\d{1,9})\.(\d{1,9}):([a-z-]+)(?::(\d{1,4}(?:\.\d+)?)s)?(?::([n\d,]+))?")


class Kind(StrEnum):
    """A kind of fault."""

    LOST_REQUEST = "lost-request"
    LOST_REPLY = "lost-reply"
    NODE_CRASH = "node-crash"
    PARTITION = "partition"
    APP_PAUSE = "app-pause"
    APP_CRASH = "app-crash"


Weights = dict[Kind, float]
AT_START: Weights = {Kind.NODE_CRASH: 1, Kind.PARTITION: 5}
AT_SLEEP: Weights = {Kind.APP_PAUSE: 2, Kind.APP_CRASH: 1}
AT_READ: Weights = {**dict.fromkeys(Kind, 1), Kind.LOST_REQUEST: 0.5, Kind.LOST_REPLY: 0.5}
AT_WRITE: Weights = {**dict.fromkeys(Kind, 1), Kind.LOST_REPLY: 2.5, Kind.APP_CRASH: 1.5}

Position = tuple[int, int]
"""A function and one of its steps, both counted from 1. Step 0 precedes the function's start."""


class Fault(NamedTuple):
    """A fault at one step."""

    position: Position
    kind: Kind
    seconds: float = 0
    """The fault's duration, or for an application crash, the time from the start of the step."""
    nodes: tuple[str, ...] = ()

    def __str__(self) -> str:
        seconds = f"{self.seconds:g}s" if self.seconds else ""
        parts = ("{}.{}".format(*self.position), self.kind, seconds, ",".join(self.nodes))
        return ":".join(filter(None, parts))


class Schedule:
    """A seed and a fixed list of faults."""

    def __init__(self, seed: int, faults: Sequence[Fault] = ()) -> None:
        self.seed = seed
        self.faults = list(faults)

    def __str__(self) -> str:
        return " ".join(map(str, (self.seed, *self.faults)))

    def fault_at(
        self, position: Position, weights: Weights, site: Hashable, lease_s: float
    ) -> Fault | None:
        """Return the fault for a step, which is of one of the kinds in `weights`.

        `site` is equal for the iterations of a retry loop. `lease_s` is the TTL of the function's
        latest lease, or 0.
        """
        matches = (fault for fault in self.faults if fault.position == position)
        return next((fault for fault in matches if fault.kind in weights), None)


class RandomSchedule(Schedule):
    """A schedule that draws its faults as the run proceeds."""

    def __init__(
        self, seed: int, kinds: Sequence[Kind], nodes: Sequence[str], expected_length: float
    ) -> None:
        """Spread a few faults over a run whose `length` is about `expected_length`."""
        super().__init__(seed)
        self.length = 0.0
        """The number of steps so far. Repeated steps count less, so polling draws few faults."""
        self._rng = random.Random(f"faults {seed}")
        self._kinds = [kind for kind in kinds if kind is not Kind.PARTITION or len(nodes) > 1]
        self._nodes = nodes
        target, self._faults_max = self._rng.choice(INTENSITIES)
        self._rate = min(0.5, target / max(expected_length, 1))
        self._visits: Counter[Hashable] = Counter()

    def fault_at(
        self, position: Position, weights: Weights, site: Hashable, lease_s: float
    ) -> Fault | None:
        function, step = position
        probability = INITIAL_FAULT_PROBABILITY
        if step:
            self._visits[function, site] += 1
            share = (1 if weights is AT_WRITE else 0.5) / self._visits[function, site]
            self.length += share
            probability = self._rate * share
        kinds = [kind for kind in weights if kind in self._kinds]
        if not kinds or len(self.faults) >= self._faults_max or self._rng.random() >= probability:
            return None
        if not step:
            self._rate /= 2  # Further faults tend to end the functions before this one matters.
        if lease_s:
            weights = {**weights, Kind.APP_PAUSE: sum(weights.values())}
        (kind,) = self._rng.choices(kinds, [weights[kind] for kind in kinds])
        self.faults.append(self._draw(position, kind, lease_s))
        return self.faults[-1]

    def _draw(self, position: Position, kind: Kind, lease_s: float) -> Fault:
        rng = self._rng
        if kind is Kind.APP_CRASH:
            return Fault(position, kind, rng.choice((0, 0, 0.005, 1)))
        if kind is Kind.APP_PAUSE:
            if lease_s and rng.random() < 0.8:
                return Fault(position, kind, round(lease_s + rng.choice((1, 3, 6))))
            return Fault(position, kind, rng.choice((0.1, 0.3, 1, 3, 12)))
        if kind in (Kind.LOST_REQUEST, Kind.LOST_REPLY):
            return Fault(position, kind)
        half = len(self._nodes) // 2
        count = 1 if kind is Kind.NODE_CRASH else rng.choice((half, rng.randint(1, half)))
        seconds = rng.choice((0.1, 1, 4, 10) if position[1] else (6, 10))
        return Fault(position, kind, seconds, tuple(sorted(rng.sample(self._nodes, count))))


def parse_kinds(names: str | Sequence[str] | None) -> list[Kind]:
    """Parse the `faults` argument. Raises `InvalidRequestError`."""
    if names is None:
        return list(Kind)
    names = names.replace(",", " ").split() if isinstance(names, str) else list(names)
    for name in names:
        if name not in list(Kind):
            raise InvalidRequestError(f"unknown fault {name!r}; the faults are {', '.join(Kind)}")
    return [Kind(name) for name in names]


def parse_schedule(text: str, nodes: Sequence[str]) -> Schedule:
    """Parse the `replay` argument for a cluster of `nodes`. Raises `InvalidRequestError`."""
    invalid = InvalidRequestError(
        f"invalid replay {text!r} for this cluster",
        hint="copy it from the last line of a report, and keep the other arguments unchanged",
    )
    seed, *words = text.split() or [""]
    if not re.fullmatch(r"\d{1,20}", seed):
        raise invalid
    faults = []
    for word in words:
        match = _FAULT.fullmatch(word)
        if match is None or match[3] not in list(Kind):
            raise invalid
        kind, targets = Kind(match[3]), tuple(match[5].split(",") if match[5] else ())
        if bool(targets) != (kind in AT_START) or not set(targets) <= set(nodes):
            raise invalid
        faults.append(Fault((int(match[1]), int(match[2])), kind, float(match[4] or 0), targets))
    return Schedule(int(seed), faults)
