"""The property that a slow node costs no more requests than a dead one, once it has been noticed.

A run holds one fault on a cluster with default settings. A long-lived client, and a new client for
each request, send every kind of request on a schedule. The shares that fail are compared with those
of a run in which the same nodes are killed. Writes that need two slow replicas are exempt, because
no fallback node replaces a replica that is reachable.

Run `python -m tests.simulation.slow_nodes --lasting --seeds 50` to try many seeds.
"""

import asyncio
import random
from collections import Counter
from dataclasses import dataclass, replace
from functools import partial

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import StoreError
from tests.simulation.slow_nodes.applications import SimulatedAsyncClient, SimulatedEventLoop

SETTLE_S, MEASURED_S = 15, 12
REQUESTS_PER_S = 4
KEYS = MEASURED_S * REQUESTS_PER_S
TOLERANCE = 0.05
TIMEOUT_S = 2.0
"""The default replica timeout."""

REQUESTS = {
    "get": lambda client, name: client.get(f"k{name}"),
    "absent": lambda client, name: client.get(f"absent{name}"),
    "put": lambda client, name: client.put(f"p{name}", "v"),
    "incr": lambda client, name: client.increment(f"c{name}"),
    "lin put": lambda client, name: client.put(f"lin:p{name}", "v"),
    "lin get": lambda client, name: client.get(f"lin:k{name}"),
}
NEW_CLIENT_REQUESTS = ("new get", "new put", "new lin put")


@dataclass(frozen=True)
class LastingFault:
    nodes: int
    victims: tuple[str, ...]
    kind: str
    """One of kill, link and disk."""
    delay_s: float = 0.0
    seed: int = 0

    def can_be_avoided(self, request: str) -> bool:
        """Return whether any choice of nodes could serve the request as often as after a kill."""
        if self.kind == "disk" and request in NEW_CLIENT_REQUESTS:
            return False  # A node cannot redirect a request while it is committing.
        if len(self.victims) == 1 or request not in ("put", "new put", "incr"):
            return True
        # A key can have a majority of slow replicas. An increment needs two round trips to them.
        round_trips = 2 if request == "incr" else 1
        return round_trips * 2 * self.delay_s < 0.9 * TIMEOUT_S


def draw_fault(seed: int) -> LastingFault:
    rng = random.Random(f"lasting fault {seed}")
    nodes = rng.choice([3, 4, 5, 5, 7])
    names = [f"n{number + 1}" for number in range(nodes)]
    victims = tuple(sorted(rng.sample(names, rng.randint(1, (nodes - 1) // 2))))
    delay_s = rng.choice([0.3, 0.45, 0.55, 0.7, 0.9, 1.05, 1.2, 1.5, 2.2, 3.0, 5.0])
    return LastingFault(nodes, victims, rng.choice(["link", "disk"]), delay_s, seed)


def find_excess_failures(fault: LastingFault) -> list[str]:
    """Describe each kind of request that fails more often than after a kill of the same nodes."""
    shares = {
        request: share
        for request, share in measure(fault).items()
        if share > TOLERANCE and fault.can_be_avoided(request)
    }
    after_kill = measure(replace(fault, kind="kill")) if shares else {}
    return [
        f"{request}: {share:.0%} failed, but {after_kill[request]:.0%} after a kill"
        for request, share in shares.items()
        if share > after_kill[request] + TOLERANCE
    ]


def measure(fault: LastingFault) -> dict[str, float]:
    """Return the share of each kind of request that fails after the fault has settled."""
    config = ClusterConfig(
        nodes=tuple(NodeSpec(f"n{number + 1}") for number in range(fault.nodes)),
        partitions=64,
        cluster_id="virtual",
        linearizable=("lin:",),
    )
    cluster = SimulatedCluster(config=config, seed=fault.seed)
    new_loop = partial(SimulatedEventLoop, cluster.time)
    with Driver(cluster, fault.seed) as driver, asyncio.Runner(loop_factory=new_loop) as runner:
        failures = runner.run(_count_failures(cluster, driver, fault))
    return {request: failures[request] / KEYS for request in (*REQUESTS, *NEW_CLIENT_REQUESTS)}


def inject(cluster: SimulatedCluster, fault: LastingFault) -> None:
    for victim in fault.victims:
        if fault.kind == "kill":
            cluster.kill(victim)
        elif fault.kind == "disk":
            cluster.hosts[victim].storage.commit_delay_s = fault.delay_s
        else:
            for peer in cluster.hosts:
                for link in ((victim, peer), (peer, victim)):
                    cluster.network.quality[link] = LinkQuality(delay_s=fault.delay_s)


async def _count_failures(
    cluster: SimulatedCluster, driver: Driver, fault: LastingFault
) -> Counter[str]:
    failures: Counter[str] = Counter()

    def connect() -> SimulatedAsyncClient:
        return SimulatedAsyncClient(cluster.config, driver.environment("app"))

    async def send(request: str, number: int, *, is_counted: bool) -> None:
        try:
            if request in NEW_CLIENT_REQUESTS:
                async with connect() as new_client:
                    await REQUESTS[request.removeprefix("new ")](new_client, number + KEYS)
            else:
                await REQUESTS[request](client, number)
        except StoreError:
            failures[request] += is_counted

    async with connect() as client, asyncio.TaskGroup() as group:
        for number in range(2 * KEYS):
            await asyncio.gather(*(client.put(f"{key}{number}", "v") for key in ("k", "lin:k")))
        inject(cluster, fault)
        for number in range((SETTLE_S + MEASURED_S) * REQUESTS_PER_S):
            is_counted = number >= SETTLE_S * REQUESTS_PER_S
            for request in (*REQUESTS, *(NEW_CLIENT_REQUESTS if is_counted else ())):
                group.create_task(send(request, number % KEYS, is_counted=is_counted))
            await asyncio.sleep(1 / REQUESTS_PER_S)
    return failures
