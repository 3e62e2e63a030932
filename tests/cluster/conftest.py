"""Fixtures for tests that use real node processes."""

import traceback
from collections.abc import Iterator
from typing import Any

import pytest

from kvctl.api import Cluster
from kvctl.cluster import doctor

STACK_FRAMES = 20


@pytest.fixture(scope="module")
def two_nodes() -> Iterator[Cluster]:
    """Like `three_nodes`, for tests that need only one peer. Every request needs both nodes."""
    with Cluster(nodes=2) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def hide_orphans_of_other_homes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep `doctor` from reporting the nodes that tests in other workers orphan on purpose."""
    diagnose = doctor._orphan_diagnoses

    def diagnose_own(home, found):
        own = [node for node in found if node.directory.resolve().is_relative_to(home.resolve())]
        return diagnose(home, own)

    monkeypatch.setattr(doctor, "_orphan_diagnoses", diagnose_own)


@pytest.fixture(scope="module")
def no_open_driver_clusters() -> Iterator[None]:
    """Shut down the driver clusters that a file leaves open, and fail with their creation stacks.

    An open `cassandra.cluster.Cluster` keeps reconnecting to stopped nodes from its own threads,
    which disturbs unrelated tests in the same process.
    """
    try:
        from cassandra.cluster import Cluster as DriverCluster  # an optional dependency
    except ImportError:
        yield
        return
    created: list[tuple[DriverCluster, list[str]]] = []
    initialize = DriverCluster.__init__

    def record(cluster: DriverCluster, *args: Any, **options: Any) -> None:
        initialize(cluster, *args, **options)
        created.append((cluster, traceback.format_stack(limit=STACK_FRAMES)))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(DriverCluster, "__init__", record)
        yield
    reports = []
    for cluster, stack in created:
        if not cluster.is_shutdown:
            cluster.shutdown()
            reports.append("driver cluster was not shut down; created at:\n" + "".join(stack))
    if reports:
        pytest.fail("\n".join(reports), pytrace=False)
