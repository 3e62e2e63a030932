"""A local Cassandra cluster as the target of `kvctl check`, which adds network partitions."""

import time

from kvctl.engine.base import Engine
from kvctl.engine.faults import FaultOptions
from kvctl.engine.link_selectors import LinkSelector
from kvctl.engine.roles import NetworkFaults, NodeControl
from kvctl.extensions.targets.cassandra.target import CassandraTarget
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.extensions.targets.target import FaultLifecycle, RequestOptions
from kvctl.processes.discovery import GRACE_S
from kvctl.text.store_url import StoreUrl, split_server


class LocalCassandraTarget(CassandraTarget):
    """A target whose faults go through the engine. As with a URL, `nodes` are HOST:PORT.

    Link faults are not supported, because the proxy cannot lose individual messages.
    """

    fault_kinds = CassandraTarget.fault_kinds | {FaultKind.PARTITION}

    def __init__(self, engine: Engine, url: StoreUrl, options: RequestOptions) -> None:
        self._engine = engine
        self._names = {spec.client_port: spec.name for spec in engine.config.nodes}
        super().__init__(url, options)  # Connect last, so that an error leaves no session open.

    def fault_lifecycle(self, fault: PlannedFault) -> FaultLifecycle:
        engine, network = NodeControl.of(self._engine), NetworkFaults.of(self._engine)
        names = [self._names[split_server(node)[1]] for node in fault.nodes]
        match fault.kind:
            case FaultKind.PARTITION:
                links = LinkSelector.parse("partition", [names])
                injected = network.inject_fault(links, FaultOptions(drop=True))
                yield 0
                yield sum(healed.hits for healed in network.heal(injected))
            case FaultKind.PAUSE:
                paused = engine.pause(*names)
                yield 0
                for name in set(paused).intersection(engine.running_nodes() or ()):
                    engine.resume(name)
                yield len(paused)
            case FaultKind.KILL | FaultKind.RESTART:
                is_crash = fault.kind is FaultKind.KILL
                down = engine.kill(*names) if is_crash else engine.stop(*names, grace_s=GRACE_S)
                yield 0
                if down:
                    engine.start(*down, wait=False)
                yield len(down)
            case _:
                yield from super().fault_lifecycle(fault)

    def wait_for_convergence(self, timeout_s: float) -> None:
        """Wait until the cluster has converged.

        Unlike the base class, this waits for restarted nodes, and for the delivery of open hint
        files, which CQL does not list.
        """
        deadline_s = time.monotonic() + timeout_s

        def left_s() -> float:
            return max(1.0, round(deadline_s - time.monotonic()))

        self._engine.wait("ready", timeout_s=timeout_s)
        super().wait_for_convergence(left_s())
        self._engine.wait("hints=0", timeout_s=left_s())
