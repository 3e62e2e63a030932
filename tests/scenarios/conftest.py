"""The default three-node simulated cluster for scenario tests."""

from __future__ import annotations

import pytest

from kvctl.sim.cluster import SimulatedCluster


@pytest.fixture
def cluster() -> SimulatedCluster:
    return SimulatedCluster(3)
