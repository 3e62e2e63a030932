"""A client's reads and deletes find its own writes, once the nodes have noticed a fault.

A run injects a partition, or a cut link beside a late one. A range may be moving, and the client
may be slow. It overwrites some keys with a new client each time, as the CLI does, creates others
with a long-lived client, and reads each one back. The network then splits again, and it deletes the
new keys. These properties must hold:

1. A read returns the client's write, or is marked as possibly stale, even if fallback nodes
   completed that write.
2. After the heal, a deleted key is absent, and a key whose delete was rejected has its value.

The second property covers the keys whose only write reached a quorum of primary replicas.
Otherwise, a delete can miss it, as `kvctl help guarantees` says.
"""

import random
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import product

import pytest

from kvctl.client import Client, primary_search
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.coordinator import put
from kvctl_node.coordinator.redirects import Redirector
from kvctl_node.coordinator.replica_plan import ReplicaPlanner
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError
from kvctl_node.protocol.link_fault import CLIENT
from kvctl_node.topology.cluster_map import Phase
from tests.simulation.primary_quorums.fault_starts import leave_a_write_to_fallback_nodes
from tests.simulation.primary_quorums.faults import Faults
from tests.support.held_change import hold_change

OLD_KEYS = [b"old%d" % number for number in range(8)]
NEW_KEYS = [b"new%d" % number for number in range(8)]
DETECTION_S = 10
RECOVERY_S = 8
N, QUORUM = 3, 2


@dataclass
class Splits:
    """A default cluster, its two successive faults, and the speed of its client."""

    seed: int
    nodes: int
    first: Faults
    second: Faults
    leaving: str = ""
    """A node whose removal is in progress throughout the run."""
    round_trip_s: float = 0.0


def draw_splits(seed: int) -> Splits:
    """Return a partition for most seeds, and a cut link beside a late one for the others."""
    rng = random.Random(f"own writes {seed}")
    nodes = [f"n{number + 1}" for number in range(rng.choice([4, 5, 5, 5, 7]))]

    def draw_partition() -> Faults:
        shuffled, size = rng.sample(nodes, len(nodes)), rng.randint(1, len(nodes) // 2)
        return Faults().partition(shuffled[:size], shuffled[size:])

    if rng.random() < 0.25:
        node, cut, late = rng.sample(nodes, 3)
        first = Faults(cuts={(node, cut)}, delays_s={(node, late): rng.choice([1.0, 1.8, 1.8])})
        return Splits(seed, len(nodes), first, draw_partition())
    leaving = rng.choice(nodes[1:]) if rng.random() < 0.3 else ""
    round_trip_s = rng.choice([0, 0, 0.4, 1.2, 1.8])
    return Splits(seed, len(nodes), draw_partition(), draw_partition(), leaving, round_trip_s)


@dataclass
class Outcome:
    violations: list[str] = field(default_factory=list)
    judged_reads: int = 0
    judged_deletes: int = 0


class _Run:
    def __init__(self, splits: Splits) -> None:
        self.splits, self.outcome = splits, Outcome()
        self.cluster = SimulatedCluster(splits.nodes, mode="sloppy", seed=splits.seed)
        self.ring = self.cluster.ring
        self.driver = Driver(self.cluster, splits.seed)
        self.client = self.driver.client("long-lived")

    def run(self) -> Outcome:
        cluster, splits = self.cluster, self.splits
        with self.client.batch() as batch:
            batch.put_all(dict.fromkeys(OLD_KEYS, b"old"), w=N)
        if splits.leaving:
            hold_change(cluster, Phase.PENDING, remove=[splits.leaving])
        for node, reverse in product(cluster.hosts, (1, -1)):
            delay = StreamFault(delay_s=splits.round_trip_s / 2)
            self.driver.links.faults[(CLIENT, node)[::reverse]] = delay
        self._inject(splits.first)
        for key, value in product(OLD_KEYS, (b"newer", b"newest")):
            with self.driver.client("short-lived") as client:
                self._write_and_read(client, key, value)
        on_primaries = [key for key in NEW_KEYS if self._write_and_read(self.client, key, b"new")]
        self._inject(splits.second)
        expected = {key: self._delete(key) for key in on_primaries}
        splits.first.heal(cluster, self.driver)
        cluster.run_for(RECOVERY_S)
        for key, values in expected.items():
            if values is not None:
                self.outcome.judged_deletes += 1
                if (found := self.client.get(key, r=N).values) != values:
                    self._report(key, f"is {found} instead of {values} after the heal")
        return self.outcome

    def _inject(self, faults: Faults) -> None:
        faults.inject(self.cluster, self.driver)
        self.cluster.run_for(DETECTION_S)

    def _primaries(self, key: bytes) -> set[str]:
        return {*self.ring.owners_of(self.ring.partition_of(key))}

    def _report(self, key: bytes, problem: str) -> None:
        self.outcome.violations.append(f"{key!r} on {sorted(self._primaries(key))} {problem}")

    def _write_and_read(self, writer: Client, key: bytes, value: bytes) -> bool:
        """Return whether the write reached a quorum of primary replicas."""
        try:
            acked = writer.put(key, value).acked
        except StoreError:
            return False
        with self.driver.client("short-lived") as other:
            for client in (other, self.client):
                with suppress(UnavailableError):  # Only a wrong answer is a violation.
                    result = client.get(key)
                    self.outcome.judged_reads += 1
                    if not result.possibly_stale and value not in result.values:
                        self._report(key, f"is stale without a mark: {result.values}")
        return len(self._primaries(key).intersection(acked)) >= QUORUM

    def _delete(self, key: bytes) -> tuple[bytes, ...] | None:
        """Return the values that the key must have from now on, or None if they are unknown."""
        try:
            self.client.delete(key)
        except IndeterminateError:
            return None
        except UnavailableError:
            return (b"new",)
        return ()


def run_splits(splits: Splits) -> Outcome:
    return _Run(splits).run()


def search_for_less_than_a_round_trip(patch: pytest.MonkeyPatch) -> None:
    """Let a slow client accept fallback nodes before any node can have answered its search."""
    patch.setattr(primary_search, "SEARCH_ROUND_TRIPS", 0)
    write_without_a_search(patch)


def write_without_a_search(patch: pytest.MonkeyPatch) -> None:
    """Let a write accept fallback nodes if its timeout has no room for the search."""
    patch.setattr(primary_search, "_is_cut_short", lambda *_: False)


def stay_with_a_late_primary(patch: pytest.MonkeyPatch) -> None:
    """Let a fallback node keep a request on a coordinator whose second primary is late.

    The client would still finish such a write on the other primaries, so that is disabled too.
    """
    leave_a_write_to_fallback_nodes(patch)
    patch.setattr(Redirector, "redirect_from_fallbacks", lambda *_: None)


def ignore_the_other_replica_set(patch: pytest.MonkeyPatch) -> None:
    """Leave a read unmarked although its moving range is written on another side."""
    patch.setattr(ReplicaPlanner, "find_missing_pending", lambda *_: ())


def delete_without_finding(patch: pytest.MonkeyPatch) -> None:
    """Let a plain delete succeed although it found nothing on too few primary replicas."""
    patch.setattr(put, "have_primaries_responded", lambda *_: True)
