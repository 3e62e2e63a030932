"""An in-memory copy of linearizable keys, on which the ordinary command handlers run a block.

Nothing here reaches the cluster, so a block can be run again or abandoned at any point. As in
Redis, time stands still during a block, and a command's error does not undo earlier commands.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from kvctl.client.results import DataType
from kvctl.extensions.gateways.redis.block import Attempt, AttemptResult, Block, BlockAbortedError
from kvctl.extensions.gateways.redis.command_context import BlockCommand, KeyContext
from kvctl.extensions.gateways.redis.command_table import BASIC_COMMANDS
from kvctl.extensions.gateways.redis.expiry_commands import expiring
from kvctl.extensions.gateways.redis.key_batch import Incremented, KeyState, LocalResult, OnDone
from kvctl.extensions.gateways.redis.key_scheduler import KeyScheduler
from kvctl.extensions.gateways.redis.lua_interpreter import LuaInterpreter
from kvctl.extensions.gateways.redis.read_modify_write import ABSENT, Entry
from kvctl.extensions.gateways.redis.resp_encoder import (
    NO_SCRIPT,
    OK,
    UnsupportedError,
    error,
    failure,
    label,
)
from kvctl.extensions.gateways.redis.resp_parser import parse_int, split_script_arguments
from kvctl.extensions.gateways.redis.session import RedisSession
from kvctl_node.causality.crdt import add_checked
from kvctl_node.errors import ConditionFailedError, StoreError

REPLY_BYTES_MAX: Final = 16 * 1024 * 1024


def run_attempt(attempt: Attempt, lua: LuaInterpreter | None = None) -> AttemptResult:
    """Run a block on one key. `lua` is required if the block has scripts."""

    def load(key: bytes) -> Entry:
        if key != attempt.key:
            raise BlockAbortedError(
                f"it uses the key '{label(key)}'; a script can use only one key, which must be "
                "passed as KEYS[1]"
            )
        return attempt.entry

    snapshot = Snapshot(load, attempt.now_us, attempt.value_bytes_max)
    try:
        reply = snapshot.run(attempt.block, lua)
    except BlockAbortedError as reason:
        return AttemptResult(None, attempt.block.abort_reply(reason))
    return AttemptResult(next(iter(snapshot.written.values()), None), reply)


class Snapshot(KeyContext):
    """A context whose clock is stopped, and whose writes are only collected."""

    def __init__(self, load: Callable[[bytes], Entry], now_us: int, value_bytes_max: int) -> None:
        """`load` returns a key's state before the block, or raises `BlockAbortedError`."""
        self._now_us, self._value_bytes_max = now_us, value_bytes_max
        self._memory = _MemoryBatch(load, self.now_ms(), self.check_length)
        self._session = RedisSession(0, is_trusted=True)
        self.written = self._memory.written
        """The state to commit. A write of the same value counts, because WATCH must notice it."""
        self.batch, self.scheduler = self._memory, KeyScheduler(self._memory, lambda: 0.0)

    def now_us(self) -> int:
        return self._now_us

    def is_linearizable(self, key: bytes) -> bool:
        return True  # `load` rejects any other key.

    def check_length(self, size_bytes: int) -> None:
        if size_bytes > self._value_bytes_max:
            raise BlockAbortedError(f"a value exceeds the limit of {self._value_bytes_max} bytes")

    def run(self, block: Block, lua: LuaInterpreter | None) -> bytes:
        """Run a block and return its encoded reply. Raises `BlockAbortedError`."""
        reply = bytearray(b"*%d\r\n" % len(block.commands) if block.is_transaction else b"")
        for arguments in block.commands:
            name = arguments[0].upper()
            if name == b"UNWATCH":
                reply += OK
            elif name == b"EVALSHA" and arguments[1] not in block.scripts:
                reply += NO_SCRIPT
            elif name == b"EVALSHA":
                assert lua is not None
                keys, argv = split_script_arguments(arguments)
                source = block.scripts[arguments[1]]
                reply += lua.run(source, keys, argv, block.protocol, self._call)
            else:
                reply += self._call(arguments, block.protocol)
            if len(reply) > REPLY_BYTES_MAX:
                raise BlockAbortedError(f"its reply exceeds {REPLY_BYTES_MAX >> 20} MiB")
        return bytes(reply)

    def _call(self, arguments: list[bytes], protocol: int) -> bytes:
        """Run one command and return its encoded reply."""
        name = arguments[0].upper()
        if not isinstance(command := BASIC_COMMANDS.get(name), BlockCommand):
            raise BlockAbortedError(f"{label(name)} is not supported in a script")
        if not command.accepts(len(arguments)):
            return error("Wrong number of args calling Redis command from script")
        self._session.protocol = protocol
        self._session.replies.clear()
        reply = self._session.reserve_reply()
        try:
            command.run(self, reply, arguments)
        except UnsupportedError as cause:
            raise BlockAbortedError(cause.message) from None
        except StoreError as cause:
            return failure(cause)
        while reply.data is None:
            self.scheduler.submit()
            self._memory.run_callbacks()
        data = bytearray(reply.data)
        for part in reply.rest or ():
            data += part
            if len(data) > REPLY_BYTES_MAX:
                raise BlockAbortedError(f"a reply exceeds {REPLY_BYTES_MAX >> 20} MiB")
        return bytes(data)


