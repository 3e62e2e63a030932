"""Tests for the autoscaling policy, exercised over hours of simulated time."""

import math
import random
import re
from collections.abc import Callable
from itertools import pairwise

import pytest

from kvctl.extensions.autoscaler.policy import (
    COOLDOWN_S,
    IN,
    OUT,
    STAY,
    AutoscalePolicy,
    Blocker,
    Decision,
    NodeLoad,
    Sample,
    cluster_load,
)
from kvctl_node.config import AutoscaleConfig
from kvctl_node.errors import ConfigError

CONFIG = AutoscaleConfig(min=3, max=5, ops_per_s=1000)
REBALANCE_S = 30.0
"""Duration of a simulated rebalance."""


class Simulation:
    """Nodes of capacity 1 that share a load and follow the policy's decisions."""

    def __init__(self, load: Callable[[float], float], *, seed: int = 0, noise: float = 0.1):
        self.policy = AutoscalePolicy(CONFIG)
        self.now_s = 0.0
        self.names = ["n1", "n2", "n3"]
        self.changes: list[tuple[str, int]] = []
        self.changed_s: list[float] = []
        self.decisions: list[Decision] = []
        self._load = load
        self._noise = noise
        self._rng = random.Random(seed)
        self._rebalance_ends_s = 0.0

    def sample(self, *obstacles: str) -> Sample:
        share = self._load(self.now_s) / len(self.names)
        share *= 1 + self._rng.uniform(-self._noise, self._noise)
        nodes = tuple(NodeLoad(name, 1.0, ops_per_s=1000 * share) for name in self.names)
        added = [name for name in self.names if name > "n3"]
        is_rebalancing = self.now_s < self._rebalance_ends_s
        return Sample(
            self.now_s,
            nodes,
            added[-1] if added else "",
            is_rebalancing,
            tuple(map(Blocker, obstacles)),
        )

    def run(self, seconds: float, *obstacles: str) -> None:
        ends_s = self.now_s + seconds
        while self.now_s < ends_s:
            decision = self.policy.decide(self.sample(*obstacles))
            self.decisions.append(decision)
            if decision.action == OUT:
                self.names.append(f"n{len(self.names) + 1}")
            elif decision.action == IN:
                self.names.pop()
            if decision.action != STAY:
                self.changes.append((decision.action, len(self.names)))
                self.changed_s.append(self.now_s)
                self._rebalance_ends_s = self.now_s + REBALANCE_S
            self.now_s += 5.0

    def count_reversals(self) -> int:
        """Count the changes that the next change reversed within ten minutes."""
        pairs = pairwise(zip(self.changes, self.changed_s, strict=True))
        return sum(
            before != after and after_s - before_s <= 600
            for ((before, _), before_s), ((after, _), after_s) in pairs
        )


def square_wave(period_s: float, high_share: float = 0.5) -> Callable[[float], float]:
    return lambda at_s: 3.6 if at_s % period_s < high_share * period_s else 0.6


def sawtooth(period_s: float) -> Callable[[float], float]:
    return lambda at_s: 3.6 * (at_s % period_s) / period_s


def slow_noise(correlation_s: float) -> Callable[[float], float]:
    """Return a random load with a mean of 2.2 nodes and the given correlation time."""
    rng = random.Random(correlation_s)
    decay = math.exp(-5 / correlation_s)
    state = 0.0

    def load(_: float) -> float:
        nonlocal state
        state = decay * state + math.sqrt(1 - decay**2) * rng.gauss(0, 0.6)
        return 2.2 * max(0.0, 1 + state)

    return load


def test_each_announced_step_happens_at_the_announced_time() -> None:
    run = Simulation(lambda at_s: 6.0 if at_s < 600 else 0.1, noise=0)
    run.run(1800)
    announced = {
        (match[1], 5.0 * index + int(match[2]))
        for index, decision in enumerate(run.decisions)
        if (match := re.match(r"(.*) in (\d+) s if the load stays", decision.next_step))
    }
    steps = ("add a node", "add a node", "remove n5", "remove n4")
    assert announced == set(zip(steps, run.changed_s, strict=True))
    assert run.decisions[-1].next_step == "no change: the cluster is at its minimum size (3 nodes)"


def test_no_time_is_announced_while_an_obstacle_blocks_the_step() -> None:
    run = Simulation(lambda _: 6.0)
    run.run(90, "n2 is dead")
    assert {item.next_step for item in run.decisions} == {"add a node, but not while n2 is dead"}


