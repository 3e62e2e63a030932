"""Puts that arrive just before a newly added replica becomes reachable.

When a single-node cluster grows, every put needs the joining node as soon as the new topology is
active, but the connection to that node is only opened at that point. The put is therefore parked,
up to its deadline, and restarted when a peer becomes reachable.
"""

from kvctl_node.coordinator.base import (
    CoordinatingNode,
    Origin,
    Reply,
    RequestCoordinator,
    UnfinishedRequest,
)
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientPut, Failed


class ParkedPut(RequestCoordinator):
    """A put that is waiting for a joining replica to become reachable and has not been stored."""

    def __init__(
        self,
        here: CoordinatingNode,
        put: ClientPut,
        origin: Origin,
        now: Instant,
        rejection: Failed,
    ) -> None:
        """Park `put`. `rejection` is the response to send if its deadline passes first."""
        super().__init__(here, origin, put.deadline_ms, now)
        self.put = put
        self._rejection = rejection

    def start(self, now: Instant) -> None:
        """Do nothing until the put is restarted or its deadline passes."""

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        """Ignore the reply, because a parked put has sent no requests."""

    def on_link_lost(self, peer: str, now: Instant) -> None:
        """Ignore the lost link, because a parked put awaits no replies."""

    def on_deadline(self, now: Instant) -> None:
        self.reject(self._rejection)

    def unfinished_requests(self) -> list[UnfinishedRequest]:
        return [(self.put, self.origin)]
