"""The default three-node simulated cluster for scenario tests."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster


@pytest.fixture
def cluster() -> SimulatedCluster:
    return SimulatedCluster(3)