def test_ramp_scales_from_three_nodes_to_five_and_back() -> None:
    def ramp(at_s: float) -> float:
        return 1.5 + 2.7 * max(0.0, 1 - abs(at_s - 3600) / 3000)

    simulation = Simulation(ramp, seed=7)
    simulation.run(9000)
    assert simulation.changes == [(OUT, 4), (OUT, 5), (IN, 4), (IN, 3)]


@pytest.mark.sample(every=5)
@pytest.mark.slow
@pytest.mark.parametrize("step", range(50))
def test_constant_load_scales_in_at_most_one_direction(step: int) -> None:
    simulation = Simulation(lambda _: 0.1 * (step + 1), seed=step)
    simulation.run(7200)
    assert len({action for action, _ in simulation.changes}) <= 1


def test_oscillation_faster_than_the_cooldown_causes_at_most_one_change() -> None:
    simulation = Simulation(lambda at_s: 3.0 if int(at_s / (COOLDOWN_S / 2)) % 2 else 0.6)
    simulation.run(7200)
    assert len(simulation.changes) <= 1


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.parametrize(
    "load",
    [
        pytest.param(square_wave(720), id="square"),
        pytest.param(square_wave(540, 0.2), id="short-bursts"),
        pytest.param(square_wave(1200, 0.2), id="long-bursts"),
        pytest.param(sawtooth(900), id="sawtooth"),
        pytest.param(slow_noise(60), id="noise-of-a-minute"),
        pytest.param(slow_noise(180), id="noise-of-minutes"),
    ],
)
def test_oscillating_load_causes_few_changes_and_reversals(
    load: Callable[[float], float],
) -> None:
    simulation = Simulation(load)
    simulation.run(8 * 3600)
    assert simulation.count_reversals() <= 3
    assert len(simulation.changes) <= 12


def test_scale_in_backoff_resets_after_a_lasting_removal() -> None:
    frequent, rare = square_wave(720), square_wave(9000, 0.2)
    simulation = Simulation(lambda at_s: (frequent if at_s < 9000 else rare)(at_s))
    simulation.run(11200)
    backoff = simulation.decisions[-1].blocked[0]
    assert "added soon after the last removal" in backoff.cause
    assert re.fullmatch(r"\d+ s left", backoff.measurement)
    simulation.run(24800)
    removed_s = [
        at_s
        for (action, _), at_s in zip(simulation.changes, simulation.changed_s, strict=True)
        if action == IN and at_s > 9000
    ]
    quiet_since_s = [10800, removed_s[0], 19800, removed_s[2], 28800, removed_s[4]]
    waits_s = [at_s - since_s for since_s, at_s in zip(quiet_since_s, removed_s, strict=True)]
    assert [wait_s < 400 for wait_s in waits_s] == [False, True, True, True, True, True]


def test_low_throughput_on_a_busy_host_does_not_trigger_scale_in() -> None:
    simulation = Simulation(lambda at_s: 1.2 if at_s < 1800 else 2.9)
    simulation.names.append("n4")
    for _ in range(6):
        simulation.run(285, "the machine is busy")
        simulation.run(15)
    simulation.run(1800)
    assert simulation.changes == []


def test_gap_between_samples_does_not_count_as_sustained_load() -> None:
    simulation = Simulation(lambda _: 3.0)
    simulation.run(55)
    simulation.now_s += 60
    simulation.run(55)
    assert simulation.changes == []
    simulation.run(20)
    assert simulation.changes == [(OUT, 4)]


def test_obstacle_delays_scaling_and_is_reported() -> None:
    simulation = Simulation(lambda _: 3.0)
    simulation.run(300, "n2 is down")
    assert simulation.changes == []
    assert simulation.decisions[-1].blocked == (Blocker("n2 is down"),)
    assert "above 80%" in simulation.decisions[-1].why
    simulation.run(5)
    assert simulation.changes == [(OUT, 4)]


def test_size_limits_hold_and_only_autoscaled_nodes_are_removed() -> None:
    full = Simulation(lambda _: 50.0)
    full.run(3600)
    assert full.changes == [(OUT, 4), (OUT, 5)]
    assert "maximum size (5 nodes)" in str(full.decisions[-1].blocked[0])
    idle = Simulation(lambda _: 0.01)
    idle.names = ["a", "b", "c", "d"]
    idle.run(3600)
    assert idle.changes == []
    assert "only removes nodes that it added" in idle.decisions[-1].blocked[0].cause


def test_node_is_removed_only_after_five_minutes_of_low_load() -> None:
    simulation = Simulation(lambda _: 0.4)
    simulation.names.append("n4")
    simulation.run(295)
    assert simulation.changes == []
    simulation.run(30)
    assert simulation.changes == [(IN, 3)]


