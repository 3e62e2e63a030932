"""A simulated cluster under random faults, and the hint queues that those faults leave on disk."""

import random
from collections import Counter
from collections.abc import Callable

from kvctl_node.protocol.admin_messages import HINTS_HOLD
from kvctl_node.protocol.repair_messages import HandoffPut
from tests.support.observed_cluster import ObservedCluster

NOTICE_S = 5.0
"""Long enough for the nodes to notice a fault, and to drain a queue that nothing blocks."""
FAULTS = ("partition", "crash", "pause", "full", "wipe", "hold", "lose hints", "recover")


class FaultyRun:
    """A cluster under random faults, with a record of the active faults."""

    def __init__(self, seed: int, create: Callable[..., ObservedCluster] = ObservedCluster) -> None:
        self.rng = random.Random(seed)
        self.cluster = create(5, mode=self.rng.choice(("sloppy", "strict")), seed=seed)
        self.held: set[str] = set()
        self.loses_hints = False
        self.cluster.tap = lambda _, __, sent: not (self.loses_hints and type(sent) is HandoffPut)

    def inject(self, fault: str) -> None:
        cluster = self.cluster
        name = self.rng.choice(cluster.responsive_nodes())
        can_stop = len(cluster.responsive_nodes()) > 3
        if fault == "partition":
            cluster.heal()
            cluster.isolate(self.rng.sample(sorted(cluster.hosts), 2))
        elif fault == "crash" and can_stop:
            cluster.kill(name)
            self.held.discard(name)
        elif fault == "pause" and can_stop:
            cluster.pause(name)
        elif fault == "full":
            cluster.hosts[name].storage.full = True
        elif fault == "wipe":
            cluster.kill(name)
            self.held.discard(name)
            cluster.wipe(name)
            cluster.hosts[name].storage.full = False
            cluster.start(name)
        elif fault == "hold":
            cluster.command(name, HINTS_HOLD, held=True)
            self.held.add(name)
        elif fault == "lose hints":
            self.loses_hints = True
        elif fault == "recover":
            cluster.hosts[name].storage.full = self.rng.random() < 0.5
            self.recover(spared=name)

    def recover(self, spared: str) -> None:
        """End every fault, except for a full disk on the node `spared`."""
        cluster = self.cluster
        cluster.heal()
        self.loses_hints = False
        for name, host in cluster.hosts.items():
            host.storage.full &= name == spared
            if host.node is None:
                cluster.start(name)
            elif host.paused:
                cluster.resume(name)

    def write(self) -> None:
        for _ in range(6):
            request = self.cluster.put_request(f"k{self.rng.randrange(12)}", "v", w=1)
            self.cluster.send(self.rng.choice(self.cluster.responsive_nodes()), request)
            self.cluster.run_for(0.01)

    def hint_queues(self) -> dict[tuple[str, str], tuple[int, str]]:
        """Return the depth and the true obstacle of each queue on a responding node."""
        depths = Counter(
            (holder, target)
            for holder in self.cluster.responsive_nodes()
            for target, _ in self.cluster.hosts[holder].storage.hints.committed
        )
        return {pair: (depth, self._obstacle(*pair)) for pair, depth in depths.items()}

    def _obstacle(self, holder: str, target: str) -> str:
        cluster = self.cluster
        obstacles = {
            "held": holder in self.held,
            "target down": target not in cluster.responsive_nodes(),
            "unreachable": (holder, target) in cluster.cut,
            "target full": cluster.hosts[target].storage.full,
            "holder full": cluster.hosts[holder].storage.full,
            "unacknowledged": self.loses_hints,
        }
        return next((name for name, applies in obstacles.items() if applies), "should have drained")
