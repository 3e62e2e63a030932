"""The rule that a fallback node completes a quorum only if no quorum of primaries is available.

A run writes some keys, injects a scenario's faults, and waits until the nodes have noticed them. It
then overwrites or deletes each key, reads it, heals the faults, and reads it again. Half of the
keys use one long-lived client, and the others a new client for each request, as the CLI does.

Run `python -m tests.simulation.primary_quorums --seeds 200` to try many seeds.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

import pytest

from kvctl.client import Client
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.coordinator import routing
from kvctl_node.errors import StoreError
from tests.simulation.primary_quorums.faults import Scenario

KEYS = 16
DETECTION_S = 6
RECOVERY_S = 8
LATE_RETRY_S = 2.5
"""An attempt into a client cut takes this long. The retry may lack time for a slow primary."""


@dataclass
class Outcome:
    violations: list[str] = field(default_factory=list)
    failed_puts: set[bytes] = field(default_factory=set)
    judged: int = 0
    """The number of reads that had to return the client's own write."""


class _Run:
    def __init__(self, scenario: Scenario) -> None:
        self.scenario, self.outcome = scenario, Outcome()
        quorum = {"n": scenario.n, "r": scenario.r, "w": scenario.w}
        self.cluster = SimulatedCluster(scenario.nodes, mode="sloppy", seed=scenario.seed, **quorum)
        self.ring = self.cluster.ring
        self.driver = Driver(self.cluster, scenario.seed)
        self.client = self.driver.client("long-lived")
        self.expected: dict[bytes, tuple[bytes, ...]] = {}
        """The values of the keys whose last write had to reach a quorum of primaries."""

    def run(self) -> Outcome:
        cluster, faults = self.cluster, self.scenario.faults
        keys = [b"k%d" % number for number in range(KEYS)]
        with self.client.batch() as batch:
            batch.put_all(dict.fromkeys(keys, b"old"), w=self.scenario.n)
        faults.inject(cluster, self.driver)
        cluster.run_for(DETECTION_S)
        for number, key in enumerate(keys):
            connect = self._new_client if number % 2 else self._same_client
            self._write(connect, key, None if number % 3 == 2 else b"new")
            self._read(connect, key)
        faults.heal(cluster, self.driver)
        cluster.run_for(RECOVERY_S)
        with self._new_client() as client:
            for key, values in self.expected.items():
                found = client.get(key, r=self.scenario.n).values
                self._check(found == values, key, f"is {found} after the heal")
        return self.outcome

    @contextmanager
    def _same_client(self) -> Iterator[Client]:
        yield self.client

    def _new_client(self) -> Client:
        return self.driver.client("short-lived")

    def _primaries(self, key: bytes) -> set[str]:
        return {*self.ring.owners_of(self.ring.partition_of(key))}

    def _check(self, holds: bool, key: bytes, problem: str) -> None:
        if not holds:
            self.outcome.violations.append(f"{key!r} on {sorted(self._primaries(key))} {problem}")

    def _write(self, connect: Callable, key: bytes, value: bytes | None) -> None:
        scenario, primaries = self.scenario, self._primaries(key)
        began_s = self.cluster.time_s
        try:
            with connect() as client:
                result = client.delete(key) if value is None else client.put(key, value)
        except StoreError:
            if value is not None:
                self.outcome.failed_puts.add(key)
            return
        stored = len(primaries.intersection(result.acked))
        self._check(bool(stored or value), key, "was deleted without a primary")
        if scenario.faults.client_cuts and self.cluster.time_s - began_s > LATE_RETRY_S:
            return
        if scenario.faults.has_quorum(primaries, scenario.w):
            self._check(stored >= scenario.w, key, f"was written to {result.acked}")
        if scenario.faults.has_quorum(primaries, max(scenario.r, scenario.w)):
            self.expected[key] = () if value is None else (value,)

    def _read(self, connect: Callable, key: bytes) -> None:
        scenario, primaries = self.scenario, self._primaries(key)
        try:
            with connect() as client:
                result = client.get(key)
        except StoreError:
            return
        is_short = len(primaries.intersection(result.replied)) < scenario.r
        self._check(result.possibly_stale == is_short, key, f"is mismarked: {result.replied}")
        if scenario.faults.has_quorum(primaries, scenario.r):
            self._check(not is_short, key, f"was read from {result.replied}")
        if key in self.expected:
            self.outcome.judged += 1
            self._check(result.values == self.expected[key], key, f"is {result.values}")


def run_scenario(scenario: Scenario) -> Outcome:
    return _Run(scenario).run()


def never_redirect(patch: pytest.MonkeyPatch) -> None:
    """Make a node coordinate with fallback nodes although another reaches the primaries."""
    patch.setattr(routing, "redirect_to_primaries", lambda *_: None)


def count_fallbacks_at_once(patch: pytest.MonkeyPatch) -> None:
    """Let a fallback node win the race for the quorum."""
    patch.setattr(routing, "fallback_reserve_ms", lambda *_: 0)


def find_violations(scenario: Scenario) -> list[str]:
    """Describe each violation of the rule, and any put that fails only because of the rule.

    Under a client cut, chance decides whether a client tries two silent nodes and times out.
    """
    outcome = run_scenario(scenario)
    if outcome.failed_puts and not scenario.faults.client_cuts:
        with pytest.MonkeyPatch.context() as patch:
            never_redirect(patch)
            count_fallbacks_at_once(patch)
            failed_anyway = run_scenario(scenario).failed_puts
        if len(outcome.failed_puts) > len(failed_anyway):
            outcome.violations.append(f"more puts fail: {outcome.failed_puts - failed_anyway}")
    return outcome.violations
