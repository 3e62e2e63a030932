"""Detection of nodes that another kvctl release started and that are still running.

A process keeps the code that it was started with, and its command line identifies the release.
Nodes of different releases work together if they use the same protocol version. Otherwise a new
node could not communicate with the others, so it is not started.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

import psutil

from kvctl.errors import ClusterUnreachableError
from kvctl.paths.process_info import process_arguments
from kvctl.processes.discovery import NODE_MODULE, ProcessIdentity, module_options
from kvctl.text import node_names
from kvctl_node import VERSION
from kvctl_node.protocol.codec import PEER_PROTOCOL_VERSION


class Release(NamedTuple):
    """A kvctl release and its protocol version."""

    version: str
    protocol: str
    """The version of the protocol between nodes."""

    @property
    def arguments(self) -> tuple[str, ...]:
        """The arguments that identify this release on a node's command line."""
        return "--version", self.version, "--protocol", self.protocol


CURRENT_RELEASE = Release(VERSION, str(PEER_PROTOCOL_VERSION))
_RELEASE_0_1, _RELEASE_0_2 = Release("0.1.0", "4"), Release("0.2.0", "5")
"""The releases that have no `--version` argument. Only 0.2.0 has `--cluster-id`."""


def other_releases(processes: Mapping[str, ProcessIdentity]) -> dict[str, Release]:
    """Return the release of each node that runs a different kvctl version."""
    releases = {name: _detect_release(identity.pid) for name, identity in processes.items()}
    return {
        name: release
        for name, release in releases.items()
        if release.version != CURRENT_RELEASE.version
    }


def releases_before(version: str, processes: Mapping[str, ProcessIdentity]) -> dict[str, Release]:
    """Return the release of each node that is too old for a feature that `version` introduced."""
    return {
        name: release
        for name, release in other_releases(processes).items()
        if _version_key(release.version) < _version_key(version)
    }


def _version_key(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)]


def _detect_release(pid: int) -> Release:
    try:
        options = module_options(process_arguments(psutil.Process(pid)), NODE_MODULE)
    except psutil.Error:
        return CURRENT_RELEASE  # the process has just exited
    if "--version" in options:
        return Release(options["--version"], options.get("--protocol", ""))
    if not options:
        return CURRENT_RELEASE  # the process is still starting
    return _RELEASE_0_2 if "--cluster-id" in options else _RELEASE_0_1


def reject_incompatible_nodes(processes: Mapping[str, ProcessIdentity]) -> None:
    """Raise `ClusterUnreachableError` if any of the nodes uses a different protocol version."""
    others = other_releases(processes)
    incompatible = [
        name for name, release in others.items() if release.protocol != CURRENT_RELEASE.protocol
    ]
    if incompatible:
        raise ClusterUnreachableError(
            f"{describe_releases({name: others[name] for name in incompatible})}, whose "
            "protocol is "
            f"incompatible with {VERSION}",
            hint=f"run `kvctl restart --all` to upgrade all nodes to {VERSION} at the same time; "
            "no data is lost",
        )


def describe_releases(others: Mapping[str, Release]) -> str:
    """Return a clause such as `n1,n2 still run kvctl 0.1.0`."""
    return node_names.describe_outdated_nodes(
        {name: release.version for name, release in others.items()}
    )
