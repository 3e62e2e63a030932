"""Per-connection state and reply ordering.

Replies must be sent in command order, but they can complete in any order. Each command therefore
reserves a slot when it is read, and replies are sent up to the first slot that is still empty.
"""

from collections import deque
from collections.abc import Callable, Iterator, Mapping
from itertools import repeat

import msgspec

from kvctl.client.clock import monotonic
from kvctl.errors import ConflictError
from kvctl.extensions.gateways.redis.key_scheduler import Outcome, ReadOutcome
from kvctl.extensions.gateways.redis.resp_encoder import (
    NULL,
    NULL_ARRAY,
    OK,
    Value,
    bulk,
    conflict_error,
    encode,
    error,
    failure,
    wrong_type_error,
)
from kvctl.extensions.gateways.redis.resp_parser import RespParser
from kvctl_node.errors import StoreError, WrongTypeError

CONNECTIONS_MAX = 10_000
PENDING_REPLIES_MAX = 256
"""The limit on in-flight commands per connection. Further commands wait in the socket."""
LARGE_BYTES = 4096
"""The size from which a value is shared by reference. Copying is cheaper for smaller values."""
UNSENT_BYTES_MAX = 1024 * 1024
"""The output buffer size at which a connection stops buffering replies and starting commands."""
WATCH_FAILED = error("Transaction discarded because a WATCH on this connection failed", "EXECABORT")


class Transaction(msgspec.Struct):
    """The commands that have been queued since MULTI."""

    commands: deque[list[bytes]] = msgspec.field(default_factory=deque)
    size_bytes: int = 0
    keys: set[bytes] = msgspec.field(default_factory=set)
    """The keys that are watched or used. The set is complete only if there is no `problem`."""
    problem: str = ""
    """Why the commands cannot run atomically, or "" if they can."""
    failure: str = ""
    """Why EXEC must run none of the commands, or "" if all of them were queued."""


class Watch(msgspec.Struct):
    """The condition that WATCH has placed on the next EXEC."""

    revisions: dict[bytes, int | None] = {}
    """The revision of each watched key, or None until it has been read."""
    has_failed: bool = False

    def rejection(self, current: Mapping[bytes, int | None], protocol: int) -> bytes | None:
        """Return the reply to EXEC, unless every watched key has the same revision in `current`."""
        if self.has_failed:
            return WATCH_FAILED
        return None if self.revisions.items() <= current.items() else NULL_ARRAY[protocol]


