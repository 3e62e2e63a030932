"""The heuristics that choose a run's faults and start times.

Some runs favor the first visits to each line, so that a polling loop does not attract all faults.
The others place their first fault at a uniformly chosen step, which reaches the late iterations of
a loop. Most runs start shortly before midnight, when the minute, the hour and the date all change.
"""

import math
import random
from collections import Counter
from collections.abc import Hashable, Mapping, Sequence
from datetime import UTC, datetime

from kvctl.extensions.simulate.faults.kinds import (
    ORDINARY_PAUSE_S_MAX,
    PAUSES_S,
    SERVER_FAULTS,
    Action,
    Expiry,
    Fault,
    Kind,
    Step,
    Until,
)
from kvctl.extensions.simulate.faults.schedule import LateStart, Schedule

FAULTS_MAX = 6
INTENSITIES = ((1, 1), (1.5, 1), (1.5, 2), (3, FAULTS_MAX))
"""Choices for a run's target and maximum number of faults. Many runs have only one, because a
second fault can hide the first, for example by crashing a function that would wait forever.
"""
INITIAL_FAULT_PROBABILITY = 0.3
"""How often `sim.run` starts on a cluster that has already detected a fault."""
INITIAL_RESTART_PROBABILITY = 0.1
"""How often a Redis server without a cluster restarts or fails over as `sim.run` starts."""
UNIFORM_SHARE = 0.4
"""The share of runs whose first fault is at a uniformly chosen step."""
TAKEOVER_PROBABILITY = 0.8
"""How often a polling function outwaits the lease of a paused one, instead of giving up first."""
LEASED_WRITE_WEIGHT = 4
"""The multiplier of the fault probability for writes made while holding a lease."""
LATE_START_SHARE = 0.5
"""The share of runs in which a function starts late, if it is much shorter than the others."""
OUTAGE_S = 12
"""This outlasts the default retries of redis-py."""
OUTAGE_VARIANTS = ((0, Until.ERROR), (0.0001, Until.ERROR), (0, None), (0.0001, None))
"""Pairs of `Fault.delay_s` and `Fault.until`, which the outages at one site use in turn.

A delayed outage lets the request through, but not its reply.
"""
REPEATED_OUTAGE_WEIGHT = 0.05
"""The weight of an outage at a site that has already had every variant.

It is low because the retries make a run with an outage slow.
"""
RECOVERIES_S = (0, 0, 0.05, 1)
"""How long a restart replies with LOADING, or a failover with READONLY.

It is often 0, because those errors end a function whose client does not retry, hiding its bugs.
"""
_GOLDEN_RATIO = (5**0.5 - 1) / 2
"""Multiples of this ratio spread the late starts of a search evenly."""


class SearchPlan:
    """The options of a search, and what its earlier runs have shown."""

    def __init__(
        self, seed: int, kinds: Sequence[Kind], nodes: Sequence[str], pause_s_max: float
    ) -> None:
        self.seed, self.nodes, self.pause_s_max = seed, nodes, pause_s_max
        self.kinds = [kind for kind in kinds if kind is not Kind.PARTITION or len(nodes) > 1]
        self.seeds = random.Random(f"runs {seed}")
        self.mean_length = 0.0
        self.times_s: Sequence[float] = ()
        """The time of each step in the latest run without faults."""
        self.steps: Counter[int] = Counter()
        """The steps of each function in the first run."""
        self.outages: Counter[Hashable] = Counter()
        """The outages so far, by site."""

    def learn(self, schedule: RandomSchedule, number: int) -> None:
        """Note the steps of a run that has passed."""
        if not schedule.faults:
            self.times_s = schedule.times_s
        self.mean_length += (schedule.length - self.mean_length) / number


