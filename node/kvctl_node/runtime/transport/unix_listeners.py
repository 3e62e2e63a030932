"""The listening side of a node's Unix sockets (see `unix_sockets`).

The sockets are optional, so a failure to create one is only reported. The node retries every
second, which also restores the sockets that a cleaner of `/tmp` has removed. It stops
retrying on a kernel where clients cannot detect a listener, because each attempt would leak one.

A node removes its sockets before it runs out of file descriptors: libzmq aborts the process if it
cannot accept a connection on a Unix socket, whereas a TCP connection just waits. libzmq's own
thread keeps accepting while the event loop is stalled, so a second thread checks the supply after
each client connection. If that thread falls behind by 1,000 events, the monitor blocks libzmq's
thread, and `SPARE_FDS` still covers those connections and a full backlog.
"""

import logging
import math
import os
import sys
from contextlib import suppress
from pathlib import Path
from threading import Lock, Thread

import zmq

from kvctl_node.runtime.curve_keys import CurveKey
from kvctl_node.runtime.fd_limits import has_spare_fds
from kvctl_node.runtime.transport.curve_sockets import BACKLOG
from kvctl_node.runtime.transport.unix_sockets import (
    TRANSPORT_VARIABLE,
    UnixSockets,
    is_listener_undetectable,
    is_private,
)

SPARE_FDS = 2 * BACKLOG
"""The free file descriptors that a node needs to offer its two Unix sockets."""
RESTORE_INTERVAL_S = 1.0
_UNSUPPORTED = "clients cannot detect a Unix socket on this kernel; no action is needed"

logger = logging.getLogger(__name__)


class UnixListeners:
    """The socket files of one node."""

    def __init__(self, sockets: UnixSockets, own_key: CurveKey) -> None:
        self.problem = ""
        """Why a socket is missing and how to fix that, or "" if none is."""
        self._sockets, self._own_key = sockets, own_key
        self._servers: dict[str, zmq.Socket[bytes]] = {}
        """The server sockets by TCP endpoint."""
        self._paths: set[Path] = set()
        self._is_supported = True
        self._restore_s = -math.inf
        self._lock = Lock()
        self._watcher: tuple[zmq.Socket[bytes], Thread] | None = None

    def bind(self, server: zmq.Socket[bytes], endpoint: str) -> None:
        """Listen on the substitute for a TCP endpoint, if possible.

        Call this before binding the endpoint, so that a peer that finds the port open also finds
        the socket. Each listener keeps the security options that were set when it was bound.
        """
        if not self._sockets.is_enabled:
            self.problem = f"started with {TRANSPORT_VARIABLE}=tcp; restart without it"
            return
        self._servers[endpoint] = server
        self._restore()

    def watch(self, server: zmq.Socket[bytes]) -> None:
        """Check the supply of descriptors whenever `server` accepts a connection, until `close`."""
        if self._sockets.is_enabled:
            monitor = server.get_monitor_socket(zmq.EVENT_ACCEPTED | zmq.EVENT_MONITOR_STOPPED)
            thread = Thread(target=self._follow, args=(monitor,), name="accepts", daemon=True)
            thread.start()
            self._watcher = server, thread

    def on_tick(self, now_s: float) -> bool:
        """Remove or restore the sockets.

        Return True if the caller must check the servers for input. Binding a ZeroMQ socket can
        consume the edge-triggered event that would have woken up the poller.
        """
        self._check_spare_fds()
        if now_s < self._restore_s or not self._servers or not self._is_supported:
            return False
        self._restore_s = now_s + RESTORE_INTERVAL_S
        self._restore()
        return True

    def close(self) -> None:
        """Remove the socket files. Call this before closing the servers."""
        watcher, self._watcher = self._watcher, None
        self._servers = {}
        if watcher is not None:
            server, thread = watcher
            server.monitor(None, 0)  # The resulting `EVENT_MONITOR_STOPPED` ends the thread.
            thread.join()
        self._unlink()

    def _restore(self) -> None:
        """Bind the missing sockets.

        A listener whose file is gone stays open, because closing it would close its connections.
        """
        with self._lock:
            problem = ""
            for endpoint, server in self._servers.items():
                # ZeroMQ would take the path even from another process that is listening there.
                if not self._sockets.find(self._own_key, endpoint):
                    problem = self._listen(server, endpoint) or problem
            self._report(problem)

    def _listen(self, server: zmq.Socket[bytes], endpoint: str) -> str:
        """Bind one socket. Return the problem, or "" on success."""
        if not self._is_supported:
            return _UNSUPPORTED
        if not has_spare_fds(SPARE_FDS, checks_all=bool(self.problem)):
            return _shortage()
        directory, path = self._sockets.directory, self._sockets.path(self._own_key, endpoint)
        try:
            directory.mkdir(mode=0o700, exist_ok=True)
            if not is_private(directory):
                return f"other users can access or replace {directory}; remove that directory"
            server.setsockopt(zmq.PLAIN_SERVER, 1)
            server.bind(f"ipc://{path}")
        except (OSError, zmq.ZMQError) as error:
            return f"no Unix socket can be created in {directory}: {error.strerror}"
        self._paths.add(Path(path))
        if is_listener_undetectable(path):
            self._is_supported = False
            self._unlink()
            return _UNSUPPORTED
        return ""

    def _follow(self, monitor: zmq.Socket[bytes]) -> None:
        with monitor:
            accepted = zmq.EVENT_ACCEPTED.to_bytes(2, sys.byteorder)
            while monitor.recv_multipart()[0].startswith(accepted):
                self._check_spare_fds()

    def _check_spare_fds(self) -> None:
        """Leave new connections to TCP while this process is short of file descriptors."""
        if self._paths and not has_spare_fds(SPARE_FDS):
            with self._lock:
                self._unlink()
                self._report(_shortage())

    def _unlink(self) -> None:
        """Remove the socket files. Established connections are not affected."""
        while self._paths:
            with suppress(OSError):  # A cleaner may have removed the file already.
                self._paths.pop().unlink()

    def _report(self, problem: str) -> None:
        if problem and problem != self.problem:
            logger.warning("using TCP for new connections: %s", problem)
        self.problem = problem


def _shortage() -> str:
    limit = os.sysconf("SC_OPEN_MAX")
    return (
        f"the limit of {limit} open files leaves fewer than {SPARE_FDS} free; raise the hard limit "
        f"(`ulimit -n`) to {2 * max(limit, SPARE_FDS)} and restart"
    )