class _Read(NamedTuple):
    """The `KeyState` of a string. No other client can write it, so it needs no causal context."""

    key: bytes
    found: bool
    value: bytes | None
    siblings: tuple[Entry, ...]
    type: DataType = "value"
    elements: tuple[bytes, ...] = ()
    revision: None = None
    context: None = None
    read_ms: None = None


class _Sum(NamedTuple):
    total: int


class _MemoryBatch:
    """A `KeyBatch` with a single copy of each key, to which quorums and timeouts do not apply."""

    room = 1

    def __init__(
        self, load: Callable[[bytes], Entry], now_ms: int, check_length: Callable[[int], None]
    ) -> None:
        self.written: dict[bytes, Entry] = {}
        self._load, self._now_ms, self._check_length = load, now_ms, check_length
        self._callbacks: deque[Callable[[], None]] = deque()

    def check(self, key: bytes, value: bytes | None) -> None:
        """Do nothing, because `load` checks keys and `put` checks values."""

    def get(
        self,
        key: bytes,
        *,
        r: int | None,
        allow_stale: bool | None = None,
        timeout_s: float | None,
        on_done: OnDone[KeyState],
    ) -> None:
        entry = self._current(key)
        siblings = () if entry.deleted else (entry,)
        self._complete(key, _Read(key, not entry.deleted, entry.value, siblings), on_done)

    def put(
        self,
        key: bytes,
        value: bytes,
        *,
        ttl_s: float | None = None,
        expires_ms: int | None,
        context: str | None = None,
        if_absent: bool = False,
        w: int | None,
        timeout_s: float | None,
        on_done: OnDone[object],
    ) -> None:
        self._check_length(len(value))
        if ttl_s is not None:
            expires_ms = self._now_ms + round(ttl_s * 1000)
        current, cause = self._current(key), None
        if if_absent and not current.deleted:
            cause = ConditionFailedError("the key already exists")
            cause.value = current.value
        elif expires_ms == current.expires_ms:
            # Only the cluster decides that an existing expiry has passed.
            self.written[key] = Entry(value, expires_ms)
        else:
            self.written[key] = expiring(value, expires_ms, self._now_ms)
        self._complete(key, cause, on_done)

    def delete(
        self,
        key: bytes,
        *,
        context: str | None,
        w: int | None,
        timeout_s: float | None,
        on_done: OnDone[object],
    ) -> None:
        self._current(key)  # This aborts the block if it may not use the key.
        self.written[key] = ABSENT
        self._complete(key, None, on_done)

    def increment(
        self,
        key: bytes,
        by: int,
        *,
        w: int | None,
        timeout_s: float | None,
        on_done: OnDone[Incremented],
    ) -> None:
        value, expires_ms = self._current(key)
        try:
            total = add_checked(0 if value is None else parse_int(value), by)
        except StoreError as cause:
            self._complete(key, cause, on_done)
        else:
            self.written[key] = Entry(b"%d" % total, expires_ms)
            self._complete(key, _Sum(total), on_done)

    def run_callbacks(self) -> None:
        """Deliver the outcomes. They are deferred because the scheduler is not reentrant."""
        while self._callbacks:
            self._callbacks.popleft()()

    def _complete[T](self, key: bytes, outcome: T | StoreError, on_done: OnDone[T]) -> None:
        self._callbacks.append(lambda: on_done(LocalResult(key, outcome)))

    def _current(self, key: bytes) -> Entry:
        return self.written.get(key) or self._load(key)