class RandomSchedule(Schedule):
    """A schedule that draws its faults as the run proceeds."""

    def __init__(self, plan: SearchPlan, number: int) -> None:
        """Spread a few faults over a run. The first run has none, and measures the test."""
        seed = plan.seeds.getrandbits(32)
        super().__init__(seed)
        self.length = 0.0
        """The number of steps so far. Repeated steps count less, so polling draws few faults."""
        self.times_s: list[float] = []
        """The time of each step so far."""
        self._rng = random.Random(f"faults {seed}")
        self._plan = plan
        self._kinds = plan.kinds if number > 1 else ()
        self._phase = (plan.seed + number) * _GOLDEN_RATIO % 1
        """The share of the other functions' steps that precede a late start."""
        self._count = 0
        """The number of faults so far, except for the pause that continues a late start."""
        target, self._faults_max = self._rng.choice(INTENSITIES)
        self._rate = min(0.5, target / max(plan.mean_length, 1))
        self._visits: Counter[Hashable] = Counter()
        self._first_fault_index: int | None = None
        self._lease_ends_s = 0.0
        """When a paused function's lease expires. `_outwait_paused_holder` uses and resets it."""
        if plan.times_s:
            rng = random.Random(f"focus {seed}")
            index = rng.randrange(len(plan.times_s))
            self.start_ms = _draw_start_ms(rng, plan.times_s[index])
            if rng.random() < UNIFORM_SHARE:
                self._first_fault_index = index

    @property
    def may_fail_over(self) -> bool:
        return Kind.REDIS_FAILOVER in self._kinds

    def late_start_among(self, first: int, count: int) -> LateStart | None:
        expected = self._plan.steps
        functions = range(first, first + count)
        steps = {function: expected[function] for function in functions if expected[function]}
        if self.late_start is None and len(steps) > 1:
            rng = random.Random(f"late start {self.seed} {first}")
            # The shorter a function is, the more likely it is to be the late one.
            (function,) = rng.choices(list(steps), [length**-2 for length in steps.values()])
            other_steps = sum(steps.values()) - steps[function]
            # Functions of similar length must usually start together, so that their requests race.
            # The probability peaks once the others are, on average, four times as long as this one.
            shortness = other_steps / steps[function] / (4 * (len(steps) - 1))
            if rng.random() < LATE_START_SHARE * min(shortness, 1):
                self.late_start = LateStart(function, 1 + int(self._phase * other_steps))
        return self.late_start

    def fault_at(self, step: Step) -> Fault | None:
        probability = self._visit(step)
        if len(self.faults) >= FAULTS_MAX:
            return None
        fault = self._continue_late_start(step)
        if fault is None:
            fault = self._outwait_paused_holder(step) or self._strike(step, probability)
            if fault:
                self._count += 1
        if fault:
            self.faults.append(fault)
        return fault

    # ------------------------------------------------------------ where faults strike

    def _visit(self, step: Step) -> float:
        """Count a step, and return the probability of a fault at it."""
        if step.action is Action.START:
            has_nodes = bool(self._plan.nodes)
            probability = INITIAL_FAULT_PROBABILITY if has_nodes else INITIAL_RESTART_PROBABILITY
        else:
            self._visits[step.position[0], step.site] += 1
            share = self._importance(step) / self._visits[step.position[0], step.site]
            self.length += share
            probability = self._rate * share
        if self._first_fault_index is not None and not self._count:
            # This run's first fault strikes at the chosen step, or as soon after it as possible.
            probability = 1.0 if len(self.times_s) >= self._first_fault_index else 0.0
        self.times_s.append(step.time_s)
        return probability

    @staticmethod
    def _importance(step: Step) -> float:
        """Favor writes, and above all those that rely on a lease."""
        if step.action is not Action.WRITE:
            return 0.5
        return LEASED_WRITE_WEIGHT if step.holds_lease else 1

    def _continue_late_start(self, step: Step) -> Fault | None:
        """Pause a late function if the others have not yet taken the steps that it waited for."""
        if not step.steps_early or Kind.APP_PAUSE not in self._kinds:
            return None
        seconds = min(ORDINARY_PAUSE_S_MAX, self._plan.pause_s_max)
        return _pause(step, seconds)._replace(steps=step.steps_early)

    def _outwait_paused_holder(self, step: Step) -> Fault | None:
        """Maybe delay a repeated request until the lease of a paused function has expired.

        A first attempt is never delayed that long, because tests assume that functions overlap.
        """
        wait_s = self._lease_ends_s - step.time_s
        is_retry = step.action is not Action.SLEEP and self._visits[step.position[0], step.site] > 1
        if wait_s <= 0 or not is_retry or step.holds_lease:
            return None
        self._lease_ends_s = 0.0
        if self._rng.random() >= TAKEOVER_PROBABILITY:
            return None
        return _pause(step, min(round(wait_s + 0.1, 1), self._plan.pause_s_max))

    def _strike(self, step: Step, probability: float) -> Fault | None:
        """Draw any of the possible faults, with the given probability."""
        weights = step.weights
        kinds = [kind for kind in weights if kind in self._kinds]
        if not kinds or self._count >= self._faults_max or self._rng.random() >= probability:
            return None
        if step.action is Action.START:
            self._rate /= 2  # Further faults tend to end the functions before this one matters.
        expiries = [key for key in step.expiries() if key.wait_s < self._plan.pause_s_max]
        if expiries or self._pause_into_next_minute_s(step):
            weights = _favoring_pauses(weights)
        if self._plan.outages[step.site] >= len(OUTAGE_VARIANTS):
            weights = {**weights, Kind.OUTAGE: REPEATED_OUTAGE_WEIGHT}
        (kind,) = self._rng.choices(kinds, [weights[kind] for kind in kinds])
        if kind is Kind.APP_PAUSE:
            return self._draw_pause(step, expiries)
        return self._draw(step, kind)

    # ------------------------------------------------------------ how long they last

    def _pause_into_next_minute_s(self, step: Step) -> float:
        """Return the shortest pause that crosses a minute boundary, or 0 if none would matter."""
        if not step.has_read_wall_clock:
            return 0
        wall_s = self.start_ms / 1000 + step.time_s
        left_in_minute_s = -wall_s % 60
        return next((seconds for seconds in PAUSES_S if seconds > left_in_minute_s), 0)

    def _draw_pause(self, step: Step, expiries: Sequence[Expiry]) -> Fault:
        if expiries and self._rng.random() < 0.8:
            return self._draw_pause_past_expiry(step, *self._rng.choice(expiries))
        shortest_s = self._pause_into_next_minute_s(step)
        seconds = self._rng.choice([s for s in PAUSES_S if s >= shortest_s])
        return _pause(step, min(seconds, self._plan.pause_s_max))

    def _draw_pause_past_expiry(self, step: Step, wait_s: float, spared_s: float) -> Fault:
        """Pause until shortly after a key expires, or until another function then writes it."""
        # End at most halfway from this expiry to that of the spared key.
        longest_s = min(self._plan.pause_s_max, (wait_s + spared_s) / 2)
        if step.holds_lease:
            self._lease_ends_s = step.time_s + wait_s
        if self._rng.random() < 0.5:
            margin_s = self._rng.choice((1, 3, 6))
            return _pause(step, min(round(wait_s + margin_s), longest_s))
        seconds = min(round(wait_s + min(wait_s, 60) + 1), longest_s)
        return _pause(step, seconds)._replace(until=Until.TAKEOVER)

    def _draw_outage(self, step: Step) -> Fault:
        """Start an outage before or during a request, or else while a subscriber is idle."""
        rng = self._rng
        if step.action is not Action.SUBSCRIBE or rng.random() < 0.2:
            delay_s, until = OUTAGE_VARIANTS[self._plan.outages[step.site] % len(OUTAGE_VARIANTS)]
            self._plan.outages[step.site] += 1
            return Fault(step.position, Kind.OUTAGE, OUTAGE_S, until=until, delay_s=delay_s)
        # Aim shortly before a later step, which may be the one that publishes.
        later_s = [at_s - step.time_s for at_s in self._plan.times_s if at_s > step.time_s]
        target_s = rng.choice([*later_s, 1])
        delay_s = max(target_s - 0.25, 0.02)
        delay_s = round(min(delay_s, 9999), 2)  # The text of a replay allows only four digits.
        return Fault(step.position, Kind.OUTAGE, rng.choice((1, OUTAGE_S)), delay_s=delay_s)

    def _draw(self, step: Step, kind: Kind) -> Fault:
        rng, position = self._rng, step.position
        if kind is Kind.APP_CRASH:
            return Fault(position, kind, rng.choice((0, 0, 0.005, 1)))
        if kind is Kind.OUTAGE:
            return self._draw_outage(step)
        if kind in (Kind.LOST_REQUEST, Kind.LOST_REPLY):
            return Fault(position, kind)
        if kind is Kind.REDIS_RESTART:
            return Fault(position, kind, rng.choice(RECOVERIES_S))
        if kind is Kind.REDIS_FAILOVER:
            most = max(step.unreplicated, 1)
            writes = rng.choice((1, rng.randint(1, most), most))
            return Fault(position, kind, rng.choice(RECOVERIES_S), writes=writes)
        half = len(self._plan.nodes) // 2
        count = 1 if kind is Kind.NODE_CRASH else rng.choice((half, rng.randint(1, half)))
        is_initial = position[1] == 0  # Such a fault must last until the nodes have detected it.
        seconds = rng.choice((6, 10) if is_initial else (0.1, 1, 4, 10))
        return Fault(position, kind, seconds, tuple(sorted(rng.sample(self._plan.nodes, count))))


def _pause(step: Step, seconds: float) -> Fault:
    """Return a pause of whole milliseconds, so that the text of a replay has its exact length."""
    milliseconds = math.floor(seconds * 1000 + 0.01)  # The 0.01 absorbs floating-point error.
    return Fault(step.position, Kind.APP_PAUSE, max(milliseconds, 1) / 1000)


def _favoring_pauses(weights: Mapping[Kind, float]) -> Mapping[Kind, float]:
    """Make about half of the faults pauses, at a step where time matters."""
    uncounted = (Kind.OUTAGE, *SERVER_FAULTS)
    total = sum(weight for kind, weight in weights.items() if kind not in uncounted)
    return {**weights, Kind.APP_PAUSE: total}


def _draw_start_ms(rng: random.Random, step_s: float) -> int:
    """Draw a time in November 2023, usually such that midnight soon follows a step at `step_s`."""
    zone = rng.choice((UTC, None))
    midnight_s = datetime(2023, 11, rng.randint(4, 28), tzinfo=zone).timestamp()
    margin_s = rng.uniform(0, rng.choice((0.02, 1, ORDINARY_PAUSE_S_MAX, 86_400)))
    return round((midnight_s - step_s % 86_400 - margin_s) * 1000)
