"""The table of engines, and selection of the engine for a cluster name or URL.

Engines are listed by import path, because they depend on this package, and so that a command
imports only the engine that it uses.
"""

import os
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from kvctl.engine.base import Engine, EngineOptions
from kvctl.errors import HomeError, SimulationError
from kvctl.paths import DEFAULT_ENGINE, check_selection, choose_cluster, cluster_directory
from kvctl.paths.fixture_guard import Location, reject_guarded
from kvctl.paths.selection import default_location
from kvctl_node.errors import ConfigError, StoreError

if TYPE_CHECKING:
    from kvctl.client import KeyValueClient
    from kvctl.client.async_client import AsyncClient
    from kvctl.engine.inventory import Inventory
    from kvctl.paths import ClusterDirectory


class EngineEntry(NamedTuple):
    """Where the parts of one engine are defined."""

    local: str
    """The factory for a named cluster on this host, as `module:name`."""
    url: str = ""
    """The factory for a cluster given by URL, whose scheme is the engine's name."""
    inventory: str = ""
    """The module that implements `Inventory`. `ls` and `doctor` know the built-in engine."""


ENGINES = {
    DEFAULT_ENGINE: EngineEntry("kvctl.cluster.engine:BuiltinEngine"),
    "cassandra": EngineEntry(
        local="kvctl.extensions.cassandra.local.engine:LocalCassandraEngine",
        url="kvctl.extensions.cassandra.engine:CassandraEngine",
        inventory="kvctl.extensions.cassandra.local.ls_doctor",
    ),
}


def open_engine(options: EngineOptions, engine: str | None = None) -> Engine:
    """Return the engine for a cluster without contacting it.

    A URL selects an engine by its scheme. A named cluster uses `engine` if given, and otherwise the
    engine that its directory records. Raises `ConfigError` if that engine is unknown.
    """
    if url := _selected_url(options.cluster):
        if options.cluster is None:
            reject_guarded(Location(url, ""))
        return _load(ENGINES[url.partition("://")[0]].url)(options._replace(cluster=url))
    name = engine or recorded_engine(options.cluster, options.home)
    if name not in ENGINES:
        raise ConfigError(
            f"unknown engine {name!r}", hint=f"use one of these engines: {', '.join(ENGINES)}"
        )
    return _load(ENGINES[name].local)(options)


def _selected_url(cluster: str | None) -> str | None:
    """Return the URL that `cluster` or `$KVCTL_CLUSTER` selects, or None for a cluster name."""
    selected = os.environ.get("KVCTL_CLUSTER", "") if cluster is None else str(cluster)
    scheme, is_url, _ = selected.partition("://")
    return selected if is_url and scheme in ENGINES and ENGINES[scheme].url else None


def _default_location(cluster: str | None, home: Path | None, name: str) -> Location | None:
    """Return the location of a new client's cluster, or None if the caller has given it in full."""
    if url := _selected_url(cluster):
        return Location(url, "") if cluster is None else None
    return default_location(home, name)


def _is_simulated(cluster: str | None) -> bool:
    """Return whether the caller is a simulated test. Raises `SimulationError` for a URL."""
    from kvctl.client.client import simulated_connect  # noqa: PLC0415 - most commands need no client

    if simulated_connect.get() is None:
        return False
    if _selected_url(cluster):
        raise SimulationError("Cassandra cannot be simulated", hint="connect without a URL")
    return True


