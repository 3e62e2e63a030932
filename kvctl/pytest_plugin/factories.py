"""Factories for custom fixtures: a cluster that many tests share, and a client for it.

    from kvctl.pytest_plugin import factories

    five_nodes = factories.kvctl_proc(nodes=5, mode="strict")
    five_nodes_client = factories.kvctl_client("five_nodes")
    with_locks = factories.kvctl_proc(linearizable=["lock:"])

Options that are not passed to the factory come from the command line (`--kvctl-nodes 5`), then the
ini file (`kvctl_nodes = 5`), then the defaults of `kvctl.Cluster`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import TYPE_CHECKING, Any

import pytest

import kvctl
from kvctl.pytest_plugin.cassandra_options import with_cassandra_options
from kvctl.pytest_plugin.shared_clusters import SharedClusters

if TYPE_CHECKING:
    from kvctl.api import Cluster
    from kvctl.client import KeyValueClient
    from kvctl.client.async_client import AsyncClient

OPTIONS: dict[str, tuple[type[int] | type[str], str]] = {
    "engine": (str, "Engine of all test clusters: builtin (default) or cassandra."),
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
"""The type and help text of each `--kvctl-NAME` option and `kvctl_NAME` ini setting."""

RUNNING = pytest.StashKey[dict[str, list["Cluster"]]]()
"""Maps each fixture name to the clusters that the fixture currently provides."""


SHARED = pytest.StashKey[SharedClusters]()

CLUSTER_FIXTURES: dict[Callable[..., object], str | None] = {}
"""Maps each fixture function from a factory to the name of the fixture that provides its cluster,
or to None if the function provides the cluster itself."""


def kvctl_proc(**options: Any) -> Callable[[pytest.FixtureRequest], Iterator[Cluster]]:
    """Create a session fixture for a cluster that all tests share (one per pytest-xdist worker).

    Args:
        **options: Arguments for `kvctl.Cluster`. They override the `--kvctl-*` options and the
            `kvctl_*` ini settings.

    Returns:
        A fixture that provides the running `Cluster`. Assign it to a module-level name in a test
        module or in `conftest.py`.
    """

    def shared_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
        """Return the session's shared `kvctl.Cluster`, which is reset before each test.

        The reset erases all data and faults, and restores the members, settings and gateways. While
        a wider-scoped fixture uses the cluster, only the faults that tests left are undone.
        Configure the cluster with the `--kvctl-*` options or the `kvctl_*` ini settings.
        """
        config = request.config
        arguments = with_common_options(config, _configured_options(config) | options)
        with kvctl.Cluster(**arguments) as cluster:
            name = request.fixturename
            assert name is not None
            # Several modules may define a fixture with this name, each with its own cluster.
            same_name = request.config.stash[RUNNING].setdefault(name, [])
            same_name.append(cluster)
            config.stash[SHARED].add(cluster)
            yield cluster
            same_name.remove(cluster)

    CLUSTER_FIXTURES[shared_cluster] = None
    return pytest.fixture(scope="session")(shared_cluster)


def kvctl_client(proc: str) -> Callable[[pytest.FixtureRequest], Iterator[KeyValueClient]]:
    """Create a function-scoped fixture for a `Client` of a shared cluster.

    The fixture first heals all faults, starts all nodes and erases all data. It closes the client
    after the test.

    Args:
        proc: The name of a cluster fixture that `kvctl_proc` created.
    """

    def fresh_client(request: pytest.FixtureRequest) -> Iterator[KeyValueClient]:
        """Return a `kvctl.Client` for the shared cluster, which is reset to a healthy, empty state.

        The client is closed after the test.
        """
        with _fresh_cluster(request, proc) as cluster, cluster.client() as client:
            yield client

    CLUSTER_FIXTURES[fresh_client] = proc
    return pytest.fixture(fresh_client)


def kvctl_async_client(proc: str) -> Callable[[pytest.FixtureRequest], Iterator[AsyncClient]]:
    """Create a function-scoped fixture for an asyncio client of a shared cluster.

    The fixture resets the cluster as `kvctl_client` does. It is an ordinary fixture, so it works
    with pytest-asyncio, with AnyIO's asyncio backend, and with `asyncio.run`.

    Args:
        proc: The name of a cluster fixture that `kvctl_proc` created.

    Returns:
        A fixture that provides an `AsyncClient`, and closes it after the test.
    """

    def fresh_async_client(request: pytest.FixtureRequest) -> Iterator[AsyncClient]:
        """Return a `kvctl.AsyncClient` for the shared cluster, which is reset first.

        The client is closed after the test.
        """
        with _fresh_cluster(request, proc) as cluster, closing(cluster.async_client()) as client:
            yield client

    CLUSTER_FIXTURES[fresh_async_client] = proc
    return pytest.fixture(fresh_async_client)


@contextmanager
def _fresh_cluster(request: pytest.FixtureRequest, proc: str) -> Iterator[Cluster]:
    """Reset the cluster of fixture `proc`, and provide it to a client fixture."""
    cluster: Cluster = request.getfixturevalue(proc)
    request.config.stash[SHARED].renew(cluster)
    # Register the cluster under the client fixture's name too, because pytest does not know that
    # this fixture depends on `proc`.
    running = request.config.stash[RUNNING]
    running[request.fixturename or proc] = [cluster]
    yield cluster
    del running[request.fixturename or proc]


def configured_engine(config: pytest.Config) -> dict[str, str]:
    """Return the `engine` argument for `kvctl.Cluster`, if the command line or ini file sets it."""
    engine = config.getoption("kvctl_engine") or config.getini("kvctl_engine")
    return {"engine": engine} if engine else {}


def configured_start_timeout(config: pytest.Config) -> float | None:
    """Return the start-up timeout in seconds, if one is set. Raises `pytest.UsageError`."""
    text = config.getoption("kvctl_start_timeout") or config.getini("kvctl_start_timeout")
    if not text:
        return None
    from kvctl.text.durations import parse_duration  # noqa: PLC0415 - only if the option is set

    try:
        return parse_duration(str(text), option="kvctl_start_timeout")
    except kvctl.InvalidRequestError as error:
        raise pytest.UsageError("; ".join(filter(None, (error.message, error.hint)))) from error


def with_common_options(config: pytest.Config, options: dict[str, Any]) -> dict[str, Any]:
    """Complete the arguments of `kvctl.Cluster` with the settings that apply to all test clusters.

    Cassandra accepts conditions on any key, so the configured prefixes do not apply to it.
    """
    options = configured_engine(config) | options
    if (timeout_s := configured_start_timeout(config)) is not None:
        options = {"timeout_s": timeout_s} | options
    if options.get("engine") == "cassandra":
        return with_cassandra_options(config, options)
    prefixes = config.getoption("kvctl_linearizable") or config.getini("kvctl_linearizable")
    if prefixes:
        options = {"linearizable": prefixes} | options
    return options


def _configured_options(config: pytest.Config) -> dict[str, int | str]:
    """Return the options set on the command line or in the ini file.

    Raises `pytest.UsageError` if a value has the wrong type.
    """
    options: dict[str, int | str] = {}
    for name, (kind, _) in OPTIONS.items():
        text = config.getoption(f"kvctl_{name}") or config.getini(f"kvctl_{name}")
        if not text:
            continue
        try:
            options[name] = kind(text)
        except ValueError as error:
            raise pytest.UsageError(f"kvctl_{name} must be an integer, not {text!r}") from error
    return options
