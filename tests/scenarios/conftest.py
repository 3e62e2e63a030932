"""The cluster that most scenarios play in."""

from __future__ import annotations

import pytest

from kvctl.sim.cluster import SimulatedCluster


@pytest.fixture
def cluster() -> SimulatedCluster:
    return SimulatedCluster(3)
