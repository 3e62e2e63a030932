"""Per-connection state and reply ordering.

Replies must be sent in command order, but they can complete in any order. Each command therefore
reserves a slot when it is read, and replies are sent up to the first slot that is still empty.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Sequence

import msgspec

from kvctl.client.clock import monotonic
from kvctl.client.results import GetResult
from kvctl.errors import ConflictError
from kvctl.gateway.key_scheduler import Outcome
from kvctl.gateway.resp_encoder import NOTHING, OK, Value, bulk, conflict, encode, error, failure
from kvctl.gateway.resp_parser import RespParser
from kvctl_node.errors import IndeterminateError, StoreError

CONNECTIONS_MAX = 10_000
ANSWERS_MAX = 256
"""The limit on in-flight commands per connection. Further commands wait in the socket."""
LARGE_BYTES = 4096
"""The size from which a value is shared by reference. Copying is cheaper for smaller values."""
UNSENT_BYTES_MAX = 1024 * 1024
"""The output buffer size at which a connection stops buffering replies and starting commands."""
MULTI_ALONE_S = 0.05
"""A client that is idle for this long after MULTI is assumed to be waiting for the reply."""


class Session:
    """The protocol state of one client connection."""

    def __init__(self, number: int, address: str = "", *, authenticated: bool) -> None:
        """Create a session. Set `authenticated` if the client does not need to send a password."""
        self.number = number
        self.address = address
        self.library = {"lib-name": "", "lib-ver": ""}
        """The client library's name and version, from CLIENT SETINFO."""
        self.began_at = self.heard_at = monotonic()
        """The times at which the connection was opened and last received data."""
        self.reset()
        self.answers: deque[Answer] = deque()
        self.unsent = bytearray()
        self.commands: Iterator[list[bytes]] | None = None
        """Received commands that backpressure is holding back, or None if more can be read."""
        self.ends = False
        """True if the connection should be closed after the last reply."""
        self._is_alone = False
        """True if the latest command must run exclusively. See `run_exclusive`."""
        self._held: Callable[[], None] | None = None
        """The function that starts the exclusive command, if it has not started yet."""
        self.parser = RespParser()
        self.admit(authenticated=authenticated)

    def reset(self) -> None:
        """Restore the defaults of all settings that the client can change."""
        self.name = b""
        self.protocol = 2
        self.r: int | None = None
        self.w: int | None = None
        """The connection's R and W, or None for the cluster default."""
        self.multi: RefusedMulti | None = None
        """The rejected transaction that the client has started but not ended."""

    def admit(self, *, authenticated: bool) -> None:
        """Set the authentication state, which also selects the parser's limits."""
        self.authenticated = self.parser.trusted = authenticated

    @property
    def is_full(self) -> bool:
        """True if backpressure prevents the next command from starting."""
        replies_max = 1 if self._is_alone else ANSWERS_MAX
        return len(self.answers) >= replies_max or len(self.unsent) >= UNSENT_BYTES_MAX

    def expect(self) -> Answer:
        """Reserve a slot for the reply to the next command."""
        reply = Answer(self, self.protocol)
        self.answers.append(reply)
        self._is_alone = False
        return reply

    def run_alone(self, begin: Callable[[], None]) -> None:
        """Call `start` once all earlier commands have completed, and hold back later commands."""
        self._is_alone, self._held = True, begin
        self.collect()

    def collect(self) -> None:
        """Move completed replies to `unsent`, stopping at an incomplete reply or a full buffer."""
        if self.multi is not None:
            self._end_lone_multi(self.multi)
        replies, unsent = self.answers, self.unsent
        while replies and (data := replies[0].data) is not None:
            if len(unsent) >= UNSENT_BYTES_MAX:
                return
            unsent += data
            if large := replies.popleft().large:
                unsent += large
                unsent += b"\r\n"
        if self._held is not None and len(replies) == 1:
            start, self._held = self._held, None
            start()

    def _end_lone_multi(self, multi: RefusedMulti) -> None:
        """Reject a MULTI if the client has gone idle. Held-back commands count as activity."""
        if self.commands is not None:
            multi.silent_since = monotonic()
        elif multi.is_alone and (self.ends or not self.parser.is_amid_command):
            multi.tell()
            self.multi = None


class Answer(msgspec.Struct, eq=False):
    """A placeholder for the reply to one command."""

    session: Session
    protocol: int
    """The protocol version when the command arrived. A later HELLO or RESET does not affect it."""
    data: bytes | None = None
    """The encoded reply, or None until the command completes."""
    large: bytes = b""
    """A large value to send after `data`. Pending replies to the same read share its memory."""

    def say(self, value: Value) -> None:
        """Complete the reply with a value."""
        self.data = encode(value, self.protocol)

    def refuse(self, text: str, code: str = "ERR") -> None:
        """Complete the reply with an error."""
        self.data = error(text, code)

    def take_value(self, outcome: Outcome) -> None:
        """Complete the reply with the outcome of a GET. HOT PATH."""
        if isinstance(outcome, GetResult):
            try:
                value = outcome.value
            except ConflictError:
                self.data = conflict(outcome.key, len(outcome.values))
                return
            if value is None:
                self.data = NOTHING[self.protocol]
            elif len(value) < LARGE_BYTES:
                self.data = bulk(value)
            else:
                self.data, self.large = b"$%d\r\n" % len(value), value
        elif outcome is not None:
            self.data = failure(outcome)

    def take_stored(self, outcome: Outcome) -> None:
        """Complete the reply with the outcome of a SET."""
        self.data = failure(outcome) if isinstance(outcome, StoreError) else OK

    def take_failure(self, outcomes: Sequence[Outcome], *, takes_siblings: bool) -> bool:
        """Complete the reply with an error and return True if any operation failed.

        A key with siblings counts as a failure unless `allow_siblings` is set.
        """
        failures = [outcome for outcome in outcomes if isinstance(outcome, StoreError)]
        if failures:
            self.data = failure(_of_all(failures, is_partly_stored=None in outcomes))
            return True
        for outcome in outcomes:
            if not takes_siblings and isinstance(outcome, GetResult) and len(outcome.values) > 1:
                self.data = conflict(outcome.key, len(outcome.values))
                return True
        return False


def _of_all(failures: Sequence[StoreError], *, is_partly_stored: bool) -> StoreError:
    """Return the error for a multi-key command, which is indeterminate if any write may have
    applied.
    """
    indeterminate = next(
        (cause for cause in failures if isinstance(cause, IndeterminateError)), None
    )
    if indeterminate is None and is_partly_stored:
        indeterminate = IndeterminateError(
            f"only some of the keys were written: {failures[0].message}"
        )
    return indeterminate or failures[0]


class RefusedMulti(msgspec.Struct, eq=False):
    """A MULTI command whose rejection is pending or has been sent.

    Most clients pipeline an entire transaction. None of its commands may run, or a failed
    transaction would have written data. Other clients wait for the reply to MULTI, and learn from
    it that no transaction is open. Only timing distinguishes the two kinds.
    """

    answer: Answer
    refusal: str
    silent_since: float

    @property
    def is_alone(self) -> bool:
        """True if the client has been idle long enough that it must be waiting for the reply."""
        return self.answer.data is None and monotonic() - self.silent_since >= MULTI_ALONE_S

    def tell(self) -> None:
        """Complete the reply to MULTI with the rejection, unless it is already complete."""
        if self.answer.data is None:
            self.answer.refuse(self.refusal)
