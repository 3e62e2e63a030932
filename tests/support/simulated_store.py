"""A cluster whose directory is real and whose nodes are simulated.

Commands and dashboard actions run on it unchanged, through the built-in engine and the real client,
but in the test's own process. It serves requests for data only; it has no processes to control.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path
from unittest import mock

from kvctl.client.client import Client, simulated_connect
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.engine.base import EngineOptions
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.paths import cluster_directory, make_private_directory
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, RepairConfig
from tests.simulation.operator.deployment import SimulatedDeployment

CONFIG = ClusterConfig(
    nodes=(NodeSpec("n1", dc="east"), NodeSpec("n2", dc="east"), NodeSpec("n3", dc="west")),
    quorum=QuorumConfig(3, 2, 2),
    replicas={"east": 2, "west": 1},
    level="quorum",
    partitions=8,
    repair=RepairConfig(compare_interval_ms=0),
    linearizable=("lock",),
    name="demo",
    cluster_id="0" * 32,
)


class SimulatedStore:
    """Three nodes in two data centers, which start when they are first needed."""

    def __init__(self, home: Path) -> None:
        directory = cluster_directory(CONFIG.name, home)
        make_private_directory(directory.path)
        directory.write_format()
        directory.save(CONFIG)
        self.engine = BuiltinEngine(EngineOptions(home=home))
        self.machine_ahead_s = 0.0
        """How far the clock of a new client is ahead of the cluster time."""

    @cached_property
    def nodes(self) -> SimulatedCluster:
        return SimulatedCluster(config=CONFIG)

    @cached_property
    def driver(self) -> Driver:
        return Driver(self.nodes, seed=0)

    @cached_property
    def client(self) -> Client:
        """A client for the test's own reads and writes."""
        return self.connect(wall_ahead_s=0.0)

    def connect(self, **options: object) -> Client:
        return self.driver.client("user", **{"wall_ahead_s": self.machine_ahead_s, **options})

    def admin_client(self, *_: object, **__: object) -> AdminClient:
        return SimulatedDeployment(self.driver).admin()

    def wall(self) -> float:
        """Return the simulated Unix time in seconds."""
        return self.driver.wall()

    def stop(self, *names: str) -> None:
        """Kill nodes, and wait until the others consider them down."""
        for name in names:
            self.nodes.kill(name)
        self.nodes.run_for(6)

    def write_siblings(self, key: str, *values: bytes | None) -> None:
        """Write concurrent versions, whose dots are n1:1, n1:2 and so on. None is a tombstone."""
        for value in values:
            if value is None:
                self.client.delete(key, blind=True, via="n1")
            else:
                self.client.put(key, value, blind=True, via="n1")

    def write_mixed_siblings(self, key: str, *, total: int, value: bytes) -> None:
        """Create a key as a counter on one side of a partition, and as a value on the other."""
        self.nodes.isolate(["n3"])
        self.nodes.run_for(6)
        self.client.increment(key, total, via="n1")
        self.client.put(key, value, blind=True, via="n3", w=1)
        self.nodes.heal()
        self.nodes.run_for(3)
        self.client.get(key, r="all", repair="blocking")

    @contextmanager
    def racing(self, method: str, write: Callable[[], object]) -> Iterator[None]:
        """Call `write` as soon as the first call of this client method has its results."""
        original = getattr(Client, method)
        writes = [write]

        def read_then_write(*arguments: object, **options: object) -> object:
            result = original(*arguments, **options)
            if method == "scan":
                result = iter(list(result))
            if writes:
                writes.pop()()
            return result

        with mock.patch.object(Client, method, read_then_write):
            yield
        assert not writes, f"{method} was not called"

    def values(self, key: str) -> list[bytes]:
        """Return the sorted values of a key's siblings, without tombstones."""
        return sorted(value for value in self.client.get(key, r="all").values if value is not None)

    def stored_keys(self) -> list[str]:
        return sorted(result.text for result in self.client.scan(keys_only=True, r="all"))


@contextmanager
def simulated_store(home: Path) -> Iterator[SimulatedStore]:
    """Create the cluster in `home`. Every client that this thread opens connects to it."""
    store = SimulatedStore(home)
    with (
        simulated_connect.holding(store.connect),
        mock.patch("kvctl.cli.render.trace.AdminClient", store.admin_client),
    ):
        yield store
