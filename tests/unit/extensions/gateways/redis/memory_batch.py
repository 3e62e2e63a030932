"""An in-memory gateway whose requests complete when, and in the order that, a test chooses."""

from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any, cast

import pytest

from kvctl.client.batch import Batch
from kvctl.client.request import Page
from kvctl.client.results import GetResult
from kvctl.extensions.gateways.redis.block import Attempt
from kvctl.extensions.gateways.redis.command_context import GatewayContext
from kvctl.extensions.gateways.redis.dispatch import COMMANDS, dispatch
from kvctl.extensions.gateways.redis.lua_interpreter import LuaInterpreter
from kvctl.extensions.gateways.redis.session import RedisSession
from kvctl.extensions.gateways.redis.snapshot import run_attempt
from kvctl.gateway.settings import Access
from kvctl_node.causality.context_token import decode_token, token_from_text
from kvctl_node.causality.crdt import Updated, Updater
from kvctl_node.causality.dvvset import EMPTY_OBJECT, StoredObject, encode_object
from kvctl_node.causality.register import NO_PROPOSAL, Proposal, revision_of, to_proposal
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.coordinator.linearizable.writes import Write
from kvctl_node.errors import ConditionFailedError, InvalidRequestError, StoreError
from kvctl_node.ring.partitioner import partition_of
from tests.cli.fake_client import CLUSTER_ID, stored_object

CONFIG = ClusterConfig(
    name="shop",
    cluster_id=CLUSTER_ID,
    nodes=tuple(NodeSpec(f"n{i}") for i in (1, 2, 3)),
    linearizable=("lin",),
)
OnDone = Callable[[Any], None]
IN_FLIGHT = 3


class MemoryBatch:
    """A fake batch with a small in-flight limit. Requests stay in flight until `complete`.

    Keys that start with `lin` are linearizable. Conditions and updates follow the node's own rules.
    """

    now_ms: Callable[[], int]

    def __init__(self) -> None:
        self.objects: dict[bytes, StoredObject] = {}
        self.failures: dict[bytes, StoreError] = {}
        self.in_flight: list[tuple[bool, bytes, Callable[[], Any], OnDone]] = []
        self.puts = 0
        self.gets = 0
        self.contexts: list[str | None] = []
        self.timeouts: list[float | None] = []
        self.quorums: set[tuple[int | None, int | None]] = set()
        """The R and W of the requests."""
        self.stale_choices: set[bool | None] = set()
        """The `allow_stale` options of the gets."""
        self._revision = 0

    @property
    def room(self) -> int:
        return IN_FLIGHT - len(self.in_flight)

    def check(self, key: bytes, value: bytes | None, *, context: str | None = None) -> None:
        if not key:
            raise InvalidRequestError("a key cannot be empty.")

    def get(self, key: bytes, *, allow_stale: bool | None = None, **options: Any) -> None:
        self.stale_choices.add(allow_stale)
        self._submit(False, key, partial(self._read, key), **options)

    def put(
        self,
        key: bytes,
        value: bytes | None,
        *,
        context: str | None = None,
        ttl_s: float | None = None,
        expires_ms: int | None = None,
        if_absent: bool = False,
        **options: Any,
    ) -> None:
        self.contexts.append(context)
        if ttl_s is not None:
            expires_ms = self.now_ms() + round(ttl_s * 1000)
        revision = 0 if if_absent else None
        if context is not None:
            seen = decode_token(token_from_text(context), cluster_id=CLUSTER_ID, key=key)
            revision = revision_of(seen)
        write = Write(value, expires_ms, revision)
        self._submit(True, key, partial(self.write, key, write), **options)

    def delete(self, key: bytes, **options: Any) -> None:
        self.put(key, None, **options)

    def increment(self, key: bytes, by: int, **options: Any) -> None:
        if key.startswith(b"lin"):
            self._submit(True, key, partial(self.write, key, Write(None, None, by=by)), **options)
        else:
            self._update(key, lambda updater: updater.increment(by), options)

    def set_add(self, key: bytes, *elements: bytes, **options: Any) -> None:
        self._update(key, lambda updater: updater.add(elements, bytes_max=100), options)

    def set_remove(self, key: bytes, *elements: bytes, **options: Any) -> None:
        self._update(key, lambda updater: updater.remove(elements), options)

    def write(self, key: bytes, write: Write) -> SimpleNamespace | None:
        """Apply a write at once, as a client that bypasses the gateway would."""
        if not key.startswith(b"lin"):
            self.objects[key] = stored_object(write.value, expires_ms=[write.expires_ms])
            return None
        current = to_proposal(self.objects[key]) if key in self.objects else NO_PROPOSAL
        try:
            value, expires_ms = write.resolve(current)
        except ConditionFailedError as error:
            error.value = current.value
            raise
        self._revision += 1
        proposal = Proposal(self._revision, self._revision, value, (0, 0), 1, expires_ms)
        self.objects[key] = proposal.client_view()
        if value is None:
            del self.objects[key]
        return SimpleNamespace(total=write.by is not None and int(value or 0))

    def _read(self, key: bytes) -> GetResult:
        content = encode_object(self.objects.get(key, EMPTY_OBJECT))
        return GetResult(key, content, cluster_id=CLUSTER_ID, is_linearizable=key[:3] == b"lin")

    def _update(self, key: bytes, apply: Callable[[Updater], Updated], options: Any) -> None:
        def execute() -> SimpleNamespace:
            updated = apply(Updater(self.objects.get(key, EMPTY_OBJECT), "n1#1", 1, None))
            self.objects[key] = updated.stored
            return SimpleNamespace(total=updated.result, changed=updated.result)

        self._submit(True, key, execute, **options)

    def _submit(
        self,
        is_write: bool,
        key: bytes,
        execute: Callable[[], Any],
        *,
        timeout_s: float | None,
        on_done: OnDone,
        r: int | None = None,
        w: int | None = None,
    ) -> None:
        self.quorums.add((r, w))
        self.timeouts.append(timeout_s)
        self.in_flight.append((is_write, key, execute, on_done))
        assert self.room >= 0

    def scan(
        self, cursor: tuple[int, bytes], prefix: bytes, *, limit: int, on_done: OnDone
    ) -> None:
        assert self.room, "a real batch would block the gateway"
        matches = sorted(
            (partition_of(key, CONFIG.partitions), key)
            for key, content in self.objects.items()
            if key.startswith(prefix) and not content.deleted
        )
        ahead = [position for position in matches if position > cursor]
        page = ahead[:limit]
        following = page[-1] if len(ahead) > limit else None
        result = Page([(key, encode_object(self.objects[key])) for _, key in page], following)
        on_done(SimpleNamespace(error=None, result=lambda: result))

    def complete(self, index: int = 0) -> None:
        """Execute one in-flight request and invoke its callback."""
        is_write, key, execute, on_done = self.in_flight.pop(index % len(self.in_flight))
        self.puts += is_write
        self.gets += not is_write
        result, error = None, self.failures.get(key)
        if error is None:
            try:
                result = execute()
            except StoreError as raised:
                error = raised
        on_done(SimpleNamespace(key=key, error=error, result=lambda: result))


