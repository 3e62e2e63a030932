"""The Unix sockets that replace loopback TCP and its encryption between one user's processes.

A node listens on a Unix socket in addition to its client port and its peer port. Everything else
knows only the TCP endpoints, and asks `UnixSockets.find` for a substitute before each connection.
If there is none, for whatever reason, the connection uses TCP with CURVE. A missing socket
therefore never makes a running node look dead.

The sockets are in a private directory under `/tmp`, like those of tmux. In the cluster directory,
their paths could be too long, and they would break tools that copy it. A socket's name is a hash of
the key directory's inode, the node's public key and the TCP endpoint, so a copied or recreated
cluster has other names.

Invariants:

* The directory is checked before every bind and connect, because a cleaner may delete it and
  another user may then create it. Automatic reconnection to a Unix socket must therefore be off.
* The connecting side still proves that it has a secret key (`CurveKey.password`).
"""

import _socket  # Importing `socket` would add milliseconds to every command.
import errno
import os
import stat
from contextlib import closing, suppress
from pathlib import Path

from kvctl_node.errors import ConfigError
from kvctl_node.runtime.curve_keys import CurveKey, hex_digest

TRANSPORT_VARIABLE = "KVCTL_TRANSPORT"
UNIX, TCP = "unix", "tcp"
PARENT_DIRECTORY = Path("/tmp")
"""Not `TMPDIR`, because a node and its clients need not have the same environment."""


class UnixSockets:
    """The Unix sockets of one cluster."""

    def __init__(self, keys_dir: Path) -> None:
        """Raises `ConfigError` if `keys_dir` is missing, or the requested transport is unknown."""
        self.is_enabled = requested_transport() == UNIX
        try:
            status = keys_dir.stat()
        except OSError as error:
            raise ConfigError(f"cannot read {keys_dir}: {error.strerror}") from error
        self._cluster = f"{status.st_dev} {status.st_ino}"
        self.directory = socket_directory()

    def path(self, server_key: CurveKey, endpoint: str) -> str:
        """Return the path of the socket that substitutes for a node's TCP endpoint."""
        name = hex_digest(f"{self._cluster} {server_key.public} {endpoint}")
        return f"{self.directory}/{name}"

    def find(self, server_key: CurveKey, endpoint: str) -> str | None:
        """Return the ZeroMQ address that substitutes for a TCP endpoint, or None to use TCP."""
        path = self.path(server_key, endpoint)
        if self.is_enabled and is_private(self.directory) and _probe(path) == errno.EPROTOTYPE:
            return f"ipc://{path}"
        return None


def requested_transport() -> str:
    """Return the transport that the environment asks for. Raises `ConfigError`."""
    transport = os.environ.get(TRANSPORT_VARIABLE) or UNIX
    if transport not in (UNIX, TCP):
        raise ConfigError(
            f"unknown transport {transport!r} in {TRANSPORT_VARIABLE}",
            hint=f"set it to `{UNIX}` or `{TCP}`, or unset it",
        )
    return transport


def socket_directory() -> Path:
    """Return the directory for the sockets of all clusters that this user runs."""
    return PARENT_DIRECTORY / f"kvctl-sockets-{os.geteuid()}"


def remove_stale_sockets() -> None:
    """Remove the sockets that killed nodes have left behind, in any of this user's clusters.

    At worst, a node that replaces its socket at the same instant loses it, and binds it again.
    """
    directory = socket_directory()
    with suppress(OSError):  # Another process may be removing the same files.
        for path in directory.iterdir() if is_private(directory) else ():
            if path.is_socket() and _probe(str(path)) == errno.ECONNREFUSED:
                path.unlink(missing_ok=True)


def is_private(directory: Path) -> bool:
    """Return whether no other user, except root, can enter the directory or replace it."""
    try:
        own, parent = directory.lstat(), directory.parent.stat()
    except OSError:
        return False
    user = os.geteuid()
    return (
        stat.S_ISDIR(own.st_mode)
        and own.st_uid == user
        and not own.st_mode & 0o077
        and parent.st_uid in (0, user)
        and bool(parent.st_mode & stat.S_ISVTX or not parent.st_mode & 0o022)
    )


def is_listener_undetectable(path: str) -> bool:
    """Return True if the probe misses a listener that was just bound, as it does under gVisor."""
    # ENOENT says nothing about the kernel, because a cleaner of `/tmp` may have removed the file.
    return _probe(path) not in (errno.EPROTOTYPE, errno.ENOENT)


def _probe(path: str) -> int:
    """Return EPROTOTYPE if a process listens at the path, or ECONNREFUSED if it has exited.

    The probe is a datagram socket, which the kernel rejects without involving the listener.
    """
    try:
        with closing(_socket.socket(_socket.AF_UNIX, _socket.SOCK_DGRAM)) as probe:
            return probe.connect_ex(path)
    except OSError as error:
        return error.errno or errno.EINVAL
