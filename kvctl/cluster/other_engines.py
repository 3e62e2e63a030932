"""Access to clusters of other engines, for operations that cover an entire home directory.

Engines other than the built-in one depend on this package, so they are listed by import path
instead of being imported.
"""

from __future__ import annotations

from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Protocol, cast

from kvctl.cluster.monitoring.models import ClusterSummary
from kvctl.cluster.permissions import Diagnosis
from kvctl.cluster.state.lock import Caller
from kvctl.errors import HomeError
from kvctl.paths import ClusterDirectory
from kvctl_node.protocol.link_fault import LinkFault

_INVENTORIES = {"cassandra": "kvctl.cassandra.local.ls_doctor"}


class Inventory(Protocol):
    """A module that describes one engine's clusters. `path` is a cluster's directory."""

    def summarize(self, path: Path) -> ClusterSummary:
        """Return a cluster's row in `kvctl ls`."""

    def active_faults(self, path: Path) -> tuple[LinkFault, ...]:
        """Return a cluster's network faults without contacting its nodes."""

    def purge(self, path: Path, caller: Caller) -> None:
        """Kill a cluster's processes and delete its directory."""

    def diagnose(self, path: Path) -> Iterator[Diagnosis]:
        """Yield a cluster's problems. The caller holds the cluster's lock."""

    def diagnose_orphans(self, home: Path) -> Iterator[Diagnosis]:
        """Yield the processes whose cluster in this home has been deleted."""


def inventory_of(directory: ClusterDirectory) -> Inventory | None:
    """Return the inventory of a cluster's engine, or None if the engine is built-in or unknown."""
    try:
        module = _INVENTORIES.get(directory.recorded_engine() or "")
    except HomeError:
        return None  # loading the cluster reports the same error
    return None if module is None else cast("Inventory", import_module(module))


def all_inventories() -> list[Inventory]:
    """Return the inventory of every other engine."""
    return [cast("Inventory", import_module(module)) for module in _INVENTORIES.values()]
