"""The rule that all nodes of a cluster run one release.

A process keeps the code that it was started with, and its command line identifies the release.
After an upgrade, the running nodes still serve clients, and can be observed and stopped. Until
they have all been restarted, kvctl starts no node beside them, and changes none of their faults,
settings or members.
"""

from collections.abc import Mapping

import psutil

from kvctl.errors import ClusterUnreachableError
from kvctl.paths.process_info import process_arguments
from kvctl.processes.discovery import NODE_MODULE, ProcessIdentity, module_options
from kvctl.text.node_names import describe_outdated_nodes
from kvctl_node import VERSION
from kvctl_node.advice import Advice
from kvctl_node.protocol.codec import PEER_PROTOCOL_VERSION

RELEASE_ARGUMENTS = ("--version", VERSION, "--protocol", str(PEER_PROTOCOL_VERSION))
"""The arguments that identify this release on a node's command line."""
UNKNOWN_VERSION = "(unknown version)"
"""The version of a node whose command line has none."""


def other_releases(processes: Mapping[str, ProcessIdentity]) -> dict[str, str]:
    """Return the version of each node that runs another kvctl release."""
    versions = {name: _detect_version(identity.pid) for name, identity in processes.items()}
    return {name: version for name, version in versions.items() if version != VERSION}


def _detect_version(pid: int) -> str:
    try:
        options = module_options(process_arguments(psutil.Process(pid)), NODE_MODULE)
    except psutil.Error:
        return VERSION  # the process has just exited
    if not options:
        return VERSION  # the process is still starting
    return options.get("--version", UNKNOWN_VERSION)


def reject_other_releases(processes: Mapping[str, ProcessIdentity]) -> None:
    """Raise `ClusterUnreachableError` if any of the nodes runs another kvctl release."""
    if others := other_releases(processes):
        raise ClusterUnreachableError(
            f"{describe_outdated_nodes(others)}, but the installed version is {VERSION}; nothing "
            "was changed",
            hint=Advice(
                "run {} to switch all nodes to {version}, then try again",
                ("restart", "--all"),
                version=VERSION,
            ),
        )
