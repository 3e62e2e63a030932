"""Health checks for gateways whose process is running.

A gateway can hold its port and still fail every request, because it is hung or cannot reach the
nodes. Only a request reveals that. The probes need no credentials, and read or write no key.

A gateway cannot tell a probe from an application, so it is not probed during a client fault.
"""

import socket
from collections.abc import Iterable
from typing import Any, Final

from kvctl.client import Client
from kvctl.cluster.lifecycle.sidecars import is_serving
from kvctl.engine.problems import Problem, ProblemKind
from kvctl.errors import ClusterUnreachableError
from kvctl.gateway.gateway_types import GATEWAYS, GatewayKind
from kvctl.gateway.settings import HOST
from kvctl.health.checks import CHECK_TIMEOUT_S
from kvctl.paths import ClusterDirectory
from kvctl.tcp_faults.gateway_files import read_plan
from kvctl_node.errors import UnavailableError

PROBE_TIMEOUT_S: Final = 2 * CHECK_TIMEOUT_S + 1
"""Longer than `GET /health` takes to poll slow nodes, and then to fetch the ring from one."""
_NODE_TIMEOUT_S: Final = 1.0
_LINE_BYTES_MAX: Final = 1024


def failing_gateways(
    directory: ClusterDirectory, kinds: Iterable[GatewayKind[Any]] = GATEWAYS
) -> dict[GatewayKind[Any], Problem]:
    """Return the problem of each gateway that is running but cannot serve requests."""
    return {
        kind: problem(gateway=kind.label) for kind in kinds if (problem := _probe(directory, kind))
    }


def _probe(directory: ClusterDirectory, kind: GatewayKind[Any]) -> ProblemKind | None:
    """Return the gateway's problem, or None if it works or is not running."""
    settings = kind.read_settings(directory)
    if settings is None or not is_serving(directory, settings, kind):
        return None  # The port may belong to another program.
    plan = read_plan(directory)
    if plan.active_faults():
        return None
    try:
        with socket.create_connection((HOST, settings.port), PROBE_TIMEOUT_S) as connection:
            connection.sendall(kind.probe)
            with connection.makefile("rb") as response:
                first_line = response.readline(_LINE_BYTES_MAX)
    except OSError:
        first_line = b""
    if not first_line:
        return ProblemKind.GATEWAY_HUNG if read_plan(directory) == plan else None
    if kind.reports_no_nodes(first_line) and _any_node_responds(directory):
        return ProblemKind.GATEWAY_CUT_OFF
    return None


def _any_node_responds(directory: ClusterDirectory) -> bool:
    """Return whether a new client can reach the cluster. If not, the gateway is not at fault."""
    with Client(directory.load(), directory.keys, timeout_s=_NODE_TIMEOUT_S) as client:
        try:
            client.describe()
        except UnavailableError, ClusterUnreachableError:
            return False
    return True
