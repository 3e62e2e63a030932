"""The order of one client's writes of a key. Two rules keep a write behind the earlier ones.

**A pin makes it take the same node.** Two overwrites of a key that are in flight through different
coordinators can leave siblings. Writes normally meet on the key's first replica, and need no
bookkeeping. While a node is slow (`detours`), or once a write has been given a route
(`primary_search`), a write instead follows any unanswered write of its key. That holds in both
directions: the key stays with a slow node, and it stays with the substitute after the slow node has
recovered. Of several unanswered writes, the newest decides, because the older ones move one by one
as they time out, and the key would move with each.

**A fence makes it wait.** A caller can stop waiting at any time: a task is canceled, a signal
interrupts a call, or an exception ends a batch. The attempt that was already sent remains valid
until its deadline. A stalled node could apply it after the client's next write of the key was
acknowledged, and an overwrite replaces whatever it finds.

A withdrawn overwrite therefore leaves a fence on its key. Later writes of that key are held until
the attempt has a definite response or has expired, which is the rule for retries too. The same
goes for an update of a counter or a set, and for any write to a linearizable key. Other kinds of
write need no fence, because they cannot replace a version that their caller has not seen.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from kvctl.client.connection import Connection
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


class WriteOrder:
    """One client's pins and fences. Both are empty while the cluster is healthy."""

    def __init__(self) -> None:
        self.is_pinning = False
        """Whether a new write may have to be pinned. If not, the router skips `pin`."""
        self._pins_all = False
        self._pinned: dict[bytes, dict[Pending, None]] = {}
        """The writes of each key that were unanswered at the last `repin`, or submitted since.

        They are in the order of submission, which a retry does not change.
        """
        self.fences: dict[int, Fence] = {}
        """The fences, by the ID of the withdrawn request."""
        self._counts: Counter[bytes] = Counter()
        self._held: dict[bytes, list[int]] = {}

    # ------------------------------------------------------------ pins

    def pin(self, pending: Pending) -> None:
        """If `pending` is a write, make later writes of its key follow it until it is done."""
        if self._must_pin(pending):
            self._pinned.setdefault(pending.key, {})[pending] = None
            self.is_pinning = True

    def repin(self, in_flight: Iterable[Pending], *, pins_all: bool) -> None:
        """Unpin the keys that have no write in flight. With `pins_all`, pin all the others."""
        self._pins_all = pins_all
        if not (pins_all or self.is_pinning):
            return
        pinned: dict[bytes, dict[Pending, None]] = {}
        for pending in in_flight:
            if self._must_pin(pending):
                pinned.setdefault(pending.key, {})[pending] = None
        self._pinned = pinned
        self.is_pinning = pins_all or bool(pinned)

    def _must_pin(self, pending: Pending) -> bool:
        return pending.writes and (
            self._pins_all or pending.key in self._pinned or bool(pending.attempts.route)
        )

    def pinned_to(self, pending: Pending, replicas: Sequence[Connection]) -> Connection | None:
        """Return the one of `replicas` that has the newest write that `pending` must follow."""
        for other in self._writes_to_follow(pending):
            for replica in replicas:
                if replica.name == other.node:
                    return replica
        return None

    def rerouted_to(self, pending: Pending) -> str | None:
        """Return the node that has the newest such write among those that were given a route."""
        for other in self._writes_to_follow(pending):
            if other.attempts.route and other.node:
                return other.node
        return None

    def _writes_to_follow(self, pending: Pending) -> Iterator[Pending]:
        """Yield the key's other unanswered writes, newest first, if `pending` is a write."""
        if pending.writes:
            for other in reversed(self._pinned.get(pending.key, {})):
                if other is not pending and not other.done:
                    yield other

    # ------------------------------------------------------------ fences

    def add_fence(self, pending: Pending, *, sent: bool) -> None:
        """Fence a withdrawn request's key if needed. `sent` describes its current attempt."""
        if not pending.is_ordered or not (sent or pending.attempts.unanswered):
            return
        self.fences[pending.request.id] = Fence(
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
        fence = self.fences.get(request_id)
        is_definite = not isinstance(reply, Failed) or reply.kind != FailureKind.INDETERMINATE
        return fence is not None and fence.node == node and is_definite

    def lift(self, request_id: int) -> list[int]:
        """Remove a fence, and return the IDs of the writes that are no longer held, in order."""
        key = self.fences.pop(request_id).key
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
