"""CLI fixtures. Each test gets its own KVCTL_HOME, so it cannot touch the user's clusters."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.paths import ClusterDirectory
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient
from tests.cli.stopped_cluster import make_cluster
from tests.support.simulated_store import SimulatedStore, simulated_store


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty KVCTL_HOME."""
    directory = tmp_path / "home"
    directory.mkdir(mode=0o700)
    monkeypatch.setenv("KVCTL_HOME", str(directory))
    monkeypatch.delenv("KVCTL_CLUSTER", raising=False)
    monkeypatch.setenv("COLUMNS", "160")
    monkeypatch.setenv("TERM", "xterm-256color")
    return directory


@pytest.fixture
def kvctl(monkeypatch: pytest.MonkeyPatch) -> Command:
    """A callable that runs a command line in this process."""
    return Command(monkeypatch)


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> FakeClient:
    """A fake client that the built-in engine returns instead of the real one."""
    client = FakeClient()
    monkeypatch.setattr("kvctl.client.connect", client.connect)
    return client


@pytest.fixture
def shop(home: Path) -> ClusterDirectory:
    """A stopped five-node cluster named "shop"."""
    return make_cluster()


@pytest.fixture
def simulated(home: Path) -> Iterator[SimulatedStore]:
    """A cluster named "demo", whose simulated nodes serve the real client."""
    with simulated_store(home) as store:
        yield store
