"""The state of one connection, and its answers in order.

Answers are sent in the order of the commands, but become known in any order. So each command gets
its place when it is read, and answers are sent up to the first unknown one.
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
"""Maximum commands of one connection under way; more wait in its socket."""
LARGE_BYTES = 4096
"""Copying a smaller value costs less than keeping it apart."""
UNSENT_BYTES_MAX = 1024 * 1024
"""With more, no further answers are made ready, and no commands of the connection begin."""
MULTI_ALONE_S = 0.05
"""A client that sends nothing for so long after MULTI waits for the answer to it."""


class Session:
    """The state of a connection."""

    def __init__(self, number: int, address: str = "", *, authenticated: bool) -> None:
        """`authenticated`: no password is needed, or the client has sent it."""
        self.number = number
        self.address = address
        self.library = {"lib-name": "", "lib-ver": ""}
        """The client library, as the client names it."""
        self.began_at = self.heard_at = monotonic()
        """When the connection was made, and when something came last."""
        self.reset()
        self.answers: deque[Answer] = deque()
        self.unsent = bytearray()
        self.commands: Iterator[list[bytes]] | None = None
        """Commands that have arrived and wait for room; None if more can be read."""
        self.ends = False
        """Whether to close the connection after the last answer."""
        self._is_alone = False
        """Whether the last command shares the connection with no other; see `run_alone`."""
        self._held: Callable[[], None] | None = None
        """Begins that command, if it still waits."""
        self.parser = RespParser()
        self.admit(authenticated=authenticated)

    def reset(self) -> None:
        """Forget what the client has set."""
        self.name = b""
        self.protocol = 2
        self.r: int | None = None
        self.w: int | None = None
        """R and W of this connection; None: the cluster's."""
        self.multi: RefusedMulti | None = None
        """The transaction that the client has begun, and not ended."""

    def admit(self, *, authenticated: bool) -> None:
        """Set whether the client is authenticated."""
        self.authenticated = self.parser.trusted = authenticated

    @property
    def is_full(self) -> bool:
        """Whether the next command has to wait."""
        answers_max = 1 if self._is_alone else ANSWERS_MAX
        return len(self.answers) >= answers_max or len(self.unsent) >= UNSENT_BYTES_MAX

    def expect(self) -> Answer:
        """Reserve the place of the next answer."""
        answer = Answer(self, self.protocol)
        self.answers.append(answer)
        self._is_alone = False
        return answer

    def run_alone(self, begin: Callable[[], None]) -> None:
        """Begin the last command when those before it are answered. Later ones wait for it."""
        self._is_alone, self._held = True, begin
        self.collect()

    def collect(self) -> None:
        """Move known answers, up to the first unknown one, to `unsent`, while it has room."""
        if self.multi is not None:
            self._end_lone_multi(self.multi)
        answers, unsent = self.answers, self.unsent
        while answers and (data := answers[0].data) is not None:
            if len(unsent) >= UNSENT_BYTES_MAX:
                return
            unsent += data
            if large := answers.popleft().large:
                unsent += large
                unsent += b"\r\n"
        if self._held is not None and len(answers) == 1:
            begin, self._held = self._held, None
            begin()

    def _end_lone_multi(self, multi: RefusedMulti) -> None:
        """Answer it if nothing follows. A client is not silent while its commands wait."""
        if self.commands is not None:
            multi.silent_since = monotonic()
        elif multi.is_alone and (self.ends or not self.parser.is_amid_command):
            multi.tell()
            self.multi = None


class Answer(msgspec.Struct, eq=False):
    """The answer to one command."""

    session: Session
    protocol: int
    """That of the session when the command came: a later HELLO or RESET does not change it."""
    data: bytes | None = None
    """The encoded answer; None until it is known."""
    large: bytes = b""
    """A large value that ends it: all who asked for it share its memory while they wait."""

    def say(self, value: Value) -> None:
        """Answer with a value."""
        self.data = encode(value, self.protocol)

    def refuse(self, text: str, code: str = "ERR") -> None:
        """Answer with an error."""
        self.data = error(text, code)

    def take_value(self, outcome: Outcome) -> None:
        """The answer to GET. HOT PATH."""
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
        """The answer to SET."""
        self.data = failure(outcome) if isinstance(outcome, StoreError) else OK

    def take_failure(self, outcomes: Sequence[Outcome], *, takes_siblings: bool) -> bool:
        """Answer with the first failure, or the first conflict unless siblings are taken."""
        failures = [one for one in outcomes if isinstance(one, StoreError)]
        if failures:
            self.data = failure(_of_all(failures, is_partly_stored=None in outcomes))
            return True
        for one in outcomes:
            if not takes_siblings and isinstance(one, GetResult) and len(one.values) > 1:
                self.data = conflict(one.key, len(one.values))
                return True
        return False


def _of_all(failures: Sequence[StoreError], *, is_partly_stored: bool) -> StoreError:
    """The failure of a command for several keys. Only if nothing was stored can it say so."""
    unknown = next((one for one in failures if isinstance(one, IndeterminateError)), None)
    if unknown is None and is_partly_stored:
        unknown = IndeterminateError(f"only some of the keys were written: {failures[0].message}")
    return unknown or failures[0]


class RefusedMulti(msgspec.Struct, eq=False):
    """A MULTI, which is refused, and what its client sends with it.

    Most clients send a transaction at once. Nothing of it may be carried out, or a transaction
    that failed would have written. Others wait for the answer to MULTI, and know then that there is
    no transaction. Only the time tells them apart.
    """

    answer: Answer
    refusal: str
    silent_since: float

    @property
    def is_alone(self) -> bool:
        """Whether its client waits for the answer."""
        return self.answer.data is None and monotonic() - self.silent_since >= MULTI_ALONE_S

    def tell(self) -> None:
        """Answer it, if that was not done."""
        if self.answer.data is None:
            self.answer.refuse(self.refusal)
