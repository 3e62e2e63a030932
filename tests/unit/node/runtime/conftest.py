"""Per-test clusters of ZeroMQ transports."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.unit.node.runtime.transport.transport_rig import SMALL, Cluster


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    transports = Cluster(tmp_path)
    yield transports
    transports.close()


@pytest.fixture
def small_cluster(tmp_path: Path) -> Iterator[Cluster]:
    transports = Cluster(tmp_path, SMALL)
    yield transports
    transports.close()


@pytest.fixture
def small_cluster_of_three(tmp_path: Path) -> Iterator[Cluster]:
    transports = Cluster(tmp_path, SMALL, ("n1", "n2", "n3"))
    yield transports
    transports.close()
