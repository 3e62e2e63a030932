"""The state that command handlers share, and the definition of a command.

A handler has the signature `run(gateway, reply, arguments)`. It must return immediately, but may
fill in the reply later. A handler that needs only a `KeyContext` is registered as a `BlockCommand`,
and then also runs inside transactions and scripts.
"""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Final

from kvctl.client.batch import Batch, submit_time_request
from kvctl.client.clock import monotonic
from kvctl.client.request import Pending, ScanCursor
from kvctl.extensions.gateways.redis.block import Block
from kvctl.extensions.gateways.redis.key_batch import KeyBatch, KeyState
from kvctl.extensions.gateways.redis.key_counter import KeyCounter
from kvctl.extensions.gateways.redis.key_scheduler import KeyScheduler, ReadOutcome
from kvctl.extensions.gateways.redis.lua_interpreter import LuaInterpreter
from kvctl.extensions.gateways.redis.resp_encoder import Value
from kvctl.extensions.gateways.redis.script_worker import ScriptWorker
from kvctl.extensions.gateways.redis.session import RedisSession, ReplySlot, Watch
from kvctl.gateway.settings import Access
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import StoreError, TooLargeError

PAGE_KEYS: Final = 500


class KeyContext(ABC):
    """Access to keys, either in the cluster or in a block's `snapshot`."""

    batch: KeyBatch
    scheduler: KeyScheduler

    @abstractmethod
    def now_us(self) -> int:
        """Return the cluster time in Unix microseconds.

        It is current only after a read or `refresh_time`.
        """

    def refresh_time(self, on_done: Callable[[StoreError | None], None]) -> None:
        """Make `now_us` current, and pass on any error. By default, it is always current."""
        on_done(None)

    @abstractmethod
    def check_length(self, size_bytes: int) -> None:
        """Raise an error if a string of this size would exceed the value limit."""

    @abstractmethod
    def is_linearizable(self, key: bytes) -> bool:
        """Return True if the key can be read and written atomically."""

    def now_ms(self) -> int:
        """Return `now_us` in milliseconds."""
        return self.now_us() // 1000

    def read_key(self, reply: ReplySlot, key: bytes, to_value: Callable[[KeyState], Value]) -> None:
        """Read a key and reply with `to_value(result)`, or with the `StoreError` that it raises."""

        def on_outcome(outcome: ReadOutcome) -> None:
            try:
                reply.complete(outcome if isinstance(outcome, StoreError) else to_value(outcome))
            except StoreError as error:
                reply.complete(error)

        self.scheduler.get(key, reply.session.r, on_outcome)


class GatewayContext(KeyContext):
    """Gateway-wide state: the key scheduler, cluster configuration, sessions and counters."""

    batch: Batch

    def __init__(
        self,
        batch: Batch,
        config: ClusterConfig,
        command_table: Mapping[bytes, RedisCommand],
        *,
        port: int,
        access: Access,
        batches_transactions: bool = False,
    ) -> None:
        self.command_table = command_table
        self.use_batch(batch)
        self.config = config
        self.port = port
        self.access = access
        self.batches_transactions = batches_transactions
        self.sessions: dict[int, RedisSession] = {}
        """Open sessions by ID."""
        self.scripts: dict[bytes, bytes] | None = None
        """Script sources by digest, least recently used first, or None if scripts are disabled."""
        self.script_worker: ScriptWorker | None = None
        self.run_across_keys: Callable[[Block, Watch], bytes] | None = None
        """Runs a block on any number of keys, and returns its reply. Only the simulator can provide
        this, because it runs one command at a time."""
        self.connections_accepted = 0
        self.commands_processed = 0
        self._linearizable = tuple(prefix.encode() for prefix in config.linearizable)
        self._began_s = self.monotonic()

    def use_batch(self, batch: Batch) -> None:
        """Send all further requests through `batch`, and drop any queued operations."""
        self.batch = batch
        self.scheduler = KeyScheduler(batch, self.monotonic)
        self.key_counter = KeyCounter(
            lambda cursor, on_done: self.scan(cursor, b"", on_done=on_done), self.monotonic
        )

    @cached_property
    def lua(self) -> LuaInterpreter:
        """The interpreter that checks a script's syntax before the script is cached."""
        return LuaInterpreter()

    def monotonic(self) -> float:
        """Return the time in seconds against which timeouts are measured."""
        return monotonic()

    def now_us(self) -> int:
        return time.time_ns() // 1000 + self.scheduler.cluster_time.ahead_ms * 1000

    def refresh_time(self, on_done: Callable[[StoreError | None], None]) -> None:
        def on_time(request: Pending) -> None:
            if request.error is None:
                elapsed_s = self.monotonic() - request.started_at
                self.scheduler.cluster_time.observe(request.result(), elapsed_s)
            on_done(request.error)

        self.scheduler.send_unordered(partial(submit_time_request, self.batch, on_time))

    def check_length(self, size_bytes: int) -> None:
        if size_bytes > self.config.limits.value_bytes_max:
            raise TooLargeError("string exceeds maximum allowed size (proto-max-bulk-len)")

    def is_linearizable(self, key: bytes) -> bool:
        return key.startswith(self._linearizable)

    def scan(
        self,
        cursor: ScanCursor,
        prefix: bytes,
        *,
        limit: int = PAGE_KEYS,
        on_done: Callable[[Pending], None],
    ) -> None:
        """Queue a `Batch.scan` for one page. Scans are not ordered relative to key operations."""
        self.scheduler.send_unordered(
            partial(self.batch.scan, cursor, prefix, limit=limit, on_done=on_done)
        )

    @property
    def uptime_s(self) -> int:
        """The gateway's uptime in seconds, rounded down."""
        return int(self.monotonic() - self._began_s)


@dataclass(frozen=True)
class RedisCommand:
    """A command's handler and the metadata that `COMMAND INFO` reports."""

    run: Callable[[GatewayContext, ReplySlot, list[bytes]], None]
    arity: int
    """The argument count, including the command name. A value of -N means at least N."""
    keys: tuple[int, int, int] = (0, 0, 0)
    """The positions of the first and last keys (-1 for the last argument), and the step size."""
    writes: bool = False
    """True if the command can modify data."""

    def keys_in(self, arguments: list[bytes]) -> list[bytes]:
        """Return the arguments that are keys."""
        first, last, step = self.keys
        return arguments[first : None if last < 0 else last + 1 : step] if first else []

    def accepts(self, count: int) -> bool:
        """Return True if `count` arguments, including the command name, satisfy the arity."""
        return count == self.arity if self.arity >= 0 else count >= -self.arity


@dataclass(frozen=True)
class BlockCommand(RedisCommand):
    """A command that atomic transactions and scripts can use too."""

    run: Callable[[KeyContext, ReplySlot, list[bytes]], None]
