"""A put that came just before the new owners of its key could be reached.

A cluster of one that grows needs the joiner for every put from the moment the map says so, and the
link to the joiner is made only then. So the put waits, within its own deadline, and begins when
somebody new has answered.
"""

from __future__ import annotations

from kvctl_node.coordinator.base import (
    CoordinatingNode,
    Origin,
    Reply,
    RequestCoordinator,
    Unfinished,
)
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientPut, Failed


class WaitingPut(RequestCoordinator):
    """Nothing of it is stored yet."""

    def __init__(
        self,
        here: CoordinatingNode,
        put: ClientPut,
        origin: Origin,
        now: Instant,
        refusal: Failed,
    ) -> None:
        """`refusal`: what it is told if it has waited in vain."""
        super().__init__(here, origin, put.deadline_ms, now)
        self.put = put
        self._refusal = refusal

    def start(self, now: Instant) -> None:
        """There is nothing to do but wait."""

    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        """Nobody was asked for anything."""

    def on_link_lost(self, peer: str, now: Instant) -> None:
        """Nor can anything be lost."""

    def on_deadline(self, now: Instant) -> None:
        self.refuse(self._refusal)

    def unfinished(self) -> list[Unfinished]:
        return [(self.put, self.origin)]
