"""Peer authentication for TCP connections on the loopback interface.

Both ends of such a connection are on this machine, so Linux can say which user owns the client's
socket; see sock_diag(7). The lookup takes constant time, unlike a search of `/proc/net/tcp`.

Every doubtful result counts as another user:

* A socket that its process has closed has no inode, and is reported as root's.
* If no connection has the addresses, the kernel reports a listening socket on the client's port.
* After a reset, the addresses may already belong to a new connection.
* In a user namespace, all users without a mapping appear as the overflow user.
"""

import os
import socket
import struct
import sys
from functools import cache
from pathlib import Path
from typing import Final

_NETLINK_SOCK_DIAG: Final = 4
_SOCK_DIAG_BY_FAMILY: Final = 20
_NLM_F_REQUEST: Final = 1
_ALL_STATES: Final = 0xFFFFFFFF
_NO_COOKIE: Final = b"\xff" * 8
_HEADER: Final = struct.Struct("=IHH8x")
"""`nlmsghdr`: the length, type and flags."""
_QUERY: Final = struct.Struct("=BB2xI")
"""The start of `inet_diag_req_v2`: the family, protocol and states."""
_SOCKET_ID: Final = struct.Struct("!HH16s16s4x8s")
"""`inet_diag_sockid`: the source and destination ports, their addresses, and a cookie."""
_REPORT: Final = struct.Struct("=xB62xII")
"""`inet_diag_msg`: the state, uid and inode."""
_REPLY_BYTES_MAX: Final = 8192
_CONNECTED_STATES: Final = (1, 4, 5)
"""ESTABLISHED, and FIN_WAIT1 and FIN_WAIT2 for a client that only waits for its replies."""
_OVERFLOW_UID: Final = 65534
_ALL_USERS_MAPPED: Final = ["0", "0", "4294967295"]


def is_own_connection(accepted: socket.socket) -> bool:
    """Return True if the client's end of an IPv4 connection is an open socket of this user."""
    try:
        is_own = _is_this_user(accepted.getpeername(), accepted.getsockname())
        accepted.getpeername()  # This fails if the connection was reset during the lookup.
    except OSError:
        return False
    return is_own


@cache
def is_supported() -> bool:
    """Return True if this system recognizes the user's connections, as most Linux systems do."""
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
    ):
        return _is_this_user(client.getsockname(), client.getpeername())


def _is_this_user(source: tuple[str, int], destination: tuple[str, int]) -> bool:
    try:
        uid = _socket_owner(source, destination)
        return uid == os.geteuid() and (
            uid != _OVERFLOW_UID
            or Path("/proc/self/uid_map").read_text().split() == _ALL_USERS_MAPPED
        )
    except OSError:
        return False


def _socket_owner(source: tuple[str, int], destination: tuple[str, int]) -> int | None:
    """Return the uid of the open, connected socket with these addresses. Raises `OSError`."""
    if sys.platform != "linux":
        return None
    addresses = socket.inet_aton(source[0]), socket.inet_aton(destination[0])
    query = _QUERY.pack(socket.AF_INET, socket.IPPROTO_TCP, _ALL_STATES)
    query += _SOCKET_ID.pack(source[1], destination[1], *addresses, _NO_COOKIE)
    header = _HEADER.pack(_HEADER.size + len(query), _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
        kernel.connect((0, 0))  # A connected socket receives from no other process.
        kernel.send(header + query)
        reply = kernel.recv(_REPLY_BYTES_MAX, socket.MSG_DONTWAIT)
    if _HEADER.unpack_from(reply)[1] != _SOCK_DIAG_BY_FAMILY:
        return None
    state, uid, inode = _REPORT.unpack_from(reply, _HEADER.size)
    return int(uid) if inode and state in _CONNECTED_STATES else None
