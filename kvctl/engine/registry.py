"""Selection of the engine for a cluster name or URL.

Engines are listed by import path, so that a command imports only the engine that it uses.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, cast

from kvctl.cluster.state.lock import Caller
from kvctl.engine.base import Engine
from kvctl.errors import WrongEngineError
from kvctl.paths import DEFAULT_ENGINE, check_selection, choose_cluster, cluster_directory
from kvctl_node.errors import ConfigError, StoreError

if TYPE_CHECKING:
    from kvctl.client import Client
    from kvctl.client.async_client import AsyncClient

LOCAL_ENGINES = {
    DEFAULT_ENGINE: "kvctl.engine.builtin:BuiltinEngine",
    "cassandra": "kvctl.cassandra.local.engine:LocalCassandraEngine",
}
"""The engines that run named clusters on this host, as `module:factory` by engine name."""
URL_ENGINES = {"cassandra": "kvctl.cassandra.engine:CassandraEngine"}
"""The engines that connect to existing clusters, as `module:factory` by URL scheme."""


class EngineOptions(NamedTuple):
    """The argument of an engine's factory."""

    cluster: str | None = None
    """The cluster's name or URL, or None for the default cluster (see `choose_cluster`)."""
    timeout_s: float = 30.0
    """Seconds to wait for nodes to become ready."""
    caller: Caller = Caller()
    """The lock timeout, and callbacks for progress messages and warnings."""
    home: Path | None = None
    """The home directory, or None for the default. Only `kvctl.Cluster` sets it, and never for the
    built-in engine."""


def open_engine(options: EngineOptions, engine: str | None = None) -> Engine:
    """Return the engine for a cluster without contacting it.

    A URL selects an engine by its scheme. A named cluster uses `engine` if given, and otherwise the
    engine that its directory records. Raises `ConfigError` if that engine is unknown.
    """
    if url := _selected_url(options.cluster):
        return _load(URL_ENGINES[url.partition("://")[0]])(options._replace(cluster=url))
    name = engine or recorded_engine(options.cluster, options.home)
    if name not in LOCAL_ENGINES:
        raise ConfigError(
            f"unknown engine {name!r}", hint=f"use one of these engines: {', '.join(LOCAL_ENGINES)}"
        )
    return _load(LOCAL_ENGINES[name])(options)


def _selected_url(cluster: str | None) -> str | None:
    """Return the URL that `cluster` or `$KVCTL_CLUSTER` selects, or None for a cluster name."""
    selected = os.environ.get("KVCTL_CLUSTER", "") if cluster is None else str(cluster)
    scheme, is_url, _ = selected.partition("://")
    return selected if is_url and scheme in URL_ENGINES else None


def _selected_engine(cluster: str | None, home: Path | None) -> str:
    """Return the engine name of the selected cluster, which may be given as a URL."""
    url = _selected_url(cluster)
    return url.partition("://")[0] if url else recorded_engine(cluster, home)


def connect(
    cluster: str | None = None,
    *,
    home: Path | None = None,
    timeout_s: float = 5.0,
    dc: str | None = None,
    level: str | None = None,
    remember: int = 0,
) -> Client:
    """Create a client for a cluster. No connection is made until the first request.

    A client for Cassandra has `get`, `put`, `delete`, `scan` and a `batch` for writes. See
    `kvctl help cassandra` for how it differs.

    Args:
        cluster: The name of a cluster on this host, or a URL such as `cassandra://HOST/KEYSPACE`.
            Defaults to `$KVCTL_CLUSTER`, then to the only existing cluster, then to the cluster
            named `default`.
        home: The directory that holds the clusters. Defaults to `$KVCTL_HOME`, then to the
            platform's state directory.
        timeout_s: Default timeout of a request in seconds, including retries. Must be between
            1 millisecond and 1 day.
        dc: The client's data center, whose nodes it prefers. Defaults to the first one.
        level: Default consistency level: `"local"`, `"quorum"` or `"each"`. Defaults to the
            cluster's setting, and has no effect in a single-data-center cluster.
        remember: Number of recent requests to keep in `Client.remembered`. Only the built-in
            engine keeps them.

    Returns:
        A `Client`. Close it, or use it as a context manager.

    Raises:
        `ClusterNotFoundError`: The cluster does not exist, or no cluster was named and the choice
            is ambiguous.
        `ConfigError`: The cluster's name, configuration or client key is invalid or unreadable.
        `InvalidRequestError`: The URL, `timeout_s`, `dc` or `level` is invalid.
        `OpenFilesError`: The limit on open files is too low to connect to every node.
        `KvctlError`: A newer release of kvctl wrote the cluster's directory.
    """
    home = check_selection(cluster, home)
    if _selected_engine(cluster, home) != DEFAULT_ENGINE:
        engine = open_engine(EngineOptions(cluster, home=home))
        return cast("Client", engine.connect(timeout_s=timeout_s, dc=dc, level=level))
    from kvctl import client  # noqa: PLC0415 - most commands need no client

    return client.connect(
        cluster, home=home, timeout_s=timeout_s, dc=dc, level=level, remember=remember
    )


def connect_async(
    cluster: str | None = None,
    *,
    home: Path | None = None,
    timeout_s: float = 5.0,
    dc: str | None = None,
    level: str | None = None,
    remember: int = 0,
) -> AsyncClient:
    """Create an asyncio client for a cluster on this host that uses the built-in engine.

    No connection is made until the first request, so you can call this function without a running
    event loop. Awaiting its result is optional.

    Args:
        cluster: The cluster's name, as in `connect`.
        home: The directory that holds the clusters, as in `connect`.
        timeout_s: Default timeout of a request in seconds, including retries.
        dc: The client's data center, as in `connect`.
        level: Default consistency level, as in `connect`.
        remember: Number of recent requests to keep in `AsyncClient.remembered`.

    Returns:
        An `AsyncClient`. Close it, or use it in an `async with` block. Raises `WrongEngineError`
        for a Cassandra cluster, and otherwise the same errors as `connect`.
    """
    home = check_selection(cluster, home)
    engine = _selected_engine(cluster, home)
    if engine != DEFAULT_ENGINE:
        raise no_async_client_error(engine)
    from kvctl.client import async_client  # noqa: PLC0415 - loads asyncio

    return async_client.connect_async(
        cluster, home=home, timeout_s=timeout_s, dc=dc, level=level, remember=remember
    )


def no_async_client_error(engine: str) -> WrongEngineError:
    """Return the error for requesting an asyncio client from an engine that has none."""
    return WrongEngineError(
        f"the asyncio client does not support the {engine!r} engine",
        hint="use the blocking client from `kvctl.connect()`, and call its methods with "
        "`asyncio.to_thread()`",
    )


def recorded_engine(cluster: str | None, home: Path | None = None) -> str:
    """Return the engine name in a cluster's `engine` file, or the default if there is none."""
    try:
        directory = cluster_directory(choose_cluster(cluster, home), home)
    except StoreError:
        return DEFAULT_ENGINE  # It raises the same error if the command does use the cluster.
    name = directory.recorded_engine()
    return DEFAULT_ENGINE if name is None else name


def _load(location: str) -> Callable[[EngineOptions], Engine]:
    module, _, name = location.partition(":")
    factory: Callable[[EngineOptions], Engine] = getattr(import_module(module), name)
    return factory
