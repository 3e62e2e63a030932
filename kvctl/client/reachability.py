"""The query for the nodes that one node can coordinate with.

On the wire, it is a get of the empty key with `needs_primaries`, and its answer is a rejection.
Only this module and `kvctl_node.coordinator.primary_preference` know that form.
"""

from collections.abc import Callable
from typing import NamedTuple

from kvctl.client.request import Pending, PendingHealthCheck
from kvctl.client.topology_refresh import RefreshLoop
from kvctl_node.protocol.client_messages import ClientGet, Failed, FailureCause

TIMEOUT_S = 5.0
"""The timeout of a query, which is as long as that of an ordinary request."""


class Reachability(NamedTuple):
    """A node's answer to the query."""

    reachable: frozenset[str]
    """The nodes that it can coordinate with, including itself. Empty if it cannot coordinate."""
    is_disk_full: bool


class ReachabilityQuery(PendingHealthCheck):
    """A query to one node, whose response says nothing about how fast its disk is."""

    shows_responsiveness = False


def ask_reachable(
    loop: RefreshLoop, node: str, now: float, on_done: Callable[[Pending], None] | None = None
) -> Pending:
    """Send the query to `node`, and return it. Once it is done, pass it to `read_answer`."""
    ends = now + TIMEOUT_S
    request = ClientGet(loop.next_id(), key=b"", deadline_ms=0, needs_primaries=True)
    query = ReachabilityQuery(loop, request, b"", now, ends, ends, node, on_done=on_done)
    loop.submit(query)
    return query


def read_answer(query: Pending) -> Reachability | None:
    """Return the answer to a completed query, or None if the node did not respond."""
    reply = query.reply
    if not isinstance(reply, Failed):
        return None
    return Reachability(frozenset(reply.reachable), reply.cause == FailureCause.DISK_FULL)
