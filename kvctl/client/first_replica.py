"""A new client's connection to the first primary replica of a key, before it writes the key.

A client without a topology picks a random coordinator, so the same command would print another
coordinator and clock each time. This module gives it what a long-lived client already has: the
topology, and a connection to the replica that `routing` prefers.

The replica must answer a query first. Otherwise, one broken client link would fail every write of
the same keys. Each step waits only briefly, and the write is sent whatever their outcome.
"""

from kvctl.client.connection import ConnectionState
from kvctl.client.reachability import ask_reachable
from kvctl.client.request import Pending
from kvctl.client.request_loop import RequestLoop
from kvctl.client.routing import CONNECT_TIMEOUT_S

WAIT_SHARE = 0.1
"""The largest fraction of the write's timeout that each of the two steps adds to it."""


def connect_to_first_replica(loop: RequestLoop, key: bytes, timeout_s: float) -> None:
    """Make the key's first local primary replica coordinate the next write, if it is responsive."""
    router, wait_s = loop.router, WAIT_SHARE * timeout_s
    is_new = loop.refresher.last_request is None
    loop.refresher.start()
    if is_new and loop.refresher.last_request is not None:
        # This allows for one node that does not complete its handshake.
        _wait(loop, loop.refresher.last_request, min(wait_s, 2 * CONNECT_TIMEOUT_S))
    replicas = () if router.topology is None else router.topology.owners_of(key)
    first = next((node for node in replicas if not router.is_remote(node)), "")
    connection = router.connections.get(first)
    if connection is None or not (is_new or connection.state is ConnectionState.IDLE):
        return
    query = ask_reachable(loop, first, loop.monotonic())
    _wait(loop, query, min(wait_s, CONNECT_TIMEOUT_S))
    if not query.done:
        loop.withdraw([query], "the first replica did not respond in time")
        connection.mark_silent()


def _wait(loop: RequestLoop, pending: Pending, timeout_s: float) -> None:
    ends_at = loop.monotonic() + timeout_s
    while not pending.done and (left_s := ends_at - loop.monotonic()) > 0:
        loop.turn_for(left_s)
