"""A new client's connection to the first primary replica of a key, before it writes the key.

A client without a topology picks a random coordinator, so the same command would print another
coordinator and clock each time. This module gives it what a long-lived client already has: the
topology, and a connection to the replica that `routing` prefers.

The replica must answer a query first. Otherwise, one broken client link would fail every write of
the same keys. If it is not prompt, the next primary replica is asked too, and so on, and finally a
node that would forward the write. The earliest of them that has answered gets the write. If none
has, the client itself is slow, and nothing is held against them.
"""

from kvctl.client.connection import Connection, ConnectionState
from kvctl.client.reachability import ask_reachable, read_answer
from kvctl.client.request import Pending
from kvctl.client.request_loop import RequestLoop
from kvctl.client.routing import CONNECT_TIMEOUT_S

PROMPT_S = 0.05
"""How long a replica may take to complete its handshake, and then to answer."""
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
    local = {name: node for name, node in router.connections.items() if not router.is_remote(name)}
    primaries = [local.pop(name) for name in replicas if name in local]
    if primaries and (is_new or primaries[0].state is ConnectionState.IDLE):
        forwarder = sorted(local.values(), key=lambda node: not node.healthy)[:1]
        ends_at = loop.monotonic() + min(wait_s, CONNECT_TIMEOUT_S)
        _find_prompt_node(loop, primaries + forwarder, ends_at)


def _find_prompt_node(loop: RequestLoop, nodes: list[Connection], ends_at: float) -> None:
    """Ask the nodes in turn until one has answered, and make `routing` avoid those before it."""
    queries: list[Pending] = []
    for node in nodes:
        queries.append(query := ask_reachable(loop, node.name, loop.monotonic()))
        while not (query.done or any(map(read_answer, queries))):
            due_at = max(query.started_at, node.changed_at) + PROMPT_S
            due_at = ends_at if node is nodes[-1] else min(due_at, ends_at)
            if (left_s := due_at - loop.monotonic()) <= 0:
                break
            loop.turn_for(left_s)
        if any(map(read_answer, queries)) or loop.monotonic() >= ends_at:
            break
    position = next((index for index, query in enumerate(queries) if read_answer(query)), 0)
    for node in nodes[:position]:
        node.mark_silent()
    loop.withdraw(queries, "the node did not respond in time")


def _wait(loop: RequestLoop, pending: Pending, timeout_s: float) -> None:
    ends_at = loop.monotonic() + timeout_s
    while not pending.done and (left_s := ends_at - loop.monotonic()) > 0:
        loop.turn_for(left_s)
