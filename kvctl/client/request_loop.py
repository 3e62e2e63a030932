"""The loop that moves requests: send what is queued, wait once, take in every answer, sweep.

One pass (`turn`):

1. `flush`: everything queued for a node leaves in one frame, unless it waits for more requests;
2. poll all sockets once;
3. drain every socket that has something; an answer finishes its request;
4. monitors: a broken connection gives back what it had, unsent requests as they were, sent ones
   as attempts without an answer;
5. a few times a second, a sweep over all requests instead of a timer for each: deadlines, nodes
   that stay silent, connections that do not come about, and in long-lived use the `upkeep`. What
   was gathered leaves then at the latest.

Nothing happens between passes: the loop runs while somebody waits (`wait`) or submits into a full
batch. It belongs to one thread. In a forked child it connects again.

**No attempt of an overwrite should act after its success**: it could replace what is written next.
So it may be forwarded only after some node has said that it must. If the node that is asked dies
after that, the retry waits until the attempt has expired. And if a node answers that was late
before, the success waits until the retry is answered or has expired.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from threading import get_ident

from kvctl.client.clock import ClientClock, monotonic
from kvctl.client.connection import Connection, ConnectionState, Wiring
from kvctl.client.fork_safety import error_of_second_user
from kvctl.client.request import (
    Pending,
    error_of_lost_answer,
    error_of_refusal,
    error_of_silence,
    may_try_another,
)
from kvctl.client.routing import CONNECT_PATIENCE_S, CROWDED_FROM, FAILED_BEFORE, Router
from kvctl.client.sockets import NodeSockets
from kvctl.client.topology_refresh import Upkeep
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import FailureKind, InvalidRequestError, ProtocolError, StoreError
from kvctl_node.protocol.client_messages import ClientReply, Failed, PutsDone

SWEEP_INTERVAL_S = 0.05
REFUSALS_MAX = 5
"""Refusals by different nodes after which a request fails."""


class RequestLoop:
    """The requests that one client has in flight: where each goes next, and how it ends."""

    def __init__(
        self, config: ClusterConfig, sockets: NodeSockets, *, dc: str | None = None
    ) -> None:
        """`dc`: the data center that the client is in. Raises `InvalidRequestError`."""
        self.cluster_id = config.cluster_id
        self._skew_s = config.timing.clock_skew_ms / 1000
        self.clock = ClientClock(skew_s=self._skew_s)
        self._in_flight: dict[int, Pending] = {}
        self._settled: deque[Pending] = deque()
        """Finished, and called back at the end of the pass."""
        self.remembered: deque[Pending] | None = None
        """The last requests, whatever became of them, where somebody wants to tell of them."""
        self._last_id = 0
        self._sweep_at = 0.0
        self._turned_by = 0  # the thread in which a pass is under way
        self.closed = False
        """Whether `close` was called."""
        self.router = Router(config, dc, random.Random())
        self._wiring = Wiring(
            sockets, config.limits.frame_bytes_max // 2, self.router.forget_health
        )
        self.upkeep = Upkeep(self)
        """The map, and nodes that are gone or silent; for long-lived use."""
        for spec in config.nodes:
            self.add_connection(spec.name, spec.client_endpoint)

    # ------------------------------------------------------------ for the client and batches

    def next_id(self) -> int:
        """A number for the next request: its wire id and its sequence."""
        self._last_id += 1
        return self._last_id

    def number_next(self, number: int) -> None:
        """Give the next request this number, or a higher one if it is taken."""
        self._last_id = max(self._last_id, number - 1)

    def submit(self, pending: Pending) -> None:
        """Send the request in the next pass. It may fail at once, if nobody can be asked."""
        if self.closed:
            raise _error_of_closed_client()
        number = pending.request.id
        self._in_flight[number] = pending
        if self.remembered is not None:
            self.remembered.append(pending)
        if pending.via is None:
            connection = self.router.quick(pending, number)
            if connection is not None:
                pending.node = connection.name
                connection.unsent.append(pending)
                return
        self._assign(pending, pending.started_at)

    def refuse(self, pending: Pending, error: StoreError) -> None:
        """Fail a request that was not submitted, as if it had been; it is never sent."""
        self._in_flight[pending.request.id] = pending
        self._fail(pending, error, monotonic())

    def wait(self, pending: Pending) -> None:
        """Turn until `pending` is done. Not from within a callback."""
        while not pending.done:
            self.turn()

    def turn(self, *, blocks: bool = True) -> None:
        """One pass; as a rule it blocks until something arrives or the next sweep is due."""
        if self.closed:
            raise _error_of_closed_client()
        if self._turned_by:
            raise error_of_second_user(self._turned_by)
        self._turned_by = get_ident()
        try:
            self._turn(blocks)
        finally:
            self._turned_by = 0

    def wake_on(self, descriptor: int) -> None:
        """Let a pass end when there is something to read here, too. Idempotent."""
        self._wiring.poll.add(descriptor)

    def catch_up(self, *, waits: bool = False) -> None:
        """Notice what happened while nobody turned the loop: a node that was restarted meanwhile is
        asked anew, not taken for gone. Does not block. `waits`: a request follows that is waited
        for. Raises `InvalidRequestError` in a second thread, and if it waits in a callback.
        """
        if self._turned_by:
            if waits or self._turned_by != get_ident():
                raise error_of_second_user(self._turned_by)
        elif self._wiring.by_descriptor:
            self.turn(blocks=False)

    def renew_map(self) -> None:
        """Ask for the map, since members may have changed. Waits for it, but not in a callback."""
        self.upkeep.renew_map(monotonic())
        if not self._turned_by:
            self.upkeep.await_map()

    def begin_anew(self) -> None:
        """In a forked child: sockets, and answers to come, are the parent's."""
        self._wiring.begin_anew()
        self._turned_by = 0
        for name, connection in list(self.router.connections.items()):
            self.add_connection(name, connection.endpoint)
        self.router.wanted.clear()
        self.router.forget_health()
        why = "the request was sent before a fork, so the parent process receives the response"
        for pending in list(self._in_flight.values()):
            self._fail(pending, error_of_lost_answer(pending, why), monotonic())

    def abandon(self, settled_by: Callable[[Pending], None]) -> None:
        """End the requests of a batch that nobody waits for any more; answers are ignored."""
        for pending in (*self._settled, *self._in_flight.values()):
            if pending.on_settled == settled_by:
                self._in_flight.pop(pending.request.id, None)
                self._take_back(pending)
                pending.abandon("an exception ended the batch before the response arrived")

    def add_connection(self, name: str, endpoint: str) -> None:
        """Know a node, without connecting to it yet."""
        self.router.connections[name] = Connection(name, endpoint, self._wiring)

    def close(self) -> None:
        """Close all sockets. Requests in flight fail. Idempotent."""
        self.closed = True
        for pending in (*self._settled, *self._in_flight.values()):
            pending.abandon("the client was closed before the response arrived")
        now = monotonic()
        for connection in self.router.connections.values():
            connection.close(now)
        self._wiring.sockets.close_all()

    # ------------------------------------------------------------ one pass

    def _turn(self, blocks: bool) -> None:
        began = monotonic()
        if began - self._sweep_at > SWEEP_INTERVAL_S:
            self._make_up_for_standstill(began)
        if self.router.wanted:
            self._connect_wanted()
        if len(self._in_flight) >= CROWDED_FROM:  # else the sweep notes that a crowd is gone
            self.router.note_crowds()
        for one in self.router.connections.values():
            if one.unsent and one.state is ConnectionState.READY and not one.gathers:
                one.flush()
        wait_s = self._sweep_at - monotonic() if blocks and not self._settled else 0.0
        ready = self._wiring.poll.wait(int(wait_s * 1000) + 1 if wait_s > 0.0 else 0)
        now = monotonic()
        changed: list[Connection] = []
        for descriptor in ready:
            connection = self._wiring.by_descriptor.get(descriptor)
            if connection is None:
                continue  # broke a moment ago, in this very pass, or is what only wakes us
            if descriptor != connection.descriptor:
                changed.append(connection)
                continue
            if connection.waits_to_send:
                connection.flush_if_room(now)
            self._drain(connection, now)
        for connection in changed:
            failure = connection.read_monitor()
            if failure:
                self._drain(connection, now)
                self._break(connection, failure, now)
        if now >= self._sweep_at:
            self._sweep(now)
            self._sweep_at = now + SWEEP_INTERVAL_S
        self._call_back()

    def _make_up_for_standstill(self, now: float) -> None:
        """Nobody has turned the loop since the sweep was due. What waited to be sent meanwhile gets
        that time back, or a batch that is filled slowly would expire before it leaves."""
        for connection in self.router.connections.values():
            for pending in connection.unsent:
                if not pending.unanswered_by:
                    pending.postpone(now - max(self._sweep_at, pending.started_at))

    def _call_back(self) -> None:
        """Last in a pass, so that a callback that raises leaves nothing half done."""
        settled = self._settled
        while settled:
            pending = settled.popleft()
            if pending.on_settled is not None:
                pending.on_settled(pending)
            if pending.on_done is not None:
                pending.on_done(pending)

    def _drain(self, connection: Connection, now: float) -> None:
        """Take in what has come. HOT PATH."""
        try:
            while (replies := connection.receive()) is not None:
                for reply in replies:
                    if type(reply) is PutsDone:
                        for number in reply.ids:
                            self._take(connection, number, reply.done, now)
                    else:
                        self._take(connection, reply.id, reply, now)
        except ProtocolError:
            self._break(connection, "sent a malformed response", now)

    def _take(self, connection: Connection, number: int, reply: ClientReply, now: float) -> None:
        """Take in the reply to one request. HOT PATH."""
        pending = self._in_flight.get(number)
        if pending is None:
            return  # the answer to an attempt that was given up; the request is finished
        if type(reply) in pending.answer:
            pending.reply = reply
            if connection.name not in pending.late or not pending.overwrites:
                self._finish(pending, now)
        elif type(reply) is not Failed:
            self._break(connection, "sent a response of the wrong type", now)
        elif connection.name == pending.node and pending.reply is None:
            # By a node that is no longer waited for it would say nothing about the others.
            self._on_failed(pending, reply, now)

    def _on_failed(self, pending: Pending, failed: Failed, now: float) -> None:
        if failed.kind == FailureKind.NOT_OWNER and pending.may_forward:
            return  # this answers an earlier attempt
        self._take_back(pending)  # the refusal of an earlier attempt may have queued it again
        if failed.kind == FailureKind.NOT_OWNER:
            pending.allow_forwarding()
            self._assign(pending, now)
            return
        if failed.wall_ms and self._was_wrong(pending, failed.wall_ms):
            self._assign(pending, now)
            return
        if may_try_another(failed):
            if pending.refusal is not None and self.router.is_far(pending.node or ""):
                failed = pending.refusal  # what is out of reach from there may well be near
            if len(pending.avoided) < REFUSALS_MAX - 1 and self.router.others_left(pending):
                assert pending.node is not None
                pending.refusal = failed
                pending.avoided = (*pending.avoided, pending.node)
                self._assign(pending, now)
                return
        self._fail(pending, error_of_refusal(pending, failed), now)

    def _was_wrong(self, pending: Pending, wall_ms: int) -> bool:
        """Whether a request was refused for a wrong clock here, and not for its age. If so, what is
        under way is stamped again for its next attempt."""
        wrong_s = self.clock.learn(wall_ms)
        if wrong_s:
            for each in self._in_flight.values():
                each.shift_clock(int(wrong_s * 1000))
        return pending.fits(wall_ms, skew_ms=int(self._skew_s * 1000))

    def _finish(self, pending: Pending, now: float) -> None:
        del self._in_flight[pending.request.id]
        pending.done = True
        pending.finished_at = now
        if pending.on_settled is not None or pending.on_done is not None:
            self._settled.append(pending)

    def _fail(self, pending: Pending, error: StoreError, now: float) -> None:
        pending.error = error
        self._finish(pending, now)

    # ------------------------------------------------------------ choosing and losing nodes

    def _assign(self, pending: Pending, now: float) -> None:
        """Queue the request at the best node there is; fail it if none will ever do."""
        connection = self.router.choose(pending, now)
        while connection is not None and connection.socket is None and not connection.open(now):
            connection = self.router.choose(pending, now)
        if connection is None:
            pending.node = None
            self._without_node(pending, now)
            return
        pending.node = connection.name
        pending.begin_attempt(now, self.clock, skew_s=self._skew_s)
        connection.unsent.append(pending)

    def _without_node(self, pending: Pending, now: float) -> None:
        """Nobody is left to ask. A put that may have been applied waits for a node to come back
        until its deadline, because its answer is worth having; anything else ends here.
        """
        worth_waiting = pending.writes and pending.unanswered_by
        if not worth_waiting or pending.refusal is not None:
            circumstances = self.router.circumstances(pending)
            self._fail(pending, error_of_silence(pending, False, circumstances), now)

    def _break(self, connection: Connection, failure: str, now: float) -> None:
        """The connection is gone: requests it had not taken are as good as new, those it had are
        attempts without an answer."""
        if connection.socket is None:
            return
        fresh = {pending.request.id for pending in connection.unsent}
        connection.unsent = []
        connection.close(now, failure)
        self.upkeep.doubt_map(now)
        lost = [one for one in self._in_flight.values() if one.node == connection.name]
        for pending in lost:
            if pending.done:
                continue
            if pending.request.id not in fresh:
                pending.give_up_attempt()
                if pending.overwrites and pending.may_forward:
                    pending.node, pending.retry_at = None, pending.attempt_ends
                    continue
            self._assign(pending, now)

    def _connect_wanted(self) -> None:
        now = monotonic()
        for connection in self.router.wanted:
            if connection.state is ConnectionState.IDLE:
                connection.open(now)
        self.router.wanted.clear()

    # ------------------------------------------------------------ the sweep

    def _sweep(self, now: float) -> None:
        for pending in list(self._in_flight.values()):
            if pending.done:
                continue
            if pending.reply is not None and now >= pending.attempt_ends:
                self._take_back(pending)  # it has succeeded late, and its retry has expired
                self._finish(pending, now)
            elif now >= pending.deadline:
                self._on_deadline(pending, now)
            elif pending.node is None:
                if now >= pending.retry_at:
                    self._assign(pending, now)
            elif now >= pending.attempt_ends:
                self._on_attempt_over(pending, now)
        self.router.count_under_way(self._in_flight.values())
        self.router.note_crowds()
        for connection in list(self.router.connections.values()):
            if (
                connection.unsent
                and connection.state is ConnectionState.CONNECTING
                and now - connection.changed_at >= CONNECT_PATIENCE_S
            ):
                self._move_unsent(connection, now)
            if connection.unsent and connection.state is ConnectionState.READY:
                connection.flush()
        self.upkeep.on_sweep(now)

    def _on_deadline(self, pending: Pending, now: float) -> None:
        connection = self.router.asked(pending)
        sent = connection is not None and not self._take_back(pending)
        if sent and connection is not None:
            connection.note_silence()
        error = error_of_silence(pending, sent, self.router.circumstances(pending))
        self._fail(pending, error, now)

    def _on_attempt_over(self, pending: Pending, now: float) -> None:
        """The node had its part of the time: ask another one, if there is one."""
        connection = self.router.asked(pending)
        assert connection is not None
        if pending in connection.unsent:
            # The connection does not come about; `_move_unsent` looks for another one.
            pending.begin_attempt(now, self.clock, skew_s=self._skew_s)
            return
        connection.note_silence()
        other = self.router.choose(pending, now, besides=connection)
        if other is None and not pending.writes:
            pending.attempt_ends = pending.deadline
            return
        # A put without another node goes to the same one again: its last attempt has expired.
        pending.give_up_attempt()
        pending.late = (*pending.late, connection.name)
        if other is not None:
            pending.avoided = (*pending.avoided, connection.name)
        self._assign(pending, now)

    def _move_unsent(self, connection: Connection, now: float) -> None:
        for pending in list(connection.unsent):
            other = self.router.choose(pending, now, besides=connection, rank_max=FAILED_BEFORE)
            if other is not None:
                connection.unsent.remove(pending)
                self._assign(pending, now)

    def _take_back(self, pending: Pending) -> bool:
        """Remove the request from its connection's queue; False if it was sent already."""
        connection = self.router.asked(pending)
        if connection is None or pending not in connection.unsent:
            return False
        connection.unsent.remove(pending)
        return True


def _error_of_closed_client() -> InvalidRequestError:
    return InvalidRequestError(
        "the client is closed", hint="create a new client with `kvctl.connect()`"
    )
