"""Duplicate detection for the requests that peers forward to this node.

The network can deliver a forward twice. The duplicate must not be applied, and must not be rejected
either: the forwarding node would report that nothing was stored, or try another replica.

A bounded in-memory table identifies recent duplicates, which are ignored. After a restart or an
eviction, the node cannot tell whether it has handled a forward:

* A plain put is dropped, as if the network had lost it. A client that is still waiting times out
  and retries. The node cannot run it as a retry itself, because it may have rejected the original.
* An update or a linearizable write cannot be retried, so its outcome is reported as unknown.
"""

from typing import Final

from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.errors import FailureKind
from kvctl_node.membership.identity import NodeIdentity
from kvctl_node.protocol.client_messages import TRACED, ClientPut, ClientUpdate, Failed
from kvctl_node.protocol.peer_messages import Forward, ForwardReply
from kvctl_node.protocol.trace_messages import IDS_PER_GENERATION

SEEN_FORWARDS_MAX: Final = 8192
"""Maximum number of forwarded puts remembered for duplicate detection."""


class ForwardFilter:
    """The check that a forwarded request must pass before this node serves or rejects it."""

    def __init__(self, here: CoordinatingNode, identity: NodeIdentity) -> None:
        self._here = here
        self._identity = identity
        self._seen: dict[tuple[str, int, int], None] = {}
        """The (sender, ID, deadline) of each recently forwarded put, oldest first.

        The deadline tells requests apart if the sender reuses an ID after its disk is rolled back.
        """
        self._evicted: dict[tuple[str, int], tuple[int, int]] = {}
        """The highest evicted sequence number and the latest deadline, by sender and generation."""

    def admit(self, sender: str, message: Forward) -> bool:
        """Return whether to handle the request. If not, any response has already been sent."""
        here, request = self._here, message.request
        if not isinstance(request, ClientPut):
            return True
        if self._is_duplicate(sender, message):
            return False
        if not (self._may_predate_restart(message) or self._may_be_evicted(sender, message)):
            return True
        if type(request) is ClientUpdate or request.key.startswith(here.ring.linearizable):
            reason = f"{here.name} cannot tell whether it already applied the forwarded write"
            failed = Failed(request.id, FailureKind.INDETERMINATE, reason)
            here.outbox.send(sender, ForwardReply(message.id, failed))
        return False

    def _is_duplicate(self, sender: str, message: Forward) -> bool:
        """Remember a forwarded put, and return whether the table already held it."""
        seen, entry = self._seen, (sender, message.id, message.request.deadline_ms)
        if entry in seen:
            return True
        seen[entry] = None
        if len(seen) > SEEN_FORWARDS_MAX:
            peer, forward_id, deadline_ms = oldest = next(iter(seen))
            del seen[oldest]
            generation, sequence = _split_id(forward_id)
            highest, latest_ms = self._evicted.get((peer, generation), (0, 0))
            self._evicted[peer, generation] = max(highest, sequence), max(latest_ms, deadline_ms)
        return False

    def _may_be_evicted(self, sender: str, message: Forward) -> bool:
        """Return whether the table may once have held the request.

        Either bound alone could match new requests for a long time: IDs go back when the sender's
        disk is rolled back, and one request can have a distant deadline.
        """
        generation, sequence = _split_id(message.id)
        highest, latest_ms = self._evicted.get((sender, generation), (0, 0))
        return sequence <= highest and message.request.deadline_ms <= latest_ms

    def _may_predate_restart(self, message: Forward) -> bool:
        """Return whether the request may have been sent to an earlier process of this node."""
        return (message.target_generation or 1) != self._identity.generation


def _split_id(message_id: int) -> tuple[int, int]:
    """Return the sender's generation, and the message's sequence number within it."""
    return divmod(message_id & ~TRACED, IDS_PER_GENERATION)
