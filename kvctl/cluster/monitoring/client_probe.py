"""A probe of each node over the path that clients use, as in `etcdctl endpoint health`.

Faults never apply to management traffic, so a poll cannot tell whether clients get through. The
probe is an expired read of the empty key, which a node rejects at once. It needs no quorum, and no
statistic or `--first` counts it. It is repeated until the timeout, so a slow or lossy link passes.
"""

import time
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

import zmq

from kvctl.client.sockets import NodeSockets, Socket
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.client_messages import RESET_FRAME, ClientGet, ClientRequest
from kvctl_node.protocol.codec import encode_frame

_REPEAT_INTERVAL_S = 0.1
_PROBE: list[ClientRequest] = [ClientGet(1, key=b"", deadline_ms=0)]


def probe_client_path(
    config: ClusterConfig, keys: Path, names: Collection[str], *, timeout_s: float
) -> frozenset[str]:
    """Return those of the named nodes that do not respond to a client within `timeout_s`."""
    ends_at = time.monotonic() + timeout_s
    sockets = NodeSockets(keys)
    try:
        waiting = {sockets.open(name): name for name in names}
        for socket, name in waiting.items():
            sockets.connect(socket, name, config.node(name).client_endpoint)
        while waiting and time.monotonic() < ends_at:
            _probe_once(waiting, min(ends_at, time.monotonic() + _REPEAT_INTERVAL_S))
        return frozenset(waiting.values())
    finally:
        sockets.close_all()


def _probe_once(waiting: dict[Socket, str], ends_at: float) -> None:
    """Send a probe on each socket once it is connected, and remove those that get a response."""
    poller = zmq.Poller()
    for socket in waiting:
        poller.register(socket, zmq.POLLIN | zmq.POLLOUT)
    while waiting and (left_s := ends_at - time.monotonic()) > 0:
        for socket, events in poller.poll(round(1000 * left_s) + 1):
            if events & zmq.POLLOUT:
                poller.modify(socket, zmq.POLLIN)
                with suppress(zmq.Again):  # The node has just closed the connection.
                    socket.send(encode_frame(_PROBE), zmq.NOBLOCK)
            elif socket.recv_multipart()[-1] != RESET_FRAME:
                poller.unregister(socket)
                del waiting[socket]
