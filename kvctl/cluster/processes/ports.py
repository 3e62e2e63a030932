"""Ports for the nodes: chosen once, kept while nobody else takes them, checked before every start.

Ports are below the range for outgoing connections (from 32768 on Linux, 49152 on macOS). Otherwise
any program could take a node's port while the node is down. A port is free if it can be bound with
SO_REUSEADDR, as ZeroMQ does. So old connections in TIME_WAIT do not matter.
"""

from __future__ import annotations

import random
import socket
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any

import msgspec
import psutil

from kvctl.cluster.config.up_options import PORTS_PER_NODE, number_ports
from kvctl.cluster.processes.discovery import words_for
from kvctl.errors import PortTakenError
from kvctl_node.config import NodeSpec

_FIRST_PORT = 16_384
_LAST_PORT = 32_767
_ATTEMPTS = 200


def is_free(host: str, port: int) -> bool:
    """True if a listener could bind to the port now."""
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
    return any(one.status == psutil.CONN_LISTEN and one.laddr.port == port for one in sockets)


def choose_ports(
    nodes: tuple[NodeSpec, ...], *, reserved: Iterable[int] = (), rng: random.Random | None = None
) -> tuple[NodeSpec, ...]:
    """Give every node that lacks them three free ports; ports already chosen stay.

    `reserved` are ports of other clusters, which may be down at the moment. Raises `PortTakenError`
    when no free block is found.
    """
    missing = tuple(spec for spec in nodes if 0 in spec.ports)
    if not missing:
        return nodes
    avoid = set(reserved) | ports_of(nodes)
    width = PORTS_PER_NODE * len(missing)
    rng = rng or random.Random()
    for _ in range(_ATTEMPTS):
        base = rng.randrange(_FIRST_PORT, _LAST_PORT - width + 1)
        block = range(base, base + width)
        host = missing[0].host
        if avoid.isdisjoint(block) and all(is_free(host, port) for port in block):
            numbered = {spec.name: spec for spec in number_ports(missing, base)}
            return tuple(_filled(spec, numbered.get(spec.name, spec)) for spec in nodes)
    raise PortTakenError(
        f"cannot find {width} consecutive free ports between {_FIRST_PORT} and {_LAST_PORT}",
        hint="choose a free port range with --base-port",
    )


def _filled(spec: NodeSpec, numbered: NodeSpec) -> NodeSpec:
    """The spec with its unchosen ports taken from `numbered`."""
    return msgspec.structs.replace(
        spec,
        client_port=spec.client_port or numbered.client_port,
        peer_port=spec.peer_port or numbered.peer_port,
        event_port=spec.event_port or numbered.event_port,
    )


def check_ports(nodes: Iterable[NodeSpec]) -> None:
    """Raises `PortTakenError`, naming the port and its holder, if a node could not bind."""
    for spec in nodes:
        for role, port in zip(("client", "peer", "event"), spec.ports, strict=True):
            check_port(spec.host, port, f"{role} port of {spec.name}")


def check_port(host: str, port: int, what: str) -> None:
    """Raises `PortTakenError`, naming the holder, if nobody could bind to `what` now."""
    if not is_free(host, port):
        raise PortTakenError(
            f"port {port} ({what}) is already in use{_holder_words(port)}",
            hint="stop the process that is using the port, then try again",
        )


def ports_of(nodes: Iterable[NodeSpec]) -> set[int]:
    """Every port the nodes were given."""
    return {port for spec in nodes for port in spec.ports if port}


def without_ports(nodes: Iterable[NodeSpec]) -> tuple[NodeSpec, ...]:
    """The same nodes, to be given other ports."""
    blank = {"client_port": 0, "peer_port": 0, "event_port": 0}
    return tuple(msgspec.structs.replace(spec, **blank) for spec in nodes)


def process_at(port: int) -> psutil.Process | None:
    """Who has this port here, if this user may know it."""
    return _first(pid for pid, one in _connections() if one.laddr and one.laddr.port == port)


def server_at(host: str, port: int) -> psutil.Process | None:
    """Who takes connections to this place. Servers at other addresses may have the same port."""
    try:
        known = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except OSError:
        return None
    addresses = {str(place[0]) for *_, place in known} | {"0.0.0.0", "::"}
    return _first(
        pid
        for pid, one in _connections()
        if one.status == psutil.CONN_LISTEN
        and one.laddr.port == port
        and one.laddr.ip.removeprefix("::ffff:") in addresses
    )


def _first(pids: Iterable[int | None]) -> psutil.Process | None:
    for pid in filter(None, pids):
        with suppress(psutil.NoSuchProcess):  # ended meanwhile
            return psutil.Process(pid)
    return None


def _connections() -> Iterator[tuple[int | None, Any]]:
    """The TCP sockets of all processes, each with the process if that is known.

    macOS has no list of them for ordinary users. They may only look at each of their own processes.
    """
    try:
        yield from [(one.pid, one) for one in psutil.net_connections(kind="tcp")]
    except psutil.AccessDenied:
        for process in psutil.process_iter():
            with suppress(psutil.Error):  # another user's, or ended meanwhile
                yield from [(process.pid, one) for one in process.net_connections(kind="tcp")]


def _holder_words(port: int) -> str:
    """` by NAME (process 7)` if the system lets us know, else nothing."""
    try:
        process = process_at(port)
        return f" by {words_for(process)}" if process else ""
    except (psutil.Error, OSError):
        return ""  # the port is taken, whoever has it
