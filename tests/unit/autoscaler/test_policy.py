"""The autoscaling policy, exercised over hours of simulated time."""

from __future__ import annotations

import math
import random
from collections.abc import Callable
from itertools import pairwise

import pytest

from kvctl.autoscaler.policy import (
    COOLDOWN_S,
    IN,
    OUT,
    STAY,
    AutoscalePolicy,
    Decision,
    NodeLoad,
    Sample,
    cluster_load,
)
from kvctl_node.config import AutoscaleConfig
from kvctl_node.errors import ConfigError

CONFIG = AutoscaleConfig(min=3, max=5, ops_per_s=1000)
MOVE_S = 30.0
"""Duration of a simulated rebalance."""


class World:
    """Nodes of capacity 1 that share a load and follow the policy's decisions."""

    def __init__(self, load: Callable[[float], float], *, seed: int = 0, noise: float = 0.1):
        self.law = AutoscalePolicy(CONFIG)
        self.now_s = 0.0
        self.names = ["n1", "n2", "n3"]
        self.changes: list[tuple[str, int]] = []
        self.changed_s: list[float] = []
        self.decisions: list[Decision] = []
        self._load = load
        self._noise = noise
        self._rng = random.Random(seed)
        self._moves_until_s = 0.0

    def sample(self, *obstacles: str) -> Sample:
        share = self._load(self.now_s) / len(self.names)
        share *= 1 + self._rng.uniform(-self._noise, self._noise)
        nodes = tuple(NodeLoad(name, 1.0, ops_per_s=1000 * share) for name in self.names)
        added = [name for name in self.names if name > "n3"]
        is_rebalancing = self.now_s < self._moves_until_s
        return Sample(self.now_s, nodes, added[-1] if added else "", is_rebalancing, obstacles)

    def run(self, seconds: float, *obstacles: str) -> None:
        ends_s = self.now_s + seconds
        while self.now_s < ends_s:
            decision = self.law.decide(self.sample(*obstacles))
            self.decisions.append(decision)
            if decision.action == OUT:
                self.names.append(f"n{len(self.names) + 1}")
            elif decision.action == IN:
                self.names.pop()
            if decision.action != STAY:
                self.changes.append((decision.action, len(self.names)))
                self.changed_s.append(self.now_s)
                self._moves_until_s = self.now_s + MOVE_S
            self.now_s += 5.0

    def taken_back(self) -> int:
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


def test_a_ramp_drives_three_servers_to_five_and_back() -> None:
    def ramp(at_s: float) -> float:
        return 1.5 + 2.7 * max(0.0, 1 - abs(at_s - 3600) / 3000)

    simulation = World(ramp, seed=7)
    simulation.run(9000)
    assert simulation.changes == [(OUT, 4), (OUT, 5), (IN, 4), (IN, 3)]


@pytest.mark.slow
@pytest.mark.parametrize("step", range(50))
def test_a_constant_load_never_goes_both_ways(step: int) -> None:
    simulation = World(lambda _: 0.1 * (step + 1), seed=step)
    simulation.run(7200)
    assert len({action for action, _ in simulation.changes}) <= 1


def test_a_swing_faster_than_the_cooldown_changes_at_most_one_thing() -> None:
    simulation = World(lambda at_s: 3.0 if int(at_s / (COOLDOWN_S / 2)) % 2 else 0.6)
    simulation.run(7200)
    assert len(simulation.changes) <= 1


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
def test_a_load_that_swings_for_hours_soon_changes_nothing(
    load: Callable[[float], float],
) -> None:
    simulation = World(load)
    simulation.run(8 * 3600)
    assert simulation.taken_back() <= 3
    assert len(simulation.changes) <= 12


def test_a_removal_that_stood_makes_the_next_one_quick_again() -> None:
    frequent, rare = square_wave(720), square_wave(9000, 0.2)
    simulation = World(lambda at_s: (frequent if at_s < 9000 else rare)(at_s))
    simulation.run(11200)
    assert "added soon after the last removal" in simulation.decisions[-1].blocked[0]
    simulation.run(24800)
    removed_s = [
        at_s
        for (action, _), at_s in zip(simulation.changes, simulation.changed_s, strict=True)
        if action == IN and at_s > 9000
    ]
    quiet_since_s = [10800, removed_s[0], 19800, removed_s[2], 28800, removed_s[4]]
    waits_s = [at_s - since_s for since_s, at_s in zip(quiet_since_s, removed_s, strict=True)]
    assert [wait_s < 400 for wait_s in waits_s] == [False, True, True, True, True, True]


def test_clients_that_wait_for_a_slow_cluster_are_no_reason_to_remove_a_server() -> None:
    simulation = World(lambda at_s: 1.2 if at_s < 1800 else 2.9)
    simulation.names.append("n4")
    for _ in range(6):
        simulation.run(285, "the machine is busy")
        simulation.run(15)
    simulation.run(1800)
    assert simulation.changes == []


def test_a_gap_between_samples_is_no_load() -> None:
    simulation = World(lambda _: 3.0)
    simulation.run(55)
    simulation.now_s += 60
    simulation.run(55)
    assert simulation.changes == []
    simulation.run(20)
    assert simulation.changes == [(OUT, 4)]


def test_an_obstacle_holds_a_wish_back_and_is_told_with_it() -> None:
    simulation = World(lambda _: 3.0)
    simulation.run(300, "n2 is down")
    assert simulation.changes == []
    assert simulation.decisions[-1].blocked == ("n2 is down",)
    assert "above 80%" in simulation.decisions[-1].why
    simulation.run(5)
    assert simulation.changes == [(OUT, 4)]


def test_the_bounds_hold_and_only_what_was_added_goes() -> None:
    full = World(lambda _: 50.0)
    full.run(3600)
    assert full.changes == [(OUT, 4), (OUT, 5)]
    assert "maximum size" in full.decisions[-1].blocked[0]
    idle = World(lambda _: 0.01)
    idle.names = ["a", "b", "c", "d"]
    idle.run(3600)
    assert idle.changes == []
    assert "only removes nodes that it added" in idle.decisions[-1].blocked[0]


def test_a_server_goes_after_five_quiet_minutes_and_not_before() -> None:
    simulation = World(lambda _: 0.4)
    simulation.names.append("n4")
    simulation.run(295)
    assert simulation.changes == []
    simulation.run(30)
    assert simulation.changes == [(IN, 3)]


def test_a_large_server_stays_if_the_others_could_not_do_its_work() -> None:
    policy = AutoscalePolicy(CONFIG)
    sizes = {"n1": 1.0, "n2": 1.0, "n3": 1.0, "n4": 5.0}
    nodes = tuple(NodeLoad(name, size, 350 * size) for name, size in sizes.items())
    decisions = [policy.decide(Sample(5.0 * number, nodes, "n4")) for number in range(100)]
    assert {decision.action for decision in decisions} == {STAY}
    assert decisions[-1].blocked == ("removing n4 would raise the load too much (to 93%)",)


def test_the_scarcest_thing_decides_and_large_servers_count_more() -> None:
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
def test_settings_that_would_flap_are_refused(wrong: dict[str, int], words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        AutoscaleConfig(**wrong).validate()
