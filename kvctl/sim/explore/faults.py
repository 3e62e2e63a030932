"""The kinds of fault, and the steps at which they can strike.

A *step* is a request or a sleep of one function. Faults are tied to steps rather than to times, so
they strike where the application can notice them, and stay in place when others are removed.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from enum import Enum, StrEnum, auto
from typing import NamedTuple

from kvctl_node.errors import InvalidRequestError


class Kind(StrEnum):
    """A kind of fault."""

    LOST_REQUEST = "lost-request"
    LOST_REPLY = "lost-reply"
    NODE_CRASH = "node-crash"
    PARTITION = "partition"
    APP_PAUSE = "app-pause"
    APP_CRASH = "app-crash"


class Action(Enum):
    """What a function does at a step."""

    START = auto()
    SLEEP = auto()
    READ = auto()
    WRITE = auto()


NODE_FAULTS = (Kind.NODE_CRASH, Kind.PARTITION)
_EVEN = dict.fromkeys(Kind, 1.0)
_WEIGHTS: dict[Action, dict[Kind, float]] = {
    Action.START: {Kind.NODE_CRASH: 1, Kind.PARTITION: 5},
    Action.SLEEP: {Kind.APP_PAUSE: 2, Kind.APP_CRASH: 1},
    Action.READ: {**_EVEN, Kind.LOST_REQUEST: 0.5, Kind.LOST_REPLY: 0.5},
    Action.WRITE: {**_EVEN, Kind.LOST_REPLY: 2.5, Kind.APP_CRASH: 1.5},
}

Position = tuple[int, int]
"""A function and one of its steps, both counted from 1. Step 0 precedes the function's start."""


class Step(NamedTuple):
    """A point at which a fault can strike."""

    position: Position
    action: Action
    time_s: float
    site: Hashable = None
    """Equal for the iterations of a retry loop."""
    expiries_s: Sequence[float] = ()
    """The time until each of the function's leases and recently used keys expires."""
    holds_lease: bool = False
    has_read_wall_clock: bool = False

    @property
    def weights(self) -> Mapping[Kind, float]:
        """The kinds of fault that are possible here, and their relative frequencies."""
        return _WEIGHTS[self.action]


class Fault(NamedTuple):
    """A fault at one step."""

    position: Position
    kind: Kind
    seconds: float = 0
    """The fault's duration, or for an application crash, the time from the start of the step."""
    nodes: tuple[str, ...] = ()
    until_takeover: bool = False
    """Whether a pause ends as soon as another function rewrites a key that has expired in it."""

    def __str__(self) -> str:
        seconds = f"{self.seconds:g}s" if self.seconds else ""
        target = "takeover" if self.until_takeover else ",".join(self.nodes)
        return ":".join(filter(None, ("{}.{}".format(*self.position), self.kind, seconds, target)))


def parse_kinds(names: str | Sequence[str] | None) -> list[Kind]:
    """Parse the `faults` argument. Raises `InvalidRequestError`."""
    if names is None:
        return list(Kind)
    names = names.replace(",", " ").split() if isinstance(names, str) else list(names)
    for name in names:
        if name not in list(Kind):
            raise InvalidRequestError(f"unknown fault {name!r}; the faults are {', '.join(Kind)}")
    return [Kind(name) for name in names]
