"""Fixtures made to measure: a cluster that many tests share, and a client of it.

    from kvctl.pytest_plugin import factories

    five_nodes = factories.kvctl_proc(nodes=5, mode="strict")
    five_nodes_client = factories.kvctl_client("five_nodes")

What a factory is not told comes from the command line (`--kvctl-nodes 5`), then from the ini file
(`kvctl_nodes = 5`), then from the defaults of `kvctl up`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import pytest

import kvctl

if TYPE_CHECKING:
    from kvctl.api import Cluster
    from kvctl.client import Client

OPTIONS: dict[str, tuple[type[int] | type[str], str]] = {
    "nodes": (int, "Number of nodes in the shared cluster."),
    "replicas": (int, "Replication factor (N) of the shared cluster."),
    "r": (int, "Read quorum (R) of the shared cluster."),
    "w": (int, "Write quorum (W) of the shared cluster."),
    "mode": (
        str,
        "Quorum mode of the shared cluster. sloppy: fallback nodes count toward R and W. "
        "strict: only primary replicas do.",
    ),
}
"""Each is a `--kvctl-NAME` of the command line and a `kvctl_NAME` of the ini file."""

RUNNING = pytest.StashKey[dict[str, list["Cluster"]]]()
"""Name of a fixture → the clusters it keeps now; a failed test tells of those it uses."""


class SharedClusters:
    """Makes the shared clusters of a test as new, whichever fixture it has them from.

    The fixture of a cluster lasts for the session, and cannot do it. It happens before the first
    fixture of the test, because fixtures fill clusters and break them. What one of a wider scope
    did (for a class, a module, the session) stays until that fixture ends.
    """

    def __init__(self, running: dict[str, list[Cluster]]) -> None:
        """`running`: what `RUNNING` finds."""
        self._running = running
        self._new: list[Cluster] = []
        """Made as new for this test, and no fixture had them since."""
        self._kept: list[Cluster] = []
        """Once for each fixture of a wider scope that has them."""

    def begin_test(self, fixtures: Sequence[str]) -> None:
        """A test begins that uses these fixtures. Raises what `Cluster.reset` raises."""
        self._new = [one for one in self._of(fixtures) if one not in self._kept]
        for cluster in self._new:
            cluster.reset()

    def prepare(self, cluster: Cluster) -> None:
        """Reset a cluster that the test uses indirectly, as `begin_test` would have."""
        if cluster not in self._new and cluster not in self._kept:
            cluster.reset()
            self._new.append(cluster)

    def renew(self, cluster: Cluster) -> None:
        """Make it as new for who has it now, unless it is. Raises what `Cluster.reset` raises."""
        if cluster in self._new:
            self._new.remove(cluster)
        else:
            cluster.reset()

    def begin_fixture(self, request: pytest.FixtureRequest, fixtures: Sequence[str]) -> None:
        """A fixture is set up that uses these others, and may change their clusters."""
        clusters = self._of(fixtures)
        self._new = [one for one in self._new if one not in clusters]
        if request.scope != "function":
            for cluster in clusters:
                self._kept.append(cluster)
                request.addfinalizer(partial(self._kept.remove, cluster))

    def _of(self, fixtures: Sequence[str]) -> list[Cluster]:
        return [one for name in fixtures for one in self._running.get(name, ())]


SHARED = pytest.StashKey[SharedClusters]()

CLUSTER_FIXTURES: dict[Callable[..., object], str | None] = {}
"""Maps each fixture function from a factory to the name of the fixture that provides its cluster,
or to None if the function provides the cluster itself."""


def kvctl_proc(**options: Any) -> Callable[[pytest.FixtureRequest], Iterator[Cluster]]:
    """Create a session fixture for a cluster that all tests share (one per pytest-xdist worker).

    `options` are passed to `kvctl.Cluster`.
    """

    def keep_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
        """Return the session's shared cluster, which is reset before each test."""
        with kvctl.Cluster(**{**_configured(request.config), **options}) as cluster:
            name = request.fixturename
            assert name is not None
            # Several modules may have a fixture of that name, each with a cluster of its own.
            alike = request.config.stash[RUNNING].setdefault(name, [])
            alike.append(cluster)
            yield cluster
            alike.remove(cluster)

    CLUSTER_FIXTURES[keep_cluster] = None
    return pytest.fixture(scope="session")(keep_cluster)


def kvctl_client(proc: str) -> Callable[[pytest.FixtureRequest], Iterator[Client]]:
    """Create a function-scoped fixture for a client of the cluster fixture named `proc`.

    The fixture first heals all faults, starts all nodes and deletes all keys.
    """

    def begin_afresh(request: pytest.FixtureRequest) -> Iterator[Client]:
        """Return a client of the shared cluster, which is reset to a healthy, empty state."""
        cluster: Cluster = request.getfixturevalue(proc)
        request.config.stash[SHARED].renew(cluster)
        # A test that names only this fixture is not known to use the other.
        running = request.config.stash[RUNNING]
        running[request.fixturename or proc] = [cluster]
        with cluster.client() as client:
            yield client
        del running[request.fixturename or proc]

    CLUSTER_FIXTURES[begin_afresh] = proc
    return pytest.fixture(begin_afresh)


def _configured(config: pytest.Config) -> dict[str, int | str]:
    """The options that the command line or the ini file set. Raises `pytest.UsageError`."""
    found: dict[str, int | str] = {}
    for name, (kind, _) in OPTIONS.items():
        text = config.getoption(f"kvctl_{name}") or config.getini(f"kvctl_{name}")
        if not text:
            continue
        try:
            found[name] = kind(text)
        except ValueError as error:
            raise pytest.UsageError(f"kvctl_{name} must be an integer, not {text!r}") from error
    return found
