"""Blocks, which are the commands that run atomically: a transaction, or a single script."""

import re
from collections.abc import Callable
from itertools import chain
from typing import NamedTuple

import msgspec

from kvctl.extensions.gateways.redis.read_modify_write import Entry
from kvctl.extensions.gateways.redis.resp_encoder import error

_TIME_COMMAND = re.compile(rb"\bTIME\b", re.IGNORECASE)


class BlockAbortedError(Exception):
    """A block exceeded a limit or needs something unsupported, so none of its writes may commit.

    It is not a `StoreError`, because a handler would turn that into the reply of one command.
    """


class Block(msgspec.Struct, frozen=True):
    """The commands of a block, with everything that another process needs to run them."""

    commands: list[list[bytes]]
    protocol: int
    is_transaction: bool = False
    """True if the reply is an array. Otherwise, there is exactly one command."""
    scripts: dict[bytes, bytes] = {}
    """The source of each script that the commands refer to, by digest."""

    @property
    def may_read_time(self) -> bool:
        """Whether TIME is one of the commands, or a word in one of the scripts or arguments."""
        texts = chain(self.scripts.values(), *self.commands)
        return any(map(_TIME_COMMAND.search, texts))

    def abort_reply(self, reason: object) -> bytes:
        """Encode the error which says that the block had no effect."""
        if self.is_transaction:
            return error(f"Transaction discarded because {reason}", "EXECABORT")
        return error(f"the script had no effect because {reason}")


class Attempt(msgspec.Struct, frozen=True):
    """A block and the state to run it on."""

    block: Block
    key: bytes | None
    """The only key that the block may use, or None if it may use none."""
    entry: Entry
    now_us: int
    value_bytes_max: int


class AttemptResult(NamedTuple):
    """What an attempt would write, and the encoded reply to send once that has been committed."""

    written: Entry | None
    reply: bytes


AttemptCallback = Callable[[AttemptResult], None]