def connect(
    cluster: str | None = None,
    *,
    home: Path | None = None,
    timeout_s: float = 5.0,
    dc: str | None = None,
    level: str | None = None,
    remember: int = 0,
    allow_stale: bool | None = None,
) -> "KeyValueClient":
    """Create a client for a cluster. No connection is made until the first request.

    On the built-in engine, the result is a `Client`. On Cassandra, it has `get`, `put`, `delete`,
    `scan` and a `batch` for writes (see `kvctl help cassandra`). Close it, or use it as a context
    manager.

    Args:
        cluster: The name of a cluster on this host, or a URL such as `cassandra://HOST/KEYSPACE`.
            Defaults to `$KVCTL_CLUSTER`, then to the only existing cluster, then to the cluster
            named `default`.
        home: The directory that holds the clusters. Defaults to `$KVCTL_HOME`, then to the
            platform's state directory.
        timeout_s: Default timeout of a request, including retries, from 1 millisecond to 1 day.
        dc: The client's data center, whose nodes it prefers. Defaults to the first one.
        level: Default consistency level: `"local"`, `"quorum"` or `"each"`. Defaults to the
            cluster's setting, and has no effect in a single-data-center cluster.
        remember: Number of recent requests to keep in `Client.remembered`. Only the built-in
            engine keeps them.
        allow_stale: Default for that option of `get`, which accepts a possibly stale value if there
            is no read quorum. Defaults to the cluster's setting.

    Raises:
        `ClusterNotFoundError`: The cluster does not exist, or no cluster was named and the choice
            is ambiguous.
        `ConfigError`: The cluster's name, configuration or client key is invalid or unreadable.
        `InvalidRequestError`: An argument is invalid.
        `OpenFilesError`: The limit on open files is too low for another connection.
        `KvctlError`: A newer release of kvctl wrote the cluster's directory.
    """
    home = check_selection(cluster, home)
    options: dict[str, Any] = {
        "timeout_s": timeout_s,
        "dc": dc,
        "level": level,
        "allow_stale": allow_stale,
    }
    if _is_simulated(cluster):
        from kvctl.client.client import connect  # noqa: PLC0415 - most commands need no client

        return connect(remember=remember, **options)
    client = open_engine(EngineOptions(cluster, home=home, remember=remember)).connect(**options)
    client._default_location = _default_location(cluster, home, client.cluster)
    return client


def connect_async(
    cluster: str | None = None,
    *,
    home: Path | None = None,
    timeout_s: float = 5.0,
    dc: str | None = None,
    level: str | None = None,
    remember: int = 0,
    allow_stale: bool | None = None,
) -> "AsyncClient":
    """Create an asyncio client for a cluster.

    The arguments and errors are those of `connect`. No connection is made until the first request,
    so the call needs no running event loop, and awaiting it is optional. Close the client, or use
    `async with`.

    On Cassandra, the client has `get`, `put`, `delete` and `scan`, and the methods that only the
    built-in engine has raise `InvalidRequestError` (see `kvctl help cassandra`).
    """
    home = check_selection(cluster, home)
    options: dict[str, Any] = {
        "timeout_s": timeout_s,
        "dc": dc,
        "level": level,
        "allow_stale": allow_stale,
    }
    if _is_simulated(cluster):
        from kvctl.client.async_client import connect_async  # noqa: PLC0415 - loads asyncio

        return connect_async(remember=remember, **options)
    client = open_engine(EngineOptions(cluster, home=home, remember=remember)).connect_async(
        **options
    )
    client._default_location = _default_location(cluster, home, client.cluster)
    return client


def recorded_engine(cluster: str | None, home: Path | None = None) -> str:
    """Return the engine name in a cluster's `engine` file, or the default if there is none."""
    try:
        directory = cluster_directory(choose_cluster(cluster, home), home)
    except StoreError:
        return DEFAULT_ENGINE  # It raises the same error if the command does use the cluster.
    name = directory.recorded_engine()
    return DEFAULT_ENGINE if name is None else name


def inventory_of(directory: ClusterDirectory) -> Inventory | None:
    """Return the inventory of a cluster's engine, or None if the engine is built-in or unknown."""
    try:
        entry = ENGINES.get(directory.recorded_engine() or DEFAULT_ENGINE)
    except HomeError:
        return None  # loading the cluster reports the same error
    return _inventory(entry) if entry and entry.inventory else None


def all_inventories() -> list[Inventory]:
    """Return the inventory of every engine that has one."""
    return [_inventory(entry) for entry in ENGINES.values() if entry.inventory]


def _inventory(entry: EngineEntry) -> Inventory:
    return cast("Inventory", import_module(entry.inventory))


def _load(location: str) -> Callable[[EngineOptions], Engine]:
    module, _, name = location.partition(":")
    factory: Callable[[EngineOptions], Engine] = getattr(import_module(module), name)
    return factory
