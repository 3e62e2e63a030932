"""Fixtures for a kvctl home directory with one healthy, stopped cluster."""

from pathlib import Path

import pytest

from kvctl.cluster.state.process_registry import ClusterRun, Registry
from kvctl.paths import ClusterDirectory, cluster_directory
from kvctl_node.runtime.curve_keys import create_keys
from tests.unit.cluster.doctor.findings import CONFIG


@pytest.fixture
def home(tmp_path: Path) -> Path:
    path = tmp_path / "home"
    path.mkdir(mode=0o700)
    return path


@pytest.fixture
def shop(home: Path) -> ClusterDirectory:
    """A healthy, stopped cluster."""
    directory = cluster_directory("shop", home)
    directory.node("n1").mkdir(parents=True)
    create_keys(directory.keys, ["n1"])
    directory.path.chmod(0o700)
    directory.write_format()
    directory.save(CONFIG)
    Registry(home).update("shop", lambda _: ClusterRun(cluster_id=CONFIG.cluster_id))
    return directory
