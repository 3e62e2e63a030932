"""Selection of the engine for a cluster name or URL.

Engines are listed by import path, so that a command imports only the engine that it uses.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from importlib import import_module
from typing import NamedTuple

from kvctl.cluster.state.lock import Caller
from kvctl.engine.base import Engine
from kvctl.errors import HomeError
from kvctl.paths import choose_cluster, cluster_directory
from kvctl_node.errors import ConfigError, StoreError

DEFAULT_ENGINE = "builtin"
LOCAL_ENGINES = {DEFAULT_ENGINE: "kvctl.engine.builtin:BuiltinEngine"}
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


def open_engine(options: EngineOptions, engine: str | None = None) -> Engine:
    """Return the engine for a cluster without contacting it.

    A URL selects an engine by its scheme. A named cluster uses `engine` if given, and otherwise the
    engine that its directory records. Raises `ConfigError` if that engine is unknown.
    """
    selected = os.environ.get("KVCTL_CLUSTER", "") if options.cluster is None else options.cluster
    scheme, is_url, _ = selected.partition("://")
    if is_url and scheme in URL_ENGINES:
        return _load(URL_ENGINES[scheme])(options._replace(cluster=selected))
    name = engine or recorded_engine(options.cluster)
    if name not in LOCAL_ENGINES:
        raise ConfigError(
            f"unknown engine {name!r}", hint=f"use one of these engines: {', '.join(LOCAL_ENGINES)}"
        )
    return _load(LOCAL_ENGINES[name])(options)


def recorded_engine(cluster: str | None) -> str:
    """Return the engine name in a cluster's `engine` file, or the default if there is none."""
    try:
        path = cluster_directory(choose_cluster(cluster)).engine_path
    except StoreError:
        return DEFAULT_ENGINE  # It raises the same error if the command does use the cluster.
    try:
        return path.read_text("utf-8", "replace").strip()
    except (FileNotFoundError, NotADirectoryError):
        return DEFAULT_ENGINE
    except OSError as error:
        raise HomeError(f"cannot read {path}: {error.strerror}") from error


def _load(location: str) -> Callable[[EngineOptions], Engine]:
    module, _, name = location.partition(":")
    factory: Callable[[EngineOptions], Engine] = getattr(import_module(module), name)
    return factory
