"""Returning a cluster to health without touching its data."""

from kvctl.engine.base import Engine
from kvctl.engine.reports import UpReport
from kvctl.engine.roles import ClusterControl, NetworkFaults
from kvctl.engine.up_options import UpOptions


def recover(engine: Engine, *, timeout_s: float) -> UpReport:
    """Heal every fault, start or resume every node, and wait until the cluster is healthy.

    Raises `ClusterNotFoundError` instead of creating the cluster.
    """
    network = NetworkFaults.of(engine)
    network.heal()
    report = ClusterControl.of(engine).up(UpOptions())
    engine.wait("ready", timeout_s=timeout_s)
    network.finish_healing(timeout_s=timeout_s)
    return report
