"""The state that command handlers share, and the definition of a command.

A handler has the signature `run(gateway, reply, arguments)`. It must return immediately, but may
fill in the reply later.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import NamedTuple

from kvctl.client.batch import Batch
from kvctl.gateway.key_scheduler import KeyScheduler
from kvctl.gateway.session import RedisSession, ReplySlot
from kvctl_node.config import ClusterConfig


class GatewayContext:
    """Gateway-wide state: the key scheduler, cluster configuration, sessions and counters."""

    def __init__(
        self,
        batch: Batch,
        config: ClusterConfig,
        command_table: Mapping[bytes, RedisCommand],
        *,
        port: int,
        password: bytes,
    ) -> None:
        """Create the context. An empty `password` disables authentication."""
        self.command_table = command_table
        self.batch = batch
        self.scheduler = KeyScheduler(batch)
        self.config = config
        self.port = port
        self.password = password
        self.sessions: dict[int, RedisSession] = {}
        """Open sessions by ID."""
        self.connections_accepted = 0
        self.commands_processed = 0
        self._began_s = time.monotonic()

    @property
    def uptime_s(self) -> int:
        """The gateway's uptime in seconds, rounded down."""
        return int(time.monotonic() - self._began_s)


class RedisCommand(NamedTuple):
    """A command's handler and the metadata that `COMMAND INFO` reports."""

    run: Callable[[GatewayContext, ReplySlot, list[bytes]], None]
    arity: int
    """The argument count, including the command name. A value of -N means at least N."""
    keys: tuple[int, int, int] = (0, 0, 0)
    """The positions of the first and last keys (-1 for the last argument), and the step size."""
    writes: bool = False
    """True if the command can modify data."""

    def accepts(self, count: int) -> bool:
        """Return True if `count` arguments, including the command name, satisfy the arity."""
        return count == self.arity if self.arity >= 0 else count >= -self.arity
