"""Factories for custom fixtures: a cluster that many tests share, and a client for it.

    from kvctl.extensions.pytest_plugin import factories

    five_nodes = factories.kvctl_proc(nodes=5, mode="strict")
    five_nodes_client = factories.kvctl_client("five_nodes")
    with_locks = factories.kvctl_proc(linearizable=["lock:"])

Options that are not passed to the factory come from the command line (`--kvctl-nodes 5`), then the
ini file (`kvctl_nodes = 5`), then the defaults of `kvctl.Cluster`.
"""

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import TYPE_CHECKING, Any

import pytest

from kvctl.extensions.pytest_plugin import old_pytest
from kvctl.extensions.pytest_plugin.fixture_uses import FixtureUses
from kvctl.extensions.pytest_plugin.options import given, with_common_options
from kvctl.extensions.pytest_plugin.selection import fixture_cluster
from kvctl.extensions.pytest_plugin.shared_clusters import SharedClusters

if TYPE_CHECKING:
    from kvctl.api import Cluster
    from kvctl.client import KeyValueClient
    from kvctl.client.async_client import AsyncClient

RUNNING = pytest.StashKey[dict[str, list["Cluster"]]]()
"""Maps each fixture name to the clusters that the fixture currently provides."""


SHARED = pytest.StashKey[SharedClusters]()
USES = pytest.StashKey[FixtureUses]()

CLUSTER_FIXTURES: dict[Callable[..., object], str | None] = {}
"""Maps each fixture function from a factory to the name of the fixture that provides its cluster,
or to None if the function provides the cluster itself."""
NAMED_CLUSTERS: dict[Callable[..., object], str] = {}
"""Maps each fixture function that looks for a cluster in `KVCTL_HOME` to that cluster's name."""


def kvctl_proc(**options: Any) -> "Callable[[pytest.FixtureRequest], Iterator[Cluster]]":
    """Create a session fixture for a cluster that all tests share (one per pytest-xdist worker).

    Args:
        **options: Arguments for `kvctl.Cluster`. They override the `--kvctl-*` options and the
            `kvctl_*` ini settings.

    Returns:
        A fixture that provides the running `Cluster`. Assign it to a module-level name in a test
        module or in `conftest.py`.
    """

    def shared_cluster(request: pytest.FixtureRequest) -> "Iterator[Cluster]":
        """Return the session's shared `kvctl.Cluster`, which is reset before each test.

        The reset erases all data and faults, and restores the members, settings and gateways. While
        a wider-scoped fixture uses the cluster, only the faults that tests left are undone.
        Configure the cluster with the `--kvctl-*` options or the `kvctl_*` ini settings.
        """
        old_pytest.reject()
        config = request.config
        configured = given(config, "nodes", "replicas", "r", "w", "mode")
        arguments = with_common_options(config, configured | options)
        # A named cluster would outlive the temporary home of the test's first cluster.
        with config.stash[USES].selection.suspended():
            cluster = fixture_cluster(**arguments)
        with cluster:
            name = request.fixturename
            assert name is not None
            # Several modules may define a fixture with this name, each with its own cluster.
            same_name = request.config.stash[RUNNING].setdefault(name, [])
            same_name.append(cluster)
            config.stash[SHARED].add(cluster, is_empty="name" not in arguments)
            yield cluster
            same_name.remove(cluster)

    CLUSTER_FIXTURES[shared_cluster] = None
    if options.get("name") and not options.get("home"):
        NAMED_CLUSTERS[shared_cluster] = options["name"]
    return pytest.fixture(scope="session")(shared_cluster)


def kvctl_client(proc: str) -> "Callable[[pytest.FixtureRequest], Iterator[KeyValueClient]]":
    """Create a function-scoped fixture for a `Client` of a shared cluster.

    The fixture first heals all faults, starts all nodes and erases all data. It closes the client
    after the test.

    Args:
        proc: The name of a cluster fixture that `kvctl_proc` created.
    """

    def fresh_client(request: pytest.FixtureRequest) -> "Iterator[KeyValueClient]":
        """Return a `kvctl.Client` for the shared cluster, which is reset to a healthy, empty state.

        The client is closed after the test.
        """
        with _fresh_cluster(request, proc) as cluster, cluster.client() as client:
            yield client

    CLUSTER_FIXTURES[fresh_client] = proc
    return pytest.fixture(fresh_client)


def kvctl_async_client(proc: str) -> "Callable[[pytest.FixtureRequest], Iterator[AsyncClient]]":
    """Create a function-scoped fixture for an asyncio client of a shared cluster.

    The fixture resets the cluster as `kvctl_client` does. It is an ordinary fixture, so it works
    with pytest-asyncio, with AnyIO's asyncio backend, and with `asyncio.run`.

    Args:
        proc: The name of a cluster fixture that `kvctl_proc` created.

    Returns:
        A fixture that provides an `AsyncClient`, and closes it after the test.
    """

    def fresh_async_client(request: pytest.FixtureRequest) -> "Iterator[AsyncClient]":
        """Return a `kvctl.AsyncClient` for the shared cluster, which is reset first.

        The client is closed after the test.
        """
        with _fresh_cluster(request, proc) as cluster, closing(cluster.async_client()) as client:
            yield client

    CLUSTER_FIXTURES[fresh_async_client] = proc
    return pytest.fixture(fresh_async_client)


@contextmanager
def _fresh_cluster(request: pytest.FixtureRequest, proc: str) -> "Iterator[Cluster]":
    """Reset the cluster of fixture `proc`, and provide it to a client fixture."""
    cluster: Cluster = request.getfixturevalue(proc)
    request.config.stash[SHARED].renew(cluster)
    # Register the cluster under the client fixture's name too, because pytest does not know that
    # this fixture depends on `proc`.
    running = request.config.stash[RUNNING]
    running[request.fixturename or proc] = [cluster]
    yield cluster
    del running[request.fixturename or proc]
