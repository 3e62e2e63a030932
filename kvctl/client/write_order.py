"""The order of one client's writes of a key. Two means keep a write behind the earlier ones.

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

**The retry of an unfinished write** (see `dispatch`) needs both. It reads before it writes, so it
would replace a later write that reached its node meanwhile. Later writes are therefore held until
it is done. If it succeeds, the key stays pinned to its node until the first coordinator has had
time to notice the fault, so that the next write is not left unfinished there too.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from kvctl.client.connection import Connection
from kvctl.client.outcome import standing_reply
from kvctl.client.request import Pending
from kvctl.client.request_states import Event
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


class _Move(NamedTuple):
    """The node on which a key's unfinished write was finished."""

    node: str
    expires_at: float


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
        self._moved: dict[bytes, _Move] = {}
        self.finishing: dict[Pending, None] = {}
        """The unfinished writes whose retry is being routed or is in flight."""
        self.fences: dict[int, Fence] = {}
        """The fences, by the ID of the withdrawn request."""
        self.blocked_keys: Counter[bytes] = Counter()
        """The number of fences and unfinished writes of each key that has any."""
        self._held: dict[bytes, list[int]] = {}

    # ------------------------------------------------------------ pins

    def pin(self, pending: Pending) -> None:
        """If `pending` is a write, make later writes of its key follow it until it is done."""
        if self._must_pin(pending):
            self._pinned.setdefault(pending.key, {})[pending] = None
            self.is_pinning = True

    def repin(self, in_flight: Iterable[Pending], now: float, *, pins_all: bool) -> None:
        """Unpin the keys that have no write in flight. With `pins_all`, pin all the others."""
        self._pins_all = pins_all
        if not (pins_all or self.is_pinning):
            return
        self._moved = {key: move for key, move in self._moved.items() if now < move.expires_at}
        pinned: dict[bytes, dict[Pending, None]] = {}
        for pending in in_flight:
            if self._must_pin(pending):
                pinned.setdefault(pending.key, {})[pending] = None
        self._pinned = pinned
        self.is_pinning = pins_all or bool(pinned or self._moved)

    def _must_pin(self, pending: Pending) -> bool:
        return pending.writes and (
            self._pins_all
            or pending.key in self._pinned
            or pending.key in self._moved
            or pending in self.finishing
            or bool(pending.attempts.route)
        )

    def pinned_to(self, pending: Pending, replicas: Sequence[Connection]) -> Connection | None:
        """Return the one of `replicas` that has the newest write that `pending` must follow."""
        by_name = {replica.name: replica for replica in replicas}
        for other in self._writes_to_follow(pending):
            if other.node in by_name:
                return by_name[other.node]
        move = self._moved.get(pending.key) if pending.writes else None
        return None if move is None else by_name.get(move.node)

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

    # ------------------------------------------------------------ unfinished writes

    def begin_finishing(self, pending: Pending) -> None:
        """Hold the later writes of a key until this unfinished write is done."""
        self.finishing[pending] = None
        self.blocked_keys[pending.key] += 1
        self.pin(pending)

    def end_finished(self, pinned_until: float) -> list[int]:
        """Forget the unfinished writes that are done. Return the IDs of the writes to release."""
        released: list[int] = []
        for pending in [pending for pending in self.finishing if pending.done]:
            del self.finishing[pending]
            has_retry_failed = pending.failure is not None or (
                pending.reply is not None and pending.reply is standing_reply(pending)
            )
            if not has_retry_failed and pending.node is not None:
                self._moved[pending.key] = _Move(pending.node, pinned_until)
                self.is_pinning = True
            released += self._unblock(pending.key)
        return released

    def must_wait(self, pending: Pending) -> bool:
        """Return whether `pending` is a write of a key that has an unfinished write."""
        return any(other in self.finishing for other in self._writes_to_follow(pending))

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
        self.blocked_keys[pending.key] += 1

    def hold(self, pending: Pending) -> bool:
        """Hold a new request if it writes a blocked key. Return whether it is held."""
        if not (pending.writes and pending.key in self.blocked_keys):
            return False
        self._held.setdefault(pending.key, []).append(pending.request.id)
        pending.move(Event.KEY_BLOCKED)
        return True

    def is_lifted_by(self, node: str, request_id: int, reply: ClientReply) -> bool:
        """Return whether a reply proves that a withdrawn overwrite has no effect still to come."""
        fence = self.fences.get(request_id)
        is_definite = not isinstance(reply, Failed) or reply.kind != FailureKind.INDETERMINATE
        return fence is not None and fence.node == node and is_definite

    def lift(self, request_id: int) -> list[int]:
        """Remove a fence, and return the IDs of the writes that are no longer held, in order."""
        return self._unblock(self.fences.pop(request_id).key)

    def _unblock(self, key: bytes) -> list[int]:
        self.blocked_keys[key] -= 1
        if self.blocked_keys[key]:
            return []
        del self.blocked_keys[key]
        return self._held.pop(key, [])


def held_write_error() -> UnavailableError:
    """Return the error for a write that was still held at its deadline."""
    return UnavailableError(
        "an earlier write of this key, which was canceled or is being retried, may still be "
        "applied; this write was not sent",
        hint="retry with a timeout at least as long as that of the earlier write",
    )