class InlineWorker:
    """A script worker that runs Lua in this process."""

    def __init__(self) -> None:
        pytest.importorskip("lupa")
        self.lua = LuaInterpreter()
        self.jobs: list[Callable[[], None]] = []

    def submit(self, attempt: Attempt, timeout_s: float | None, on_done: OnDone) -> None:
        self.jobs.append(lambda: on_done(run_attempt(attempt, self.lua)))


class MemoryGateway:
    """A gateway without sockets that takes commands and returns the response bytes."""

    def __init__(self, password: bytes = b"", *, scripts: bool = False) -> None:
        self.batch = MemoryBatch()
        self.store = GatewayContext(
            cast(Batch, self.batch), CONFIG, COMMANDS, port=6379, access=Access(password)
        )
        self.batch.now_ms = self.store.now_ms
        self.store.refresh_time = lambda on_done: on_done(None)  # The batch has the same clock.
        self._script_jobs: list[Callable[[], None]] = []
        if scripts:
            worker: Any = InlineWorker()
            self.store.scripts, self.store.script_worker, self._script_jobs = (
                {},
                worker,
                worker.jobs,
            )

    def session(self) -> RedisSession:
        number = len(self.store.sessions) + 1
        session = RedisSession(number, is_trusted=not self.store.access.secret)
        self.store.sessions[number] = session
        return session

    def send(self, session: RedisSession, *args: bytes) -> None:
        """Dispatch a command without waiting for its response."""
        dispatch(self.store, session, list(args))
        self.store.scheduler.submit()

    def step(self) -> None:
        """Complete one script or request, and send the requests that follow from it."""
        if self._script_jobs:
            self._script_jobs.pop(0)()
        else:
            self.batch.complete()
        self.store.scheduler.submit()

    def complete_all(self) -> None:
        while self.batch.in_flight or self._script_jobs:
            self.step()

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

    def pipeline(self, commands: str) -> str:
        """Send all commands before any of them completes, and return the replies on one line."""
        session = self.session()
        for command in commands.encode().split(b";"):
            self.send(session, *command.split())
        self.complete_all()
        return " ".join(self.read_responses(session).decode().split())
