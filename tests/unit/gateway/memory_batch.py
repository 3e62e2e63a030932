"""An in-memory gateway whose requests complete when, and in the order that, a test chooses."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, cast

from kvctl.client.batch import Batch
from kvctl.client.request import Page
from kvctl.client.results import GetResult
from kvctl.gateway.command_context import GatewayContext
from kvctl.gateway.dispatch import COMMANDS, dispatch
from kvctl.gateway.session import RedisSession
from kvctl_node.causality.dvvset import EMPTY_OBJECT, StoredObject, encode_object
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.ring.partitioner import partition_of
from tests.cli.fake_client import CLUSTER_ID, stored_object

CONFIG = ClusterConfig(
    name="shop", cluster_id=CLUSTER_ID, nodes=tuple(NodeSpec(f"n{i}") for i in (1, 2, 3))
)
OnDone = Callable[[Any], None]
IN_FLIGHT = 3


class MemoryBatch:
    """A fake batch with a small in-flight limit. Requests stay in flight until `complete`."""

    def __init__(self) -> None:
        self.objects: dict[bytes, StoredObject] = {}
        self.failures: dict[bytes, StoreError] = {}
        self.in_flight: list[tuple[str, bytes, bytes | None, OnDone]] = []
        self.puts = 0
        self.gets = 0
        self.contexts: list[str | None] = []
        self.timeouts: list[float | None] = []
        self._expires_ms: dict[bytes, int | None] = {}
        """The expiry of each key's latest put."""

    @property
    def room(self) -> int:
        return IN_FLIGHT - len(self.in_flight)

    def check(self, key: bytes, value: bytes | None, *, context: str | None = None) -> None:
        if not key:
            raise InvalidRequestError("a key cannot be empty.")

    def get(self, key: bytes, *, timeout_s: float | None, on_done: OnDone, **_: object) -> None:
        self.timeouts.append(timeout_s)
        self.in_flight.append(("get", key, None, on_done))
        assert self.room >= 0

    def put(
        self,
        key: bytes,
        value: bytes | None,
        *,
        context: str | None,
        timeout_s: float | None,
        on_done: OnDone,
        expires_ms: int | None = None,
        **_: object,
    ) -> None:
        self._expires_ms[key] = expires_ms
        self.contexts.append(context)
        self.timeouts.append(timeout_s)
        self.in_flight.append(("put", key, value, on_done))
        assert self.room >= 0

    def delete(self, key: bytes, **options: Any) -> None:
        self.put(key, None, **options)

    def scan(
        self, cursor: tuple[int, bytes], prefix: bytes, *, limit: int, on_done: OnDone
    ) -> None:
        matches = sorted(
            (partition_of(key, CONFIG.partitions), key)
            for key, content in self.objects.items()
            if key.startswith(prefix) and content.siblings[0].value is not None
        )
        ahead = [position for position in matches if position > cursor]
        page = ahead[:limit]
        following = page[-1] if len(ahead) > limit else None
        result = Page([(key, b"") for _, key in page], following)
        on_done(SimpleNamespace(result=lambda: result))

    def complete(self, index: int = 0) -> None:
        """Execute one in-flight request and invoke its callback."""
        kind, key, value, on_done = self.in_flight.pop(index % len(self.in_flight))
        error = self.failures.get(key)
        if kind == "put":
            self.puts += 1
            if error is None:
                self.objects[key] = stored_object(value, expires_ms=[self._expires_ms[key]])
        else:
            self.gets += 1
        content = encode_object(self.objects.get(key, EMPTY_OBJECT))
        result = GetResult(key, content, cluster_id=CLUSTER_ID)
        on_done(SimpleNamespace(key=key, error=error, result=lambda: result))


class MemoryGateway:
    """A gateway without sockets that takes commands and returns the response bytes."""

    def __init__(self, password: bytes = b"") -> None:
        self.batch = MemoryBatch()
        self.store = GatewayContext(
            cast(Batch, self.batch), CONFIG, COMMANDS, port=6379, password=password
        )

    def session(self) -> RedisSession:
        number = len(self.store.sessions) + 1
        session = RedisSession(number, authenticated=not self.store.password)
        self.store.sessions[number] = session
        return session

    def send(self, session: RedisSession, *args: bytes) -> None:
        """Dispatch a command without waiting for its response."""
        dispatch(self.store, session, list(args))
        self.store.scheduler.submit()

    def complete_all(self) -> None:
        while self.batch.in_flight:
            self.batch.complete()
            self.store.scheduler.submit()

    def read_responses(self, session: RedisSession) -> bytes:
        """Return and clear the session's buffered output."""
        session.buffer_replies()
        data = bytes(session.unsent)
        session.unsent.clear()
        return data

    def execute(self, session: RedisSession, line: str | bytes) -> bytes:
        """Run one command to completion and return its response."""
        encoded = line.encode() if isinstance(line, str) else line
        self.send(session, *encoded.split())
        self.complete_all()
        return self.read_responses(session)
