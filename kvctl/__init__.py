"""Run, observe and break a leaderless, Dynamo-style key-value store on your own machine.

    with kvctl.Cluster(nodes=3) as cluster:      # start a temporary cluster
        client = cluster.client()

    client = kvctl.connect("default")            # connect to a cluster that `kvctl up` started
    kvctl.Cluster(name="default").kill("n2")     # manage that cluster as the CLI does
    kvctl.Home().clusters()                      # list all clusters

Each subpackage has an overview in its `__init__`. `cli` implements the commands, `dashboard` the
terminal UI, `client` the requests to nodes, and `cluster` the management of node processes.
`.github/CONTRIBUTING.md` lists all subpackages.

The public names are loaded on first use (PEP 562) to keep `import kvctl` fast.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from kvctl._compat import aliases as _aliases
from kvctl_node._compat.finder import install_aliases as _install_aliases

if TYPE_CHECKING:
    from kvctl.api import Cluster
    from kvctl.client import Client, connect
    from kvctl.cluster.home import Home
    from kvctl.errors import (
        ClusterNotFoundError,
        ClusterUnreachableError,
        ConflictError,
        ContradictionError,
        KvctlError,
        LockedError,
        NodeStartError,
        WaitTimeoutError,
    )
    from kvctl_node import __version__
    from kvctl_node.errors import (
        ConfigError,
        IndeterminateError,
        InvalidRequestError,
        OpenFilesError,
        OverloadedError,
        StoreError,
        TooLargeError,
        UnavailableError,
        WrongContextError,
    )

_install_aliases(_aliases.MODULES, _aliases.NAMES)

_MODULES = (
    "kvctl_node",
    "kvctl_node.errors",
    "kvctl.errors",
    "kvctl.client",
    "kvctl.cluster.home",
    "kvctl.api",
)
"""The modules to search for a public name, in order. Each one imports the earlier ones anyway."""

__all__ = [
    "Client",
    "Cluster",
    "ClusterNotFoundError",
    "ClusterUnreachableError",
    "ConfigError",
    "ConflictError",
    "ContradictionError",
    "Home",
    "IndeterminateError",
    "InvalidRequestError",
    "KvctlError",
    "LockedError",
    "NodeStartError",
    "OpenFilesError",
    "OverloadedError",
    "StoreError",
    "TooLargeError",
    "UnavailableError",
    "WaitTimeoutError",
    "WrongContextError",
    "__version__",
    "connect",
]


def __getattr__(name: str) -> Any:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    owner = next(module for module in map(import_module, _MODULES) if hasattr(module, name))
    value = globals()[name] = getattr(owner, name)
    return value


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
