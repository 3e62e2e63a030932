"""A graceful stop: the node finishes the requests that it has started, and starts no others.

A client cannot tell whether a request that was in transit when its connection closed was applied.
A stopping node therefore turns its traffic away first:

* It rejects each new client request before routing it, so the request has no effect. The rejection
  is marked `stopping`, and the client sends nothing more on that connection.
* It announces the stop to its peers in a `Ping`, and ignores their probes from then on. They treat
  it as unreachable for new requests, but keep waiting for the responses that it owes them.
* It still serves what peers send, including forwarded requests. Rejecting a replica's write would
  make an outcome unknown, because the coordinator has already stored it.

A client may ignore the mark, so the drain never waits for a sender to stop. The event loop decides
when it ends (`kvctl_node.runtime.event_loop`).
"""

from kvctl_node.core.admission_control import DATA_REQUESTS
from kvctl_node.core.wiring import NodeParts
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientDescribe, ClientRequest, Failed


class Drain:
    """The state of a node between the request to stop and its exit."""

    def __init__(self, parts: NodeParts) -> None:
        self.is_active = False
        """Whether the node is stopping."""
        self._parts = parts
        self._rejected_clients: set[bytes] = set()
        self._has_new_client = False

    def begin(self) -> None:
        """Start rejecting client requests, and announce the stop to the peers."""
        self.is_active = True
        self._parts.membership.announce_stop()

    def reject(self, client: bytes, requests: list[ClientRequest]) -> None:
        """Reject a client's requests.

        Management requests get no response, so that kvctl sees the node as down.
        """
        name, outbox = self._parts.ring.name, self._parts.outbox
        message, hint = f"{name} is stopping", "send the request through another node"
        for request in requests:
            if isinstance(request, DATA_REQUESTS | ClientDescribe):
                failed = Failed(request.id, FailureKind.UNAVAILABLE, message, hint, stopping=True)
                outbox.reply(client, failed)
                if client not in self._rejected_clients:
                    self._rejected_clients.add(client)
                    self._has_new_client = True

    def poll_busy(self) -> bool:
        """Return whether a request is unanswered, or a new client was rejected since last time."""
        has_new_client, self._has_new_client = self._has_new_client, False
        return has_new_client or self._parts.requests.in_flight.unanswered > 0
