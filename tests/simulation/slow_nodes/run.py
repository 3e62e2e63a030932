"""One run of a scenario: the real client against simulated nodes."""

import random
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import count, islice, pairwise
from operator import methodcaller

from kvctl.client.client import Client
from kvctl.client.request import PendingGet, PendingPut
from kvctl.client.results import GetResult
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.extensions.simulated_cluster.network import PERFECT, LinkQuality
from tests.simulation.slow_nodes.applications import APPLICATIONS, SimulatedAsyncClient, Step
from tests.simulation.slow_nodes.scenario import VICTIM, Scenario

SAMPLE_INTERVAL_S = 0.1
RECOVERY_S = 2.5
"""The time after a fault in which the nodes reconnect, and the client probes a silent node."""
RECOVERY_REQUESTS = 16
"""The requests that follow that time. A client that idles can check a node only during a call."""


@dataclass(frozen=True)
class Request:
    """A request that has ended. Times are seconds since the end of the warm-up."""

    key: bytes
    is_put: bool
    started_s: float
    ended_s: float
    node: str | None
    """The node that its last attempt was for, if there was one."""
    has_failed: bool
    """Whether it failed, timed out or was canceled."""


@dataclass
class Observations:
    requests: list[Request] = field(default_factory=list)
    conflicts: set[frozenset[bytes]] = field(default_factory=set)
    """The sets of siblings that a node other than the victim has held, even briefly."""
    first_replicas: dict[bytes, str] = field(default_factory=dict)
    has_detoured: bool = False

    @property
    def failures(self) -> int:
        return sum(request.has_failed for request in self.requests)

    def coordinators(self, key: bytes) -> list[str]:
        """Return the node of each put of a key, omitting those that were never sent."""
        return [put.node for put in self.requests if put.is_put and put.key == key and put.node]

    def coordinator_changes(self, key: bytes) -> int:
        return sum(before != after for before, after in pairwise(self.coordinators(key)))


class _NoDetector:
    """A `SlowNodeDetector` that never finds anything."""

    is_measuring = False
    running_since = 0.0

    def on_sweep(self, *_: object) -> None:
        pass

    on_withdrawn = on_sweep


class Run:
    def __init__(self, scenario: Scenario, *, reacts: bool = True) -> None:
        """Unless `reacts` is set, the client takes no detours and hedges no reads."""
        self._scenario = scenario
        self._cluster = SimulatedCluster(scenario.nodes, mode=scenario.mode, seed=scenario.seed)
        self._driver = Driver(self._cluster, scenario.seed)
        kind = SimulatedAsyncClient if scenario.interface == "asyncio" else Client
        environment = self._driver.environment("app")
        self._client = kind(self._cluster.config, environment, timeout_s=scenario.timeout_s)
        if not reacts:
            self._client._loop._detector = _NoDetector()
            self._client._loop._hedge_reads = lambda now: None
        self._keys = self._choose_keys()
        self._started_s = 0.0
        self._observed = Observations(first_replicas={k: self._replicas(k)[0] for k in self._keys})
        self._contents: set[bytes] = set()

    def observe(self) -> Observations:
        """Run the scenario, and return what happened after the warm-up."""
        application = APPLICATIONS[self._scenario.interface]
        with self._driver:
            application(self._driver, self._client, self._scenario, self._steps())
        self._observed.requests = [
            Request(
                pending.key,
                pending.writes,
                pending.started_at - self._started_s,
                pending.finished_at - self._started_s,
                pending.node,
                pending.error is not None,
            )
            for pending in self._client.remembered
            if isinstance(pending, PendingGet | PendingPut)
        ]
        self._client.close()
        return self._observed

    def _replicas(self, key: bytes) -> tuple[str, ...]:
        ring = self._cluster.ring
        return ring.owners_of(ring.partition_of(key))

    def _choose_keys(self) -> list[bytes]:
        """Return the keys. The victim is the first replica of the first half of them."""
        keys = (b"key%d" % number for number in count(self._scenario.seed))
        victims = (key for key in keys if self._replicas(key)[0] == VICTIM)
        others = self._scenario.keys // 2
        return [*islice(victims, self._scenario.keys - others), *islice(keys, others)]

    def _steps(self) -> Iterator[Step]:
        """Connect to every node, and then yield requests until the fault is long over."""
        for node in self._cluster.hosts:
            yield 0.02, methodcaller("get", "warm-up", via=node)
        self._start()
        recovered_s = self._started_s + self._scenario.episodes[-1][1] + RECOVERY_S
        requests = self._requests()
        while self._cluster.time_s < recovered_s:
            yield next(requests)
        yield from islice(requests, RECOVERY_REQUESTS)

    def _requests(self) -> Iterator[Step]:
        scenario, rng = self._scenario, random.Random(self._scenario.seed)
        for number in count():
            pause_s = scenario.gap_s * (1 + scenario.jitter * rng.uniform(-1, 1))
            key = rng.choice(self._keys)
            # The ID selects the replica for a get, so it must not depend on the health checks.
            self._client.set_next_request_id(1000 * (number + 1) + rng.randrange(100))
            if rng.random() < scenario.put_share:
                yield pause_s, methodcaller("put", key, b"%d" % number)
            else:
                yield pause_s, methodcaller("get", key)

    def _start(self) -> None:
        self._started_s = self._cluster.time_s
        self._client.remember(100_000)
        for start_s, end_s in self._scenario.episodes:
            self._driver.clock.after(start_s, self._inject)
            self._driver.clock.after(end_s, self._heal)
        self._sample()

    def _inject(self) -> None:
        cluster, faults, delay_s = self._cluster, self._driver.links.faults, self._scenario.delay_s
        match self._scenario.fault:
            case "pause":
                cluster.pause(VICTIM)
            case "slow turns":
                cluster.hosts[VICTIM].turn_s = delay_s
            case "isolate":
                cluster.isolate([VICTIM])
            case "slow peer links":
                for peer in cluster.hosts:
                    for link in ((VICTIM, peer), (peer, VICTIM)):
                        cluster.network.quality[link] = LinkQuality(delay_s=delay_s)
            case "lost requests":
                faults["app", VICTIM] = StreamFault(drop=True)
            case "lost replies":
                faults[VICTIM, "app"] = StreamFault(drop=True)
            case "slow replies":
                faults[VICTIM, "app"] = StreamFault(delay_s=delay_s)
            case "slow network":
                cluster.network.default_quality = LinkQuality(delay_s=delay_s)
            case "partition":
                cluster.isolate(["n1", VICTIM])
            case unknown:
                raise ValueError(f"unknown fault {unknown!r}")

    def _heal(self) -> None:
        cluster = self._cluster
        cluster.heal()
        cluster.network.quality.clear()
        cluster.network.default_quality = PERFECT
        self._driver.links.faults.clear()
        cluster.hosts[VICTIM].turn_s = 0.0
        cluster.resume(VICTIM)

    def _sample(self) -> None:
        """Look for detours, and for conflicts in storage, since a get would repair the replicas."""
        self._observed.has_detoured |= self._client._loop.router.write_order.is_pinning
        for key in self._keys:
            partition = self._cluster.ring.partition_of(key)
            for node in set(self._replicas(key)) - {VICTIM}:
                record = self._cluster.node(node).parts.replica.read_or_none(partition, key)
                if record is not None and record.content not in self._contents:
                    self._contents.add(record.content)
                    if len(values := GetResult(key, record.content, cluster_id="").values) > 1:
                        self._observed.conflicts.add(frozenset(values))
        self._driver.clock.after(SAMPLE_INTERVAL_S, self._sample)
