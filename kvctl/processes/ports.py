"""The ports of nodes and gateways, which are chosen once and checked before every start.

Ports are chosen below the ephemeral range (from 32768 on Linux and 49152 on macOS). Otherwise any
outgoing connection could take the port of a node or gateway that is down. A port counts as free if
it can be bound with SO_REUSEADDR, as ZeroMQ does, so connections in TIME_WAIT do not matter.
"""

import random
import socket
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import msgspec
import psutil

from kvctl.engine.up_config import PORTS_PER_NODE, number_ports
from kvctl.errors import PortTakenError
from kvctl.gateway.gateway_types import GATEWAYS
from kvctl.paths import ClusterDirectory, cluster_directories
from kvctl.paths.process_info import process_arguments
from kvctl.processes.discovery import describe_process
from kvctl.processes.polling import poll
from kvctl_node.config import NodeSpec
from kvctl_node.config.loader import load_config
from kvctl_node.errors import StoreError

_FIRST_PORT = 16_384
_LAST_PORT = 32_767
_ATTEMPTS = 200
_RELEASE_TIMEOUT_S = 2.0


def is_free(host: str, port: int) -> bool:
    """Return True if a listener could bind to the port."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host, port))
        except OSError:
            return False
    return True


def is_listening(pid: int, port: int) -> bool:
    """Return True if the process is known to have a listening socket on the port."""
    try:
        sockets = psutil.Process(pid).net_connections(kind="tcp")
    except psutil.Error:
        return False  # the process has exited, or belongs to another user
    return any(
        connection.status == psutil.CONN_LISTEN and connection.laddr.port == port
        for connection in sockets
    )


@contextmanager
def reserve_port(directory: ClusterDirectory, host: str) -> Iterator[int]:
    """Yield a free port, on which a server that sets SO_REUSEADDR can listen.

    The ports of all clusters in the home are avoided. On Linux, the port stays bound during the
    block, so that no concurrent call chooses it. Elsewhere, that would also lock out the server.
    Raises `PortTakenError`.
    """
    reserved = _saved_ports(directory.home)
    for port in random.Random().sample(range(_FIRST_PORT, _LAST_PORT + 1), _ATTEMPTS):
        if port in reserved:
            continue
        with socket.socket() as holder:
            try:
                holder.bind((host, port))
            except OSError:
                continue
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if sys.platform != "linux":
                holder.close()
            yield port
            return
    raise PortTakenError(
        f"cannot find a free port between {_FIRST_PORT} and {_LAST_PORT}",
        hint="choose a port with --port",
    )


def find_ports(
    directory: ClusterDirectory, nodes: tuple[NodeSpec, ...], *, reassign: bool = False
) -> tuple[NodeSpec, ...]:
    """Assign free ports to the nodes that have none.

    With `reassign`, all nodes get new ports. The ports of other clusters in this home are avoided,
    even if those clusters are down. Raises `PortTakenError`.
    """
    reserved = assigned_ports(nodes) | _saved_ports(directory.home)
    return choose_ports(without_ports(nodes) if reassign else nodes, reserved=reserved)


def _saved_ports(home: Path) -> set[int]:
    """Return the ports of all nodes and gateways in the home, whether or not they are running."""
    ports: set[int] = set()
    for directory in cluster_directories(home):
        with suppress(StoreError):  # incomplete or unreadable, which `doctor` reports
            ports |= assigned_ports(load_config(directory.config_path).nodes)  # of any engine
            gateways = (kind.read_settings(directory) for kind in GATEWAYS)
            ports |= {settings.port for settings in gateways if settings}
    return ports


def choose_ports(
    nodes: tuple[NodeSpec, ...], *, reserved: Iterable[int] = (), rng: random.Random | None = None
) -> tuple[NodeSpec, ...]:
    """Assign three free ports to each node that lacks them, keeping ports that are already set.

    `reserved` lists the ports of other clusters, which may be down at the moment. Raises
    `PortTakenError` if no free block is found.
    """
    missing = tuple(spec for spec in nodes if 0 in spec.ports)
    if not missing:
        return nodes
    avoid = set(reserved) | assigned_ports(nodes)
    width = PORTS_PER_NODE * len(missing)
    rng = rng or random.Random()
    for _ in range(_ATTEMPTS):
        base = rng.randrange(_FIRST_PORT, _LAST_PORT - width + 1)
        block = range(base, base + width)
        host = missing[0].host
        if avoid.isdisjoint(block) and all(is_free(host, port) for port in block):
            numbered = {spec.name: spec for spec in number_ports(missing, base)}
            return tuple(_fill_ports(spec, numbered.get(spec.name, spec)) for spec in nodes)
    raise PortTakenError(
        f"cannot find {width} consecutive free ports between {_FIRST_PORT} and {_LAST_PORT}",
        hint="choose a free port range with --base-port",
    )


def _fill_ports(spec: NodeSpec, numbered: NodeSpec) -> NodeSpec:
    """Return the spec with its unset ports taken from `numbered`."""
    return msgspec.structs.replace(
        spec,
        client_port=spec.client_port or numbered.client_port,
        peer_port=spec.peer_port or numbered.peer_port,
        event_port=spec.event_port or numbered.event_port,
    )


def check_ports(nodes: Iterable[NodeSpec]) -> None:
    """Raise `PortTakenError`, naming the port and its holder, if any node's port is in use."""
    for spec in nodes:
        for role, port in zip(("client", "peer", "event"), spec.ports, strict=True):
            check_port(spec.host, port, f"{role} port of {spec.name}")


