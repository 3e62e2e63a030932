"""Fences that keep a withdrawn overwrite from replacing a later write of the same key.

A caller can stop waiting at any time: a task is canceled, a signal interrupts a call, or an
exception ends a batch. The attempt that was already sent remains valid until its deadline. A
stalled node could apply it after the client's next write of the key was acknowledged, and an
overwrite replaces whatever it finds.

A withdrawn overwrite therefore leaves a fence on its key. Later writes of that key are held until
the attempt has a definite response or has expired, which is the rule for retries too. The same
goes for an update of a counter or a set, and for any write to a linearizable key. Other kinds of
write need no fence, because they cannot replace a version that their caller has not seen.
"""

from collections import Counter
from typing import NamedTuple

from kvctl.client.request import Pending
from kvctl_node.errors import FailureKind, UnavailableError
from kvctl_node.protocol.client_messages import ClientReply, Failed


class Fence(NamedTuple):
    """What remains of a withdrawn overwrite. It does not keep the value in memory."""

    key: bytes
    started_at: float
    expires_at: float
    """Monotonic time at which the last attempt expires."""
    node: str | None
    """The node that has the only unanswered attempt, or None if there are several."""


class WriteFences:
    """One client's fences, and the IDs of the writes that they hold."""

    def __init__(self) -> None:
        self.by_request: dict[int, Fence] = {}
        self._counts: Counter[bytes] = Counter()
        self._held: dict[bytes, list[int]] = {}

    def add(self, pending: Pending, *, sent: bool) -> None:
        """Fence a withdrawn request's key if needed. `sent` describes its current attempt."""
        if not pending.is_ordered or not (sent or pending.attempts.unanswered):
            return
        self.by_request[pending.request.id] = Fence(
            pending.key,
            pending.started_at,
            pending.attempt_ends if sent else pending.retry_at,
            None if pending.attempts.unanswered else pending.node,
        )
        self._counts[pending.key] += 1

    def hold(self, pending: Pending) -> bool:
        """Hold a new request if it writes a fenced key. Return whether it is held."""
        if not (pending.writes and pending.key in self._counts):
            return False
        self._held.setdefault(pending.key, []).append(pending.request.id)
        pending.is_held = True
        return True

    def is_lifted_by(self, node: str, request_id: int, reply: ClientReply) -> bool:
        """Return whether a reply proves that a withdrawn overwrite has no effect still to come."""
        fence = self.by_request.get(request_id)
        is_definite = not isinstance(reply, Failed) or reply.kind != FailureKind.INDETERMINATE
        return fence is not None and fence.node == node and is_definite

    def lift(self, request_id: int) -> list[int]:
        """Remove a fence, and return the IDs of the writes that are no longer held, in order."""
        key = self.by_request.pop(request_id).key
        self._counts[key] -= 1
        if self._counts[key]:
            return []
        del self._counts[key]
        return self._held.pop(key, [])


def held_write_error() -> UnavailableError:
    """Return the error for a write that was still held at its deadline."""
    return UnavailableError(
        "an earlier, canceled write of this key may still be applied; this write was not sent",
        hint="retry with a timeout at least as long as that of the canceled write",
    )
