"""A `Deployment` of simulated hosts, on which the code behind `kvctl node` runs unchanged."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count

from msgspec.structs import replace

from kvctl.cluster.membership.deployment import LockedDeployment
from kvctl.cluster.membership.manager import Members
from kvctl.cluster.monitoring.admin_client import RESPONSE_TIMEOUT_S, AdminClient
from kvctl.cluster.monitoring.admin_connections import AdminConnections, Snapshots
from kvctl.cluster.state.process_registry import ClusterRun
from kvctl.engine.execute_change import REBALANCE_TIMEOUT_S
from kvctl.errors import LockedError, NodeStartError, WaitTimeoutError
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.extensions.simulated_cluster.hosts import SimulatedHosts
from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl.extensions.simulated_cluster.tasks import Signal, Task, current_task
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.config.forced_removals import Removals
from kvctl_node.membership.identity import CLUSTER_MAP
from kvctl_node.protocol.admin_messages import CHANGES
from kvctl_node.protocol.codec import decode_expanded_replies, encode_frame
from kvctl_node.topology.cluster_map import ClusterMap

LATENCY_S = 0.002
LOCK_WAIT_S = 30.0


def raise_task_error(task: Task) -> None:
    """Propagate the exception that ended a task."""
    if task.error is not None:
        raise task.error


def _check_alive() -> None:
    """Keep the cleanup code of a killed command from having any effect."""
    if task := current_task.get():
        task.raise_if_crashed()


class _Call:
    """One admin request, on a connection of its own."""

    def __init__(self, signal: Signal) -> None:
        self.reply, self.is_over, self._signal = None, False, signal

    def send_replies(self, replies) -> None:
        [self.reply] = decode_expanded_replies(encode_frame(replies))
        self.disconnect()

    def disconnect(self) -> None:
        if not self.is_over:
            self.is_over = True
            self._signal.notify()


class _Connections(AdminConnections):
    """Admin connections, which no fault affects. A paused node handles its requests late."""

    def __init__(self, hosts: SimulatedHosts) -> None:
        self._hosts, self._ids = hosts, count()

    def close(self) -> None:
        pass

    def query(self, requests, *, timeout_s, waits_for_start=True):
        _check_alive()
        time = self._hosts.time
        signal, ends_s = Signal(time), time.time_s + timeout_s
        calls = {name: _Call(signal) for name in requests}
        for name, call in calls.items():
            time.after(LATENCY_S, partial(self._deliver, name, requests[name], call))
        while time.time_s < ends_s - LATENCY_S and not all(c.is_over for c in calls.values()):
            signal.wait(ends_s - time.time_s)
        return {name: call.reply for name, call in calls.items()}

    def _deliver(self, name, request, call: _Call) -> None:
        host = self._hosts.hosts[name]
        if host.node is None:
            call.disconnect()
            return
        routing_id = b"admin %d" % next(self._ids)
        host.connections[routing_id] = call
        self._hosts.deliver_requests(name, routing_id, [request])


class _AdminClient(AdminClient):
    def __init__(self, config: ClusterConfig, connections: _Connections) -> None:
        self.names, self.dcs = config.names, {spec.name: spec.dc for spec in config.nodes}
        self.connections, self._timeout_s = connections, RESPONSE_TIMEOUT_S


class SimulatedMembers(Members):
    """The membership commands of a simulated cluster."""

    def __init__(self, deployment: SimulatedDeployment) -> None:
        self._cluster = deployment


class SimulatedDeployment(LockedDeployment):
    """The files, lock and processes that all commands on one simulated cluster share."""

    def __init__(self, driver: Driver) -> None:
        self._driver, self._hosts = driver, driver.hosts
        self._connections = _Connections(driver.hosts)
        self._run = ClusterRun()
        self._is_locked = False
        self._held_down: list[str] = []
        """The nodes that the lock's holder has stopped. Starting a node needs the lock."""
        self.on_left_stopped: Callable[[str], None] = lambda name: None
        self.on_message: Callable[[str], None] = lambda message: None
        self.finalizers: list[Task] = []
        self.lost_found: list[tuple[str, MemoryStorageEngine]] = []
        """The disks that `kvctl recover` would read, with the names of their nodes."""

    @property
    def config(self) -> ClusterConfig:
        return self._hosts.config

    @property
    def run(self) -> ClusterRun:
        return self._run

    @property
    def removals(self) -> Removals:
        return self._hosts.removals

    def admin(self) -> AdminClient:
        return _AdminClient(self.config, self._connections)

    @contextmanager
    def lock(self) -> Iterator[LockedDeployment]:
        if not self._driver.wait_until(lambda: not self._is_locked, LOCK_WAIT_S):
            raise LockedError("another command holds the lock")
        self._is_locked = True
        try:
            yield self
        finally:
            self._is_locked = False
            while self._held_down:
                if (name := self._held_down.pop()) in self.config.names:
                    self._hosts.hosts[name].retired = False
                    self.on_left_stopped(name)

    def spawn_finalizer(self) -> None:
        def finalize() -> None:
            with suppress(WaitTimeoutError, LockedError):  # The real process logs them and exits.
                SimulatedMembers(self).wait_and_finalize(timeout_s=REBALANCE_TIMEOUT_S)

        _check_alive()
        self.finalizers.append(self._driver.spawn("finalizer", finalize, on_done=raise_task_error))

    def notify(self, message: str) -> None:
        self.on_message(message)

    def monotonic(self) -> float:
        return self._driver.monotonic()

    def sleep(self, seconds: float) -> None:
        self._driver.sleep(seconds)

    def save(self, config: ClusterConfig) -> None:
        _check_alive()
        assert config.quorum.n <= len(config.nodes), "the real deployment rejects this"
        self._hosts.config = replace(config, limits=self.config.limits)  # They may be tiny.

    def record_cluster(self, run: ClusterRun) -> None:
        _check_alive()
        self._run = run

    def record_removals(self, removals: Removals) -> None:
        _check_alive()
        self._hosts.record_removals(removals)

    def record_snapshots(self, snapshots: Snapshots) -> None:
        """Do nothing, because a host records its node's identity at every start."""

    def start_new_nodes(self, specs: Sequence[NodeSpec], *, timeout_s: float) -> dict[str, str]:
        nodes, names = (*self.config.nodes, *specs), [spec.name for spec in specs]
        for spec in specs:
            self._hosts.add_host(spec.name, spec.dc)
        self.save(replace(self.config, nodes=nodes))
        responses = self.admin().broadcast(CHANGES, names)
        if len(responses) < len(names):
            raise NodeStartError("a new node did not respond")
        return {name: response.uuid for name, response in responses.items()}

    def stop_nodes(self, names: Sequence[str]) -> None:
        _check_alive()
        for name in names:
            host = self._hosts.hosts[name]
            if not host.retired:
                host.retired = True
                self._held_down.append(name)
            if host.node is not None:
                self._hosts.kill(name)

    def stored_topology(self, name: str) -> ClusterMap | None:
        host = self._hosts.hosts[name]
        document = None if host.node else host.storage.metadata(CLUSTER_MAP)
        return ClusterMap.from_document(document) if document else None

    def save_overruled_disks(self, names: Sequence[str]) -> None:
        for name, removal in self.removals.items():
            if name in names and removal.is_overruled:
                self._save_disk(name)
                self.record_removals({**self.removals, name: replace(removal, is_overruled=False)})

    def _save_disk(self, name: str) -> None:
        _check_alive()
        saved = MemoryStorageEngine()
        saved.restore(self._hosts.snapshot_disk(name))
        self.lost_found.append((name, saved))
        self._hosts.wipe(name)

    def discard_node(self, name: str, *, is_empty: bool) -> None:
        self.stop_nodes([name])
        self.save_overruled_disks([name])
        if not is_empty and self.run.was_split:
            self._save_disk(name)
        nodes = tuple(spec for spec in self.config.nodes if spec.name != name)
        self.save(replace(self.config, nodes=nodes))
        self.update_nodes([name], given_up=False, proposed_epoch=0)