def check_port(host: str, port: int, purpose: str) -> None:
    """Raise `PortTakenError`, naming the purpose and the holder, if the port is in use.

    A killed process loses its command line, and so appears to be gone, before the kernel closes its
    sockets. A holder that cannot be identified is therefore given time to release the port.
    """
    if is_free(host, port):
        return
    holder = _describe_holder(port)
    if not holder and any(is_free(host, port) for _ in poll(_RELEASE_TIMEOUT_S, every_s=0.01)):
        return
    raise PortTakenError(
        f"port {port} ({purpose}) is already in use{holder}",
        hint="stop the process that is using the port, then try again",
    )


def assigned_ports(nodes: Iterable[NodeSpec]) -> set[int]:
    """Return all ports that are assigned to the nodes."""
    return {port for spec in nodes for port in spec.ports if port}


def without_ports(nodes: Iterable[NodeSpec]) -> tuple[NodeSpec, ...]:
    """Return the nodes with their ports cleared, so that new ones can be chosen."""
    blank = {"client_port": 0, "peer_port": 0, "event_port": 0}
    return tuple(msgspec.structs.replace(spec, **blank) for spec in nodes)


def process_using_port(port: int) -> psutil.Process | None:
    """Return the local process that uses a port, or None if this user cannot see one."""
    return _first_live_process(
        pid
        for pid, connection in _connections()
        if connection.laddr and connection.laddr.port == port
    )


def process_listening_at(host: str, port: int) -> psutil.Process | None:
    """Return the process that listens at this host and port, ignoring other addresses."""
    try:
        resolved = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except OSError:
        return None
    addresses = {str(address[0]) for *_, address in resolved} | {"0.0.0.0", "::"}
    return _first_live_process(
        pid
        for pid, connection in _connections()
        if connection.status == psutil.CONN_LISTEN
        and connection.laddr.port == port
        and connection.laddr.ip.removeprefix("::ffff:") in addresses
    )


def _first_live_process(pids: Iterable[int | None]) -> psutil.Process | None:
    for pid in filter(None, pids):
        with suppress(psutil.NoSuchProcess):  # the process has exited
            return psutil.Process(pid)
    return None


def _connections() -> Iterator[tuple[int | None, Any]]:
    """Yield every TCP socket with the pid of its process, if known.

    On macOS, ordinary users cannot list all sockets, and can only inspect their own processes.
    """
    try:
        yield from [
            (connection.pid, connection) for connection in psutil.net_connections(kind="tcp")
        ]
    except psutil.AccessDenied:
        for process in psutil.process_iter():
            with suppress(psutil.Error):  # another user's process, or it has exited
                yield from [
                    (process.pid, connection) for connection in process.net_connections(kind="tcp")
                ]


def _describe_holder(port: int) -> str:
    """Return ` by NAME (process 7)` for the port's holder, or "" if it is unknown or exiting."""
    try:
        process = process_using_port(port)
        return f" by {describe_process(process)}" if process and process_arguments(process) else ""
    except psutil.Error, OSError:
        return ""  # the holder's name is optional
