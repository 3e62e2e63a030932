"""Keeping other local users away from a cluster's ports.

* JMX requires a password, which is generated whenever a node starts.
* The CQL and internode ports use `kvctl.gateway.peer_auth`, where the system supports it. The proxy
  checks its clients, and `PeerAuthAgent.java` checks those of the node behind it. Unlike a login,
  this needs no replica, so no fault can lock the owner out, and drivers need no credentials.
* If the user sets `authenticator`, the proxy leaves the node's CQL clients to it.
"""

import asyncio
import secrets
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from kvctl.extensions.cassandra.local.cluster_directory import LocalCluster
from kvctl.gateway import peer_auth
from kvctl.paths import write_private_file

AGENT_JAR: Final = Path(__file__).with_name("PeerAuthAgent.jar")
_JMX_USER: Final = "kvctl"
_JMX_PASSWORD_FILE: Final = "jmx.password"


def prepare_access(home: Path) -> list[str]:
    """Write a new JMX password to a node's directory, and return the node's JVM flags."""
    path = home / _JMX_PASSWORD_FILE
    write_private_file(path, f"{_JMX_USER} {secrets.token_hex(24)}\n".encode())
    return [
        "-Dcom.sun.management.jmxremote.authenticate=true",
        f"-Dcom.sun.management.jmxremote.password.file={path}",
        *([f"-javaagent:{AGENT_JAR}"] if peer_auth.is_supported() else []),
    ]


def nodetool_login(home: Path) -> list[str]:
    """Return the options with which nodetool logs in to a node, if the node has a password."""
    path = home / _JMX_PASSWORD_FILE
    return ["--username", _JMX_USER, "--password-file", str(path)] if path.exists() else []


def admits(transport: asyncio.BaseTransport) -> bool:
    """Return True if the proxy may serve a connection that it has just accepted."""
    accepted = transport.get_extra_info("socket")
    # Support is tested once, so this order settles it at the first connection. A later test could
    # fail for lack of descriptors, and would then admit every user.
    return not peer_auth.is_supported() or peer_auth.is_own_connection(accepted)


def warn_if_exposed(cluster: LocalCluster, running: Iterable[str]) -> None:
    """Warn if other users can reach the data of a cluster that has these nodes running."""
    if exposed := [name for name in running if not nodetool_login(cluster.directory.node(name))]:
        cluster.caller.warn(
            f"any user of this machine can connect to {', '.join(exposed)}; run "
            "`kvctl restart --all` to turn on access control"
        )
    elif not peer_auth.is_supported():
        cluster.caller.notify(
            "this system cannot identify local clients, so any user of the machine can connect to "
            "the nodes' CQL and internode ports"
        )