def test_large_node_is_kept_if_removal_would_overload_the_rest() -> None:
    policy = AutoscalePolicy(CONFIG)
    sizes = {"n1": 1.0, "n2": 1.0, "n3": 1.0, "n4": 5.0}
    nodes = tuple(NodeLoad(name, size, 350 * size) for name, size in sizes.items())
    decisions = [policy.decide(Sample(5.0 * number, nodes, "n4")) for number in range(100)]
    assert {decision.action for decision in decisions} == {STAY}
    assert decisions[-1].blocked == (
        Blocker("removing n4 would raise the load too much", "to 93%"),
    )


def test_load_is_the_scarcest_resource_weighted_by_capacity() -> None:
    config = AutoscaleConfig(ops_per_s=1000, disk_bytes=100)
    assert cluster_load(config, (NodeLoad("a", 1.0, 500, 0.2, 10),)) == 0.5
    assert cluster_load(config, (NodeLoad("a", 1.0, 500, 0.8, 10),)) == 1.0
    assert cluster_load(config, (NodeLoad("a", 1.0, 500, 0.2, 90),)) == 0.9
    pair = (NodeLoad("a", 3.0, 3000), NodeLoad("b", 1.0, 0))
    assert cluster_load(config, pair) == 0.75


@pytest.mark.parametrize(
    ("wrong", "words"),
    [
        ({"min": 0}, "at least 1"),
        ({"min": 5, "max": 4}, "min"),
        ({"low": 90}, "low"),
        ({"min": 1, "high": 80, "low": 40}, "could flap"),
        ({"ops_per_s": 0}, "ops_per_s"),
    ],
)
def test_invalid_or_flapping_settings_are_rejected(wrong: dict[str, int], words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        AutoscaleConfig(**wrong).validate()


@pytest.mark.parametrize("interval_s", [0.25, 1.5])
@pytest.mark.parametrize(("ops_per_s", "action", "after_s"), [(1000, OUT, 3), (0, IN, 15)])
def test_speedup_shortens_the_delays_even_if_samples_are_slow(
    interval_s: float, ops_per_s: int, action: str, after_s: float
) -> None:
    policy = AutoscalePolicy(AutoscaleConfig(ops_per_s=1000, speedup=20))
    nodes = tuple(NodeLoad(f"n{number}", 1.0, ops_per_s) for number in range(1, 5))
    times = (number * interval_s for number in range(100))
    acted = (at_s for at_s in times if policy.decide(Sample(at_s, nodes, "n4")).action == action)
    assert next(acted) == after_s


@pytest.mark.parametrize(
    ("load", "is_host_busy", "is_held"),
    [(3.6, True, True), (3.6, False, False), (1.5, True, False), (0.0, True, False)],
)
def test_a_busy_host_is_reported_only_if_it_holds_up_a_change(
    load: float, is_host_busy: bool, is_held: bool
) -> None:
    simulation = Simulation(lambda _: load, noise=0)
    sample = simulation.sample("an obstacle")._replace(is_host_busy=is_host_busy)
    assert simulation.policy.decide(sample).is_held_by_cpu == is_held


@pytest.mark.parametrize(
    ("count", "ops_per_s", "is_held"),
    [
        (4, 805, True),
        (4, 800, False),
        (4, 300, False),
        (4, 298, True),
        (CONFIG.max, 805, False),
        (CONFIG.max, 298, True),
    ],
)
def test_a_busy_host_holds_up_only_a_change_that_the_thresholds_and_size_limits_allow(
    count: int, ops_per_s: int, is_held: bool
) -> None:
    policy = AutoscalePolicy(AutoscaleConfig(min=3, max=5, ops_per_s=1000, low=30, high=80))
    nodes = tuple(NodeLoad(f"n{number + 1}", 1.0, ops_per_s) for number in range(count))
    sample = Sample(0.0, nodes, "n4", obstacles=(Blocker("CPU"),), is_host_busy=True)
    decision = policy.decide(sample)
    assert (decision.is_held_by_cpu, decision.load) == (is_held, pytest.approx(ops_per_s / 1000))
    assert f"{ops_per_s / 1000:.0%}" in decision.why


def test_the_cooldown_counts_down_under_one_cause() -> None:
    simulation = Simulation(lambda _: 50.0)
    simulation.run(300)
    blockers = [blocker for decision in simulation.decisions for blocker in decision.blocked]
    left_s = [int(each.measurement.split()[0]) for each in blockers if "cooldown" in each.cause]
    assert COOLDOWN_S > left_s[0] > left_s[1] > 0
