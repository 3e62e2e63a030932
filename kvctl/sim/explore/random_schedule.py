"""The heuristics that choose a run's faults and start times.

Some runs favor the first visits to each line, so that a polling loop does not attract all faults.
The others place their first fault at a uniformly chosen step, which reaches the late iterations of
a loop. Most runs start shortly before midnight, when the minute, the hour and the date all change.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Hashable, Mapping, Sequence
from datetime import UTC, datetime

from kvctl.sim.explore.faults import Action, Fault, Kind, Step
from kvctl.sim.explore.schedule import LateStart, Schedule

FAULTS_MAX = 6
INTENSITIES = ((1, 1), (1.5, 1), (1.5, 2), (3, FAULTS_MAX))
"""Choices for a run's target and maximum number of faults. Many runs have only one, because a
second fault can hide the first, for example by crashing a function that would wait forever.
"""
INITIAL_FAULT_PROBABILITY = 0.3
"""How often `sim.run` starts on a cluster that has already detected a fault."""
UNIFORM_SHARE = 0.4
"""The share of runs whose first fault is at a uniformly chosen step."""
TAKEOVER_PROBABILITY = 0.8
"""How often a polling function outwaits the lease of a paused one, instead of giving up first."""
LEASED_WRITE_WEIGHT = 4
"""The multiplier of the fault probability for writes made while holding a lease."""
LATE_START_SHARE = 0.5
"""The share of runs in which a function starts late, if it is much shorter than the others."""
PAUSES_S = (0.1, 0.3, 1, 3, 12)


class RandomSchedule(Schedule):
    """A schedule that draws its faults as the run proceeds."""

    def __init__(
        self,
        seed: int,
        kinds: Sequence[Kind],
        nodes: Sequence[str],
        expected_length: float,
        expected_times_s: Sequence[float],
        expected_steps: Mapping[int, int] = {},
        phase: float = 0,
    ) -> None:
        """Spread a few faults over a run, given the `length` and `times_s` of earlier runs.

        `expected_steps` has the steps of each function in an earlier run. A late start comes after
        the share `phase` of the other functions' steps.
        """
        super().__init__(seed)
        self.length = 0.0
        """The number of steps so far. Repeated steps count less, so polling draws few faults."""
        self.times_s: list[float] = []
        """The time of each step so far."""
        self._rng = random.Random(f"faults {seed}")
        self._kinds = [kind for kind in kinds if kind is not Kind.PARTITION or len(nodes) > 1]
        self._nodes, self._expected_steps, self._phase = nodes, expected_steps, phase
        target, self._faults_max = self._rng.choice(INTENSITIES)
        self._rate = min(0.5, target / max(expected_length, 1))
        self._visits: Counter[Hashable] = Counter()
        self._first_fault_index: int | None = None
        self._lease_ends_s = 0.0
        """The time by which a paused function's lease will have expired, until it is used."""
        if expected_times_s:
            rng = random.Random(f"focus {seed}")
            index = rng.randrange(len(expected_times_s))
            self.start_ms = _draw_start_ms(rng, expected_times_s[index])
            if rng.random() < UNIFORM_SHARE:
                self._first_fault_index = index

    def late_start_among(self, first: int, count: int) -> LateStart | None:
        steps = {n: self._expected_steps.get(n, 0) for n in range(first, first + count)}
        if self.late_start is None and count > 1 and all(steps.values()):
            rng = random.Random(f"late start {self.seed} {first}")
            (function,) = rng.choices(list(steps), [n**-2 for n in steps.values()])
            others = sum(steps.values()) - steps[function]
            # Functions of similar length must usually start together, so that their requests race.
            if rng.random() < LATE_START_SHARE * min(others / steps[function] / (4 * count - 4), 1):
                self.late_start = LateStart(function, 1 + int(self._phase * others))
        return self.late_start

    def fault_at(self, step: Step) -> Fault | None:
        (function, number), weights = step.position, step.weights
        probability = INITIAL_FAULT_PROBABILITY
        if number:
            self._visits[function, step.site] += 1
            share = (1 if step.action is Action.WRITE else 0.5) / self._visits[function, step.site]
            if step.holds_lease and step.action is Action.WRITE:
                share *= LEASED_WRITE_WEIGHT
            self.length += share
            probability = self._rate * share
        if self._first_fault_index is not None and not self.faults:
            probability = float(len(self.times_s) >= self._first_fault_index)
        self.times_s.append(step.time_s)
        if takeover := self._draw_takeover(step):
            self.faults.append(takeover)
            return takeover
        kinds = [kind for kind in weights if kind in self._kinds]
        if not kinds or len(self.faults) >= self._faults_max or self._rng.random() >= probability:
            return None
        if not number:
            self._rate /= 2  # Further faults tend to end the functions before this one matters.
        if step.expiries_s or self._pause_into_next_minute_s(step):
            weights = {**weights, Kind.APP_PAUSE: sum(weights.values())}
        (kind,) = self._rng.choices(kinds, [weights[kind] for kind in kinds])
        self.faults.append(self._draw(step, kind))
        return self.faults[-1]

    def _draw_takeover(self, step: Step) -> Fault | None:
        """Maybe delay a repeated request until the lease of a paused function has expired.

        A first attempt is never delayed that long, because tests assume that functions overlap.
        """
        wait_s = self._lease_ends_s - step.time_s
        is_retry = step.action is not Action.SLEEP and self._visits[step.position[0], step.site] > 1
        if wait_s <= 0 or not is_retry or step.holds_lease or len(self.faults) >= FAULTS_MAX:
            return None
        self._lease_ends_s = 0.0
        if self._rng.random() >= TAKEOVER_PROBABILITY:
            return None
        return Fault(step.position, Kind.APP_PAUSE, round(wait_s + 0.1, 1))

    def _pause_into_next_minute_s(self, step: Step) -> float:
        """Return the shortest pause that crosses a minute boundary, or 0 if none would matter."""
        left_s = -(self.start_ms / 1000 + step.time_s) % 60
        return next((s for s in PAUSES_S if s > left_s), 0) if step.has_read_wall_clock else 0

    def _draw_pause_past_expiry(self, step: Step) -> Fault:
        """Pause until shortly after a key expires, or until another function then writes it."""
        wait_s = self._rng.choice(step.expiries_s)
        if step.holds_lease:
            self._lease_ends_s = step.time_s + wait_s
        if self._rng.random() < 0.5:
            return Fault(step.position, Kind.APP_PAUSE, round(wait_s + self._rng.choice((1, 3, 6))))
        seconds = round(wait_s + min(wait_s, 60) + 1)
        return Fault(step.position, Kind.APP_PAUSE, seconds, until_takeover=True)

    def _draw(self, step: Step, kind: Kind) -> Fault:
        rng, position = self._rng, step.position
        if kind is Kind.APP_CRASH:
            return Fault(position, kind, rng.choice((0, 0, 0.005, 1)))
        if kind is Kind.APP_PAUSE:
            if step.expiries_s and rng.random() < 0.8:
                return self._draw_pause_past_expiry(step)
            shortest_s = self._pause_into_next_minute_s(step)
            return Fault(position, kind, rng.choice([s for s in PAUSES_S if s >= shortest_s]))
        if kind in (Kind.LOST_REQUEST, Kind.LOST_REPLY):
            return Fault(position, kind)
        half = len(self._nodes) // 2
        count = 1 if kind is Kind.NODE_CRASH else rng.choice((half, rng.randint(1, half)))
        seconds = rng.choice((0.1, 1, 4, 10) if position[1] else (6, 10))
        return Fault(position, kind, seconds, tuple(sorted(rng.sample(self._nodes, count))))


def _draw_start_ms(rng: random.Random, step_s: float) -> int:
    """Draw a time in November 2023, usually such that midnight soon follows a step at `step_s`."""
    zone = rng.choice((UTC, None))
    midnight_s = datetime(2023, 11, rng.randint(4, 28), tzinfo=zone).timestamp()
    margin_s = rng.uniform(0, rng.choice((0.02, 1, PAUSES_S[-1], 86_400)))
    return round((midnight_s - step_s % 86_400 - margin_s) * 1000)