class RedisSession:
    """The protocol state of one client connection."""

    def __init__(self, number: int, address: str = "", *, is_trusted: bool) -> None:
        self.id = number
        self.is_trusted = is_trusted
        """True if the client does not need to send a password."""
        self.address = address
        self.library = {"lib-name": "", "lib-ver": ""}
        """The client library's name and version, from CLIENT SETINFO."""
        self.connected_at = self.last_read_at = monotonic()
        """The times at which the connection was opened and last received data."""
        self.reset()
        self.replies: deque[ReplySlot] = deque()
        self.unsent = bytearray()
        self.commands: Iterator[list[bytes]] | None = None
        """Received commands that backpressure is holding back, or None if more can be read."""
        self.released: deque[list[bytes]] = deque()
        """The commands of an executing transaction that have not started yet."""
        self.closing = False
        """True if the connection should be closed after the last reply."""
        self._is_exclusive = False
        """True if the latest command must run exclusively. See `run_exclusive`."""
        self._start_exclusive: Callable[[], None] | None = None
        """The function that starts the exclusive command, if it has not started yet."""
        self.parser = RespParser()
        self.on_error: Callable[[list[bytes] | None, bytes], None] | None = None
        """Called with a command and its error reply, before that reply is sent."""
        self.set_authenticated(authenticated=is_trusted)

    def reset(self) -> None:
        """Restore the defaults of all settings that the client can change."""
        self.name = b""
        self.protocol = 2
        self.r: int | None = None
        self.w: int | None = None
        """The connection's R and W, or None for the cluster default."""
        self.transaction: Transaction | None = None
        """The open transaction, from MULTI until EXEC or DISCARD."""
        self.watch = Watch()
        self.has_failed_select = False
        """True if the client may believe that it is using another database than 0."""

    def with_released(self, commands: Iterator[list[bytes]]) -> Iterator[list[bytes]]:
        """Yield each command, followed by those that it released if it was an EXEC."""
        for arguments in commands:
            yield arguments
            while self.released:
                yield self.released.popleft()

    def set_authenticated(self, *, authenticated: bool) -> None:
        """Set the authentication state, which also selects the parser's limits."""
        self.authenticated = self.parser.trusted = authenticated

    @property
    def is_full(self) -> bool:
        """True if backpressure prevents the next command from starting."""
        replies_max = 1 if self._is_exclusive else PENDING_REPLIES_MAX
        return len(self.replies) >= replies_max or len(self.unsent) >= UNSENT_BYTES_MAX

    def reserve_reply(self, arguments: list[bytes] | None = None) -> ReplySlot:
        """Reserve a slot for the reply to the next command."""
        reply = ReplySlot(self, self.protocol, arguments)
        self.replies.append(reply)
        self._is_exclusive = False
        return reply

    def run_exclusive(self, start: Callable[[], None]) -> None:
        """Call `start` once all earlier commands have completed, and hold back later commands."""
        self._is_exclusive, self._start_exclusive = True, start
        self.buffer_replies()

    def buffer_replies(self) -> None:
        """Move completed replies to `unsent`, stopping at an incomplete reply or a full buffer."""
        replies, unsent = self.replies, self.unsent
        while replies and (data := replies[0].data) is not None:
            if len(unsent) >= UNSENT_BYTES_MAX:
                return
            unsent += data
            if (rest := replies[0].rest) is None:
                reply = replies.popleft()
                if data[:1] == b"-" and self.on_error is not None:
                    self.on_error(reply.arguments, data)
            elif (part := next(rest, None)) is None:
                replies.popleft()
            else:
                replies[0].data = part
        if self._start_exclusive is not None and len(replies) == 1:
            start, self._start_exclusive = self._start_exclusive, None
            start()


class ReplySlot(msgspec.Struct, eq=False):
    """A placeholder for the reply to one command."""

    session: RedisSession
    protocol: int
    """The protocol version when the command arrived. A later HELLO or RESET does not affect it."""
    arguments: list[bytes] | None = None
    """The command, or None if the input could not be parsed."""
    data: bytes | None = None
    """The encoded reply, or None until the command completes."""
    rest: Iterator[bytes] | None = None
    """The parts that follow `data`, which are copied only as fast as the client reads them."""

    def set_value(self, value: Value) -> None:
        """Complete the reply with a value."""
        self.data = encode(value, self.protocol)

    def stream_array(self, values: list[Value]) -> None:
        """Complete the reply with an array that may be too large to encode at once."""
        self.data = b"*%d\r\n" % len(values)
        self.rest = map(encode, values, repeat(self.protocol))

    def set_error(self, text: str, code: str = "ERR") -> None:
        """Complete the reply with an error."""
        self.data = error(text, code)

    def complete(self, outcome: Value | StoreError) -> None:
        """Complete the reply with the outcome of a procedure."""
        if isinstance(outcome, StoreError):
            self.data = failure(outcome)
        else:
            self.set_value(outcome)

    def complete_get(self, outcome: ReadOutcome) -> None:
        """Complete the reply with the outcome of a GET. HOT PATH."""
        if isinstance(outcome, StoreError):
            self.data = failure(outcome)
            return
        try:
            value = outcome.value
        except ConflictError:
            self.data = failure(conflict_error(outcome.key, len(outcome.siblings)))
            return
        except WrongTypeError:
            self.data = failure(wrong_type_error())
            return
        if value is None:
            self.data = NULL[self.protocol]
        elif len(value) < LARGE_BYTES:
            self.data = bulk(value)
        else:
            self.data, self.rest = b"$%d\r\n" % len(value), iter((value, b"\r\n"))

    def complete_put(self, outcome: Outcome) -> None:
        """Complete the reply with the outcome of a SET."""
        self.data = failure(outcome) if isinstance(outcome, StoreError) else OK
