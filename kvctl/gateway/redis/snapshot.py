"""An in-memory copy of linearizable keys, on which the ordinary command handlers run a block.

Nothing here reaches the cluster, so a block can be run again or abandoned at any point. As in
Redis, time stands still during a block, and a command's error does not undo earlier commands.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any, Final, cast

from kvctl.client.batch import Batch
from kvctl.client.results import GetResult
from kvctl.gateway.redis.atomic_commands import ATOMIC_COMMANDS
from kvctl.gateway.redis.bit_commands import BIT_COMMANDS
from kvctl.gateway.redis.block import Attempt, AttemptResult, Block, BlockAbortedError
from kvctl.gateway.redis.command_context import GatewayContext
from kvctl.gateway.redis.connection_commands import CONNECTION_COMMANDS
from kvctl.gateway.redis.data_type_commands import DATA_TYPE_COMMANDS, SET_UPDATES
from kvctl.gateway.redis.expiry_commands import EXPIRY_COMMANDS, expiring
from kvctl.gateway.redis.key_commands import KEY_COMMANDS
from kvctl.gateway.redis.key_scheduler import LocalResult
from kvctl.gateway.redis.lua_interpreter import LuaInterpreter
from kvctl.gateway.redis.multi_key_commands import MULTI_KEY_COMMANDS
from kvctl.gateway.redis.read_modify_write import Entry
from kvctl.gateway.redis.resp_encoder import NO_SCRIPT, OK, error, failure, label
from kvctl.gateway.redis.resp_parser import parse_int, split_script_arguments
from kvctl.gateway.redis.session import RedisSession
from kvctl_node.causality.crdt import add_checked
from kvctl_node.causality.dvvset import encode_object
from kvctl_node.causality.register import Proposal
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import ConditionFailedError, StoreError

REPLY_BYTES_MAX: Final = 16 * 1024 * 1024
SNAPSHOT_COMMANDS: Final = {
    **KEY_COMMANDS,
    **ATOMIC_COMMANDS,
    **BIT_COMMANDS,
    **MULTI_KEY_COMMANDS,
    **EXPIRY_COMMANDS,
    **{name: command for name, command in DATA_TYPE_COMMANDS.items() if name not in SET_UPDATES},
    **{name: CONNECTION_COMMANDS[name] for name in (b"PING", b"ECHO", b"TIME")},
}
"""The commands that a block or a script can use."""
_CONFIG: Final = ClusterConfig(name="snapshot", cluster_id="0" * 32, nodes=(), linearizable=("",))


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


class Snapshot(GatewayContext):
    """A context whose clock is stopped, and whose writes are only collected."""

    def __init__(self, load: Callable[[bytes], Entry], now_us: int, value_bytes_max: int) -> None:
        """`load` returns a key's state before the block, or raises `BlockAbortedError`."""
        self._now_us, self._value_bytes_max = now_us, value_bytes_max
        self._memory = _MemoryBatch(load, self.now_ms(), self.check_length)
        self._session = RedisSession(0, authenticated=True)
        self.written = self._memory.written
        """The state to commit. A write of the same value counts, because WATCH must notice it."""
        super().__init__(cast(Batch, self._memory), _CONFIG, {}, port=0, password=b"")

    def now_us(self) -> int:
        return self._now_us

    def monotonic(self) -> float:
        return 0.0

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
            elif name == b"SCRIPT":
                assert lua is not None
                reply += lua.compile(block.scripts[arguments[2]])
            else:
                reply += self._call(arguments, block.protocol)
            if len(reply) > REPLY_BYTES_MAX:
                raise BlockAbortedError(f"its reply exceeds {REPLY_BYTES_MAX >> 20} MiB")
        return bytes(reply)

    def _call(self, arguments: list[bytes], protocol: int = 2) -> bytes:
        """Run one command and return its encoded reply."""
        name = arguments[0].upper()
        if (command := SNAPSHOT_COMMANDS.get(name)) is None:
            raise BlockAbortedError(f"{label(name)} is not supported in a script")
        if not command.accepts(len(arguments)):
            return error("Wrong number of args calling Redis command from script")
        self._session.protocol = protocol
        self._session.replies.clear()
        reply = self._session.reserve_reply()
        try:
            command.run(self, reply, arguments)
        except StoreError as cause:
            return failure(cause)
        while reply.data is None:
            self.scheduler.submit()
            self._memory.complete_requests()
        data = bytearray(reply.data)
        for part in reply.rest or ():
            data += part
            if len(data) > REPLY_BYTES_MAX:
                raise BlockAbortedError(f"a reply exceeds {REPLY_BYTES_MAX >> 20} MiB")
        return bytes(data)


_OnDone = Callable[[LocalResult], None]


class _MemoryBatch:
    """The part of `Batch` that handlers use."""

    room = 1

    def __init__(
        self, load: Callable[[bytes], Entry], now_ms: int, check_length: Callable[[int], None]
    ) -> None:
        self.written: dict[bytes, Entry] = {}
        self._load, self._now_ms, self._check_length = load, now_ms, check_length
        self._requests: deque[tuple[bytes, Callable[[bytes], object], _OnDone]] = deque()

    def check(self, key: bytes, value: bytes | None) -> None:
        """Do nothing, because `load` checks keys and `put` checks values."""

    def get(self, key: bytes, *, on_done: _OnDone, **_: Any) -> None:
        self._requests.append((key, self._read, on_done))

    def put(self, key: bytes, value: bytes | None, *, on_done: _OnDone, **options: Any) -> None:
        self._check_length(len(value or b""))
        entry, if_absent = Entry(value, options.get("expires_ms")), options.get("if_absent", False)
        self._requests.append((key, partial(self._write, entry, if_absent), on_done))

    def delete(self, key: bytes, **options: Any) -> None:
        self.put(key, None, **options)

    def increment(self, key: bytes, by: int, *, on_done: _OnDone, **_: Any) -> None:
        self._requests.append((key, partial(self._add, by), on_done))

    def complete_requests(self) -> None:
        """Execute the requests. They are deferred because the scheduler is not reentrant."""
        while self._requests:
            key, execute, on_done = self._requests.popleft()
            try:
                outcome = LocalResult(key, execute(key))
            except StoreError as cause:
                outcome = LocalResult(key, None, cause)
            on_done(outcome)

    def _current(self, key: bytes) -> Entry:
        return self.written.get(key) or self._load(key)

    def _read(self, key: bytes) -> GetResult:
        value, expires_ms = self._current(key)
        stored = Proposal(1, 1, value, (0, 0), 0, expires_ms).client_view()
        content = b"" if value is None else encode_object(stored)
        return GetResult(key, content, cluster_id=_CONFIG.cluster_id, is_linearizable=True)

    def _write(self, entry: Entry, if_absent: bool, key: bytes) -> None:
        current = self._current(key)
        if if_absent and current.value is not None:
            cause = ConditionFailedError("the key already exists")
            cause.value = current.value
            raise cause
        # Only the cluster decides that an existing expiry has passed.
        if entry.value is not None and entry.expires_ms != current.expires_ms:
            entry = expiring(entry.value, entry.expires_ms, self._now_ms)
        self.written[key] = entry

    def _add(self, by: int, key: bytes) -> object:
        value, expires_ms = self._current(key)
        total = add_checked(0 if value is None else parse_int(value), by)
        self.written[key] = Entry(b"%d" % total, expires_ms)
        return SimpleNamespace(total=total)
