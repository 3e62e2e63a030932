"""What commands work with: the queue of requests, and facts about the cluster and the gateway.

A command is a function `run(store, answer, arguments)`. It returns at once; the answer may come
later.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import NamedTuple

from kvctl.client.batch import Batch
from kvctl.gateway.key_scheduler import KeyQueue
from kvctl.gateway.session import Answer, Session
from kvctl_node.config import ClusterConfig


class Store:
    """One for the whole gateway."""

    def __init__(
        self,
        batch: Batch,
        config: ClusterConfig,
        table: Mapping[bytes, Command],
        *,
        port: int,
        password: bytes,
    ) -> None:
        """`table`: all commands; `password`: b"" if none is needed."""
        self.table = table
        self.batch = batch
        self.keys = KeyQueue(batch)
        self.config = config
        self.port = port
        self.password = password
        self.sessions: dict[int, Session] = {}
        """Open connections, by number."""
        self.accepted = 0
        """Number of connections so far."""
        self.commands = 0
        """Number of commands so far."""
        self._began_s = time.monotonic()

    @property
    def uptime_s(self) -> int:
        """Whole seconds since the start."""
        return int(time.monotonic() - self._began_s)


class Command(NamedTuple):
    """A command, as clients see it in `COMMAND INFO`."""

    run: Callable[[Store, Answer, list[bytes]], None]
    arity: int
    """Number of words, with the name; negative: the minimum."""
    keys: tuple[int, int, int] = (0, 0, 0)
    """Positions of the first and the last key (-1: the last word), and the step between keys."""
    writes: bool = False
    """Whether it can write."""

    def accepts(self, words: int) -> bool:
        """Whether the number of words is allowed."""
        return words == self.arity if self.arity >= 0 else words >= -self.arity
