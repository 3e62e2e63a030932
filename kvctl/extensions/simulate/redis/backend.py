"""What a simulated Redis connection needs from its server, which is fakeredis or the gateway."""

from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from kvctl.extensions.simulate.faults.expiries import Field, KeyUse
from kvctl.extensions.simulate.faults.restarts import Undo
from kvctl.extensions.simulate.runs.run import Run


class LackingFeatureError(Exception):
    """Redis would execute a command, but the simulated server cannot."""

    def __init__(self, reason: str, hint: str = "") -> None:
        """`hint` replaces that of the server."""
        super().__init__(reason)
        self.hint = hint


class Executed(NamedTuple):
    """The outcome of one command."""

    reply: bytes | None
    """None if the command blocks."""
    use: KeyUse[bytes] = KeyUse()
    field_uses: Sequence[KeyUse[Field]] = ()
    """What it did to hash fields. A script or a transaction has an item for each command."""
    undo: Undo | None = None
    """Set if the command changed data, and a failover may lose that change."""


class Listener(Protocol):
    """The receiver of what a server sends later than the reply to a request."""

    def on_push(self, data: bytes) -> None:
        """Receive a pub/sub message."""

    def on_unblocked(self, executed: Executed, *, has_timed_out: bool) -> None:
        """Receive the outcome of the command that blocked."""

    def on_dropped(self) -> None:
        """Learn that the server has closed the connection."""


class Session(Protocol):
    """The server's end of a connection."""

    @property
    def is_in_multi(self) -> bool: ...

    def execute(self, words: list[bytes]) -> Executed:
        """Execute a command, whose name is in uppercase. Raises `LackingFeatureError`."""

    def disconnect(self) -> None:
        """End any blocked command and all subscriptions."""


class Server(Protocol):
    """The server of one run."""

    run: Run
    hint: str
    """What to do about a `LackingFeatureError`."""

    def connect(self, listener: Listener) -> Session: ...

    def is_write(self, words: list[bytes]) -> bool:
        """Return whether a command, whose name is in uppercase, can change data."""

    def submit(self, at_s: float, job: Callable[[], None]) -> None:
        """Call `job`, which executes the commands that arrive at the time `at_s`."""

    def drain(self) -> None:
        """Wait for the commands in flight, including those of crashed functions."""
