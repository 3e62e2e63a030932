"""The engine for kvctl's own node processes, which delegates to `Client` and `Cluster`.

`kvctl get` loads this module, so cluster management code is imported only when it is used.
"""

# ruff: noqa: PLC0415

from __future__ import annotations

from typing import TYPE_CHECKING

import kvctl
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl.paths import DEFAULT_ENGINE, choose_cluster, open_cluster

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping

    from kvctl.bench.runner import BenchReport
    from kvctl.bench.worker import WorkerConfig
    from kvctl.client import Client
    from kvctl.cluster.config.up_options import UpOptions
    from kvctl.cluster.faults.injection import FaultOptions, Healed, Injected
    from kvctl.cluster.faults.link_selectors import LinkSelector
    from kvctl.cluster.manager import ClusterManager
    from kvctl.cluster.monitoring.models import ClusterStatus, UpReport
    from kvctl.cluster.repair_sessions import Rows
    from kvctl.engine.protocols import Membership, NodeLogs, Ring
    from kvctl.engine.registry import EngineOptions
    from kvctl.schemas.cluster import DownDocument
    from kvctl.schemas.replication import HintsDocument
    from kvctl.schemas.storage import StorageDocument
    from kvctl_node.config import ClusterConfig
    from kvctl_node.protocol.admin_messages import ComparisonRow
    from kvctl_node.protocol.link_fault import LinkFault
    from kvctl_node.protocol.status import MemberBelief


class BuiltinEngine(Engine):
    """A named cluster of kvctl node processes on this host."""

    label = "the built-in engine"
    capabilities = frozenset(Capability) - {Capability.NODETOOL}

    def __init__(self, options: EngineOptions) -> None:
        self._options = options

    @property
    def name(self) -> str:
        return choose_cluster(self._options.cluster)

    @property
    def config(self) -> ClusterConfig:
        return open_cluster(self._options.cluster)[1]

    def manager(self, *, may_be_new: bool = False) -> ClusterManager:
        options = self._options
        if not may_be_new:
            open_cluster(options.cluster)
        return kvctl.Cluster(
            name=self.name,
            engine=DEFAULT_ENGINE,
            timeout_s=options.timeout_s,
            caller=options.caller,
        )

    # ------------------------------------------------------------------ data

    def connect(
        self, *, timeout_s: float, dc: str | None = None, level: str | None = None
    ) -> Client:
        return kvctl.connect(self._options.cluster, timeout_s=timeout_s, dc=dc, level=level)

    def bench(
        self, worker: WorkerConfig, *, clients: int, baseline: bool, keep: bool
    ) -> BenchReport:
        from kvctl.bench.runner import run_bench

        open_cluster(self._options.cluster)  # Fail before any worker process starts.
        return run_bench(worker, clients=clients, baseline=baseline, keep=keep)

    # ------------------------------------------------------------------ inspection

    def status(self, *, timeout_s: float) -> ClusterStatus:
        return self.manager().status(timeout_s=timeout_s)

    def ring(self, *, timeout_s: float) -> Ring:
        """Fetch the ring from a node, or compute it from the configuration if none responds."""
        from kvctl.cluster.monitoring.ownership import fetch_ring
        from kvctl.engine.builtin_ring import PartitionedRing

        config = self.config
        ring = fetch_ring(config, lambda: self.connect(timeout_s=timeout_s))
        return (
            PartitionedRing.from_config(config) if ring is None else PartitionedRing(config, ring)
        )

    def gossip(self) -> Mapping[str, Mapping[str, MemberBelief]]:
        from kvctl_node.protocol.admin_messages import GOSSIP, NoArguments

        with self.manager().admin_client() as nodes:
            return nodes.query_all(GOSSIP, NoArguments())

    def wait(self, condition: str, *, timeout_s: float) -> float:
        return self.manager().wait(condition, timeout_s=timeout_s)

    def logs(self, *nodes: str) -> NodeLogs:
        from kvctl.cluster.monitoring.logs import NodeLogTails
        from kvctl_node.config.node_layout import LOG_FILE

        return NodeLogTails(open_cluster(self._options.cluster)[0], LOG_FILE, nodes)

    def events(self, *nodes: str) -> NodeLogs:
        from kvctl.cluster.monitoring.logs import NodeLogTails
        from kvctl_node.config.node_layout import EVENT_FILE

        return NodeLogTails(open_cluster(self._options.cluster)[0], EVENT_FILE, nodes)

    def running_nodes(self) -> Collection[str]:
        return self.manager().running_pids().keys()

    def stopping_nodes(self) -> Collection[str]:
        return self.manager().stopping()

    def environment(self) -> Mapping[str, str]:
        from kvctl.cluster.env_vars import cluster_environment

        return cluster_environment(open_cluster(self._options.cluster)[0])

    # ------------------------------------------------------------------ cluster and nodes

    def up(self, options: UpOptions, *, wait: bool = True) -> UpReport:
        return self.manager(may_be_new=True).up(options, wait=wait)

    def down(self, *, purge: bool, grace_s: float) -> DownDocument:
        return self.manager(may_be_new=True).down(purge=purge, grace_s=grace_s)

    def start(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        return self.manager().start(*nodes, wait=wait)

    def stop(self, *nodes: str, for_s: float | None = None, grace_s: float) -> tuple[str, ...]:
        return self.manager().stop(*nodes, for_s=for_s, grace_s=grace_s)

    def restart(self, *nodes: str, wait: bool = True, rolling: bool = False) -> tuple[str, ...]:
        return self.manager().restart(*nodes, wait=wait, rolling=rolling)

    def kill(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        return self.manager().kill(*nodes, for_s=for_s)

    def pause(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        return self.manager().pause(*nodes, for_s=for_s)

    def resume(self, *nodes: str) -> tuple[str, ...]:
        return self.manager().resume(*nodes)

    def wipe(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        return self.manager().wipe(*nodes, wait=wait)

    def members(self) -> Membership:
        return self.manager().members

    # ------------------------------------------------------------------ network faults

    def inject_fault(self, links: LinkSelector, options: FaultOptions) -> Injected:
        return self.manager().network.inject(links, options)

    def faults(self) -> tuple[LinkFault, ...]:
        return self.manager().faults()

    def heal(self, fault_id: str = "") -> Healed:
        return self.manager().heal(fault_id)

    # ------------------------------------------------------------------ replication

    def hints(self) -> HintsDocument:
        return self.manager().replicas.hints()

    def hold_hints(self, held: bool) -> HintsDocument:
        return self.manager().replicas.hold_hints(held)

    def deliver_hints(self, *nodes: str, timeout_s: float) -> HintsDocument:
        return self.manager().replicas.push_hints(*nodes, timeout_s=timeout_s)

    def flush(self, *nodes: str, timeout_s: float) -> StorageDocument:
        return self.manager().flush(*nodes, timeout_s=timeout_s)

    def compact(self, *nodes: str, timeout_s: float) -> StorageDocument:
        return self.manager().compact(*nodes, timeout_s=timeout_s)

    def compare(
        self, one: str, other: str, partition: int | None, *, timeout_s: float
    ) -> ComparisonRow | None:
        return self.manager().replicas.compare(one, other, partition, timeout_s=timeout_s)

    def repair(
        self, *nodes: str, dc: str, timeout_s: float | None, on_progress: Callable[[Rows], None]
    ) -> tuple[ComparisonRow, ...]:
        replicas = self.manager().replicas
        return replicas.repair(*nodes, dc=dc, timeout_s=timeout_s, on_progress=on_progress)
