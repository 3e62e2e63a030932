"""kvctl: run, see and break a leaderless, Dynamo-style key-value store on your own machine.

    with kvctl.Cluster(nodes=3) as cluster:      # start, and remove afterwards
        client = cluster.client()

    client = kvctl.connect("default")            # a cluster that `kvctl up` started
    kvctl.Cluster(name="default").kill("n2")     # whatever commands do to it
    kvctl.Home().clusters()                      # all that there are

Each folder does one thing, and its `__init__` says how. `cli` has the commands and `dashboard` the
screens; `client` talks to nodes, `cluster` starts and stops them. `.github/CONTRIBUTING.md` has the
whole list.

The names below are loaded on first use (PEP 562), so that `import kvctl` stays quick.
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
"""Where the names are looked for. Each module imports those before it anyway."""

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
    home = next(module for module in map(import_module, _MODULES) if hasattr(module, name))
    value = globals()[name] = getattr(home, name)
    return value


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
