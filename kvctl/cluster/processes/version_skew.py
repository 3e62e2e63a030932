"""Nodes that another version of kvctl started, and that still run after an upgrade.

A process keeps the code it was started with, and its command line says which that is. As long as
both versions speak the same protocol, the nodes work together. Else a node of this version would be
alone among the others, and is not started.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

import psutil

from kvctl.cluster.processes.discovery import (
    NODE_MODULE,
    ProcessIdentity,
    arguments_of,
    module_options,
)
from kvctl.errors import ClusterUnreachableError
from kvctl.text import node_names
from kvctl_node import VERSION
from kvctl_node.protocol.codec import PROTOCOL_VERSION


class Release(NamedTuple):
    """A version of kvctl, as far as running nodes are concerned."""

    version: str
    protocol: str
    """Of the messages between nodes, and with clients."""

    @property
    def arguments(self) -> tuple[str, ...]:
        """What a node's command line says of it."""
        return "--version", self.version, "--protocol", self.protocol


THIS = Release(VERSION, str(PROTOCOL_VERSION))
_FIRST, _SECOND = Release("0.1.0", "4"), Release("0.2.0", "5")
"""Their command lines do not say it; the second one began to name the cluster there."""


def other_releases(processes: Mapping[str, ProcessIdentity]) -> dict[str, Release]:
    """Those of the nodes that run another version than this one, and which."""
    releases = {name: _release_of(identity.pid) for name, identity in processes.items()}
    return {name: one for name, one in releases.items() if one.version != THIS.version}


def _release_of(pid: int) -> Release:
    try:
        options = module_options(arguments_of(psutil.Process(pid)), NODE_MODULE)
    except psutil.Error:
        return THIS  # it has just ended
    if "--version" in options:
        return Release(options["--version"], options.get("--protocol", ""))
    if not options:
        return THIS  # it is just being started
    return _SECOND if "--cluster-id" in options else _FIRST


def refuse_strangers(processes: Mapping[str, ProcessIdentity]) -> None:
    """Raises `ClusterUnreachableError` if one of these nodes speaks another protocol."""
    others = other_releases(processes)
    strangers = [name for name, one in others.items() if one.protocol != THIS.protocol]
    if strangers:
        raise ClusterUnreachableError(
            f"{still_run({name: others[name] for name in strangers})}, whose protocol is "
            f"incompatible with {VERSION}",
            hint=f"run `kvctl restart --all` to upgrade all nodes to {VERSION} at the same time; "
            "no data is lost",
        )


def still_run(others: Mapping[str, Release]) -> str:
    """`n1,n2 still run kvctl 0.1.0`."""
    return node_names.still_run({name: one.version for name, one in others.items()})
