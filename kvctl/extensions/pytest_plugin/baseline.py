"""The state to which a shared cluster returns between tests, apart from its data.

A baseline is captured when the cluster starts, and again after a class-, module- or session-scoped
fixture has changed it. It holds what `Cluster.reset` leaves alone: the members, settings and
gateways. It also lists the faults of such a fixture, to tell them from those that a test left.
"""

from dataclasses import dataclass, replace
from typing import Any

from kvctl.api import Cluster
from kvctl.cluster.lifecycle.reset import restore_config
from kvctl.cluster.lifecycle.sidecars import set_gateway
from kvctl.cluster.state.locked_state import LockedState, lock_cluster
from kvctl.engine.caller import Caller
from kvctl.errors import ClusterNotFoundError
from kvctl.gateway.gateway_types import GATEWAYS, GatewayKind
from kvctl.paths import DEFAULT_ENGINE
from kvctl.processes.discovery import running_nodes
from kvctl_node.config import ClusterConfig


@dataclass(frozen=True)
class Baseline:
    """The configuration and the faults of a cluster of the built-in engine."""

    config: ClusterConfig
    gateways: dict[GatewayKind[Any], Any]
    """The settings of each gateway, or None if it is disabled."""
    faults: frozenset[str]
    """The IDs of the active network faults."""
    running: frozenset[str]
    """The nodes that are neither down nor paused."""

    @classmethod
    def capture(cls, cluster: Cluster) -> Baseline | None:
        """Return the cluster's state, or None if it was deleted or has another engine."""
        if not _is_builtin(cluster):
            return None
        faults = frozenset(fault.id for fault in cluster.faults())
        return cls(cluster.config, _gateways(cluster), faults, _running(cluster))

    def with_gateways_of(self, cluster: Cluster) -> Baseline:
        """Return a copy in which the cluster's current gateways take the place of disabled ones."""
        current = _gateways(cluster)
        gateways = {kind: saved or current[kind] for kind, saved in self.gateways.items()}
        return replace(self, gateways=gateways)

    def reset(self, cluster: Cluster) -> None:
        """Restore the members, settings and gateways, and then reset the cluster."""
        if not _is_builtin(cluster):
            cluster.reset()  # This creates a deleted cluster again.
        has_changed = cluster.config != self.config
        if has_changed or _gateways(cluster) != self.gateways:
            with lock_cluster(cluster.directory, Caller()) as state:
                if has_changed:
                    restore_config(state, self.config)
                for kind, settings in self.gateways.items():
                    if kind.read_settings(state.directory) != settings:
                        set_gateway(state, None, kind)
                        kind.write_settings(state.directory, settings)  # The reset starts it.
        cluster.reset()

    def undo_faults(self, cluster: Cluster) -> None:
        """Heal the faults and start the nodes that tests left behind, but keep the data."""
        if not _is_builtin(cluster):
            return
        stalled = sorted(self.running.intersection(cluster.nodes) - _running(cluster))
        if paused := cluster.running_pids().keys() & stalled:
            cluster.resume(*paused)
        faults = {fault.id for fault in cluster.faults()} - self.faults
        for fault in faults:
            cluster.heal(fault)
        if stalled or (faults and self.running):
            cluster.start(*_running(cluster).union(stalled))  # This also waits for their links.


def _is_builtin(cluster: Cluster) -> bool:
    try:
        return cluster.directory.recorded_engine() == DEFAULT_ENGINE
    except ClusterNotFoundError:
        return False


def _gateways(cluster: Cluster) -> dict[GatewayKind[Any], Any]:
    return {kind: kind.read_settings(cluster.directory) for kind in GATEWAYS}


def _running(cluster: Cluster) -> frozenset[str]:
    return frozenset(running_nodes(LockedState(cluster.directory, cluster.config).processes()))
