"""Simulated clients, which send one request at a time and retry like the client library.

Each attempt goes to one node. After a definite rejection, the client tries another node with the
same attempt number. After a timeout, it increments the attempt number; the nodes know each
attempt's deadline. Each client has its own wall clock.

A client allows a node to forward an overwrite if the node is not currently a replica of the key, so
`NOT_OWNER` rejections occur only during topology changes.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from kvctl.sim.hosts import WALL_START_MS
from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext
from kvctl_node.causality.context_token import encode_token
from kvctl_node.causality.dvvset import decode_context, decode_object, encode_context
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import (
    ClientExpiringPut,
    ClientGet,
    ClientPut,
    ClientReply,
    Failed,
    GetDone,
    PutDone,
    PutKind,
    RepairMode,
)
from tests.simulation.options import Action

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

ATTEMPT_SHARE = 0.5
ATTEMPT_S_MIN = 0.1
REJECTIONS_MAX = 5
LATENCY_S = 0.0005
TTLS_MS = (-60_000, 1, 50, 300, 2_000, 60_000)
"""A negative TTL stands for an absolute expiry in the past."""

_RETRYABLE_FAILURES = (FailureKind.UNAVAILABLE, FailureKind.OVERLOADED)
_KINDS = {
    Action.OVERWRITE: PutKind.OVERWRITE,
    Action.BLIND: PutKind.BLIND,
    Action.CONTEXT: PutKind.CONTEXT,
    Action.READ_MODIFY_WRITE: PutKind.CONTEXT,
}


def can_outlive_node(request: ClientGet | ClientPut) -> bool:
    """Return True if this attempt can supersede a later write after its node has crashed."""
    is_overwrite = isinstance(request, ClientPut) and request.kind == PutKind.OVERWRITE
    return is_overwrite and request.may_forward


class Client:
    """A client that sends requests until the run's action budget is exhausted."""

    def __init__(self, number: int, cluster: Simulation) -> None:
        self.number = number
        self.idle = False
        """Whether the client has finished."""
        self._cluster, self._options = cluster, cluster.options
        self._rng = random.Random(f"{self._options.seed} client {number}")
        skew_ms = self._options.timing.clock_skew_ms // 2
        self._ahead_ms = self._rng.randint(-skew_ms, skew_ms) if self._options.skewed else 0
        self._contexts: dict[bytes, CausalContext] = {}
        self._sequence = 0
        self._request: ClientGet | ClientPut | None = None
        self._via = ""
        self._deadline_s = 0.0
        self._rejected_by: list[str] = []
        self._timed_out_at = ""
        self._on_read: Callable[[bytes | None], None] | None = None
        """The callback for the current read. It receives the content, or None if the read failed.
        """

    # ------------------------------------------------------------ Actions

    def schedule_next(self) -> None:
        """Schedule the next action after a random think time."""
        wait_s = self._rng.expovariate(1 / self._options.think_s)
        self._cluster.time.after(wait_s, self._act)

    def _act(self) -> None:
        if not self._cluster.take_action():
            self.idle = True
            return
        actions = self._options.actions
        action = self._rng.choices(list(actions), list(actions.values()))[0]
        key = f"k{self._rng.randint(1, self._options.keys)}".encode()
        if action in (Action.GET, Action.BLOCKING_GET):
            self._get(key, blocking=action is Action.BLOCKING_GET)
        elif action is Action.READ_MODIFY_WRITE:
            self._get(key, blocking=False, then=lambda content: self._modify(key, content))
        elif action is Action.DELETE:
            kind = PutKind.CONTEXT if self._rng.random() < 0.5 else PutKind.OVERWRITE
            self._put(key, kind, delete=True)
        else:
            self._put(key, _KINDS[action], delete=False)

    def _modify(self, key: bytes, content: bytes | None) -> None:
        if content is None:
            self.schedule_next()
        else:
            self._put(key, PutKind.CONTEXT, delete=False)

    # ------------------------------------------------------------ Requests

    def _get(
        self, key: bytes, *, blocking: bool, then: Callable[[bytes | None], None] | None = None
    ) -> None:
        r = self._options.quorum.r
        if self._rng.random() < 0.2:
            r = self._rng.randint(1, self._options.quorum.n)
        if self._options.centers:
            r = self._rng.choice(
                [ConsistencyLevel.LOCAL, ConsistencyLevel.LOCAL, ConsistencyLevel.EACH, r]
            )
        self._on_read = then
        repair = RepairMode.BLOCKING if blocking else RepairMode.ASYNC
        self._submit(ClientGet(self._cluster.next_id(), key, 0, r=r, repair=repair))

    def _put(self, key: bytes, kind: PutKind, *, delete: bool) -> None:
        self._sequence += 1
        seen = self._contexts.get(key, EMPTY_CONTEXT) if kind is PutKind.CONTEXT else EMPTY_CONTEXT
        w = self._options.quorum.w
        if self._rng.random() < 0.2:
            w = self._rng.randint(w if self._options.expendable else 1, self._options.quorum.n)
        if self._options.centers:
            w = self._rng.choice(
                [ConsistencyLevel.LOCAL, ConsistencyLevel.LOCAL, ConsistencyLevel.EACH, w]
            )
        now_s = self._cluster.time.time_s
        value = None if delete else f"v{self.number}.{self._sequence}".encode()
        build: Callable[..., ClientPut] = ClientPut
        ttl_share = self._options.ttl_share
        if ttl_share and not delete and self._rng.random() < ttl_share:
            expires_ms = self._wall_ms(now_s) + self._rng.choice(TTLS_MS)
            build = partial(ClientExpiringPut, expires_ms=expires_ms)
        self._submit(
            build(
                id=self._cluster.next_id(),
                key=key,
                value=value,
                kind=kind,
                deadline_ms=0,
                client=self.number,
                sequence=self._sequence,
                started_ms=self._wall_ms(now_s),
                context=encode_token(encode_context(seen), cluster_id="simulation", key=key),
                w=w,
                may_forward=kind is not PutKind.OVERWRITE,
            )
        )

    def _wall_ms(self, time_s: float) -> int:
        return WALL_START_MS + int(time_s * 1000) + self._ahead_ms

    def _submit(self, request: ClientGet | ClientPut) -> None:
        self._request = request
        self._rejected_by = []
        self._timed_out_at = ""
        self._deadline_s = self._cluster.time.time_s + self._options.timeout_s
        self._attempt()

    def _attempt(self) -> None:
        """Send the request to a node, with a share of the remaining time as its deadline."""
        request = self._request
        assert request is not None
        now_s = self._cluster.time.time_s
        contact_points = self._eligible_nodes(self._cluster.contact_points())
        names = [name for name in contact_points if name not in self._rejected_by]
        self._via = self._rng.choice(names or self._eligible_nodes(self._cluster.members()))
        left_s = self._deadline_s - now_s
        skew_s = self._options.timing.clock_skew_ms / 1000
        attempt_s, node_s = left_s * ATTEMPT_SHARE, left_s * ATTEMPT_SHARE - skew_s
        if node_s < ATTEMPT_S_MIN:
            attempt_s = node_s = left_s
        if isinstance(request, ClientPut) and self._via not in self._cluster.replicas_of(
            request.key
        ):
            request = msgspec.structs.replace(request, may_forward=True)
        # Unlike the real client, use a new ID for each attempt so that stale replies can be
        # recognized.
        request = msgspec.structs.replace(
            request, id=self._cluster.next_id(), deadline_ms=self._wall_ms(now_s + node_s)
        )
        self._request = request
        self._cluster.submit(self._via, request, self)
        ends_s = now_s + attempt_s
        self._cluster.time.at(ends_s, lambda: self._on_timeout(request.id))

    def _eligible_nodes(self, names: list[str]) -> list[str]:
        """Restrict the retry of a timed-out `local` put to the data center that received it."""
        request, timed_out_at = self._request, self._timed_out_at
        if not (
            timed_out_at and isinstance(request, ClientPut) and request.w == ConsistencyLevel.LOCAL
        ):
            return names
        dc_of = self._options.dc_of
        return [name for name in names if dc_of(name) == dc_of(timed_out_at)]

    def _on_timeout(self, request_id: int) -> None:
        request = self._request
        if request is None or request.id != request_id:
            return
        self._timed_out_at = self._timed_out_at or self._via
        if self._cluster.time.time_s >= self._deadline_s - ATTEMPT_S_MIN:
            self._fail()
            return
        if isinstance(request, ClientPut):
            self._request = msgspec.structs.replace(request, attempt=request.attempt + 1)
        self._attempt()

    def on_disconnect(self, name: str) -> None:
        """Handle a lost connection by retrying, unless the attempt can outlive its node."""
        request = self._request
        if request is None or self._via != name:
            return
        if not can_outlive_node(request):
            self._cluster.time.after(LATENCY_S, lambda: self._on_timeout(request.id))

    # ------------------------------------------------------------ Responses

    def on_reply(self, reply: ClientReply) -> None:
        """Handle a reply, ignoring replies to abandoned attempts."""
        request = self._request
        if request is None or reply.id != request.id:
            return
        if isinstance(reply, Failed):
            self._on_failed(reply)
            return
        self._request = None
        if isinstance(reply, PutDone):
            self._contexts[request.key] = decode_context(reply.context)
            self.schedule_next()
        else:
            assert isinstance(reply, GetDone), reply
            self._on_get_done(request.key, reply.content)

    def _on_failed(self, failed: Failed) -> None:
        if failed.kind == FailureKind.NOT_OWNER:
            self._request = msgspec.structs.replace(self._request, may_forward=True)
            self._attempt()
            return
        self._rejected_by.append(self._via)
        time_left = self._cluster.time.time_s < self._deadline_s - ATTEMPT_S_MIN
        if (
            failed.kind in _RETRYABLE_FAILURES
            and len(self._rejected_by) < min(REJECTIONS_MAX, self._options.nodes)
            and time_left
        ):
            self._attempt()
        else:
            self._fail()

    def _fail(self) -> None:
        self._request = None
        self._finish_action(None)

    def _on_get_done(self, key: bytes, content: bytes) -> None:
        self._contexts[key] = decode_object(content).context if content else EMPTY_CONTEXT
        self._finish_action(content)

    def _finish_action(self, content: bytes | None) -> None:
        callback, self._on_read = self._on_read, None
        if callback is None:
            self.schedule_next()
        else:
            callback(content)
