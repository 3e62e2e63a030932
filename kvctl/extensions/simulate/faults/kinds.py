"""The kinds of fault, and the steps at which they can strike.

A *step* is a request or a sleep of one function. Faults are tied to steps rather than to times, so
they strike where the application can notice them, and do not depend on the length of a pause.
"""

from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from enum import Enum, StrEnum, auto
from typing import NamedTuple

from kvctl_node.errors import InvalidRequestError

ORDINARY_PAUSE_S_MAX = 12
"""Only a pause that aims at an expiry can be longer."""
PAUSES_S = (0.1, 0.3, 1, 3, ORDINARY_PAUSE_S_MAX)
"""The lengths of ordinary pauses."""
CRASH_AFTER_REQUEST_S = 1
"""The `Fault.seconds` of a crash that lets its request take effect, but not return."""


class Kind(StrEnum):
    """A kind of fault."""

    LOST_REQUEST = "lost-request"
    LOST_REPLY = "lost-reply"
    NODE_CRASH = "node-crash"
    PARTITION = "partition"
    APP_PAUSE = "app-pause"
    APP_CRASH = "app-crash"
    OUTAGE = "outage"
    REDIS_RESTART = "redis-restart"
    REDIS_FAILOVER = "redis-failover"


class Action(Enum):
    """What a function does at a step."""

    START = auto()
    SLEEP = auto()
    READ = auto()
    WRITE = auto()
    SUBSCRIBE = auto()


class Until(StrEnum):
    """An event that ends a fault early."""

    TAKEOVER = "takeover"
    """Another function rewrites a key that has expired during a pause."""
    ERROR = "error"
    """A client has used up its retries during an outage."""


NODE_FAULTS = (Kind.NODE_CRASH, Kind.PARTITION)
SERVER_FAULTS = (Kind.REDIS_RESTART, Kind.REDIS_FAILOVER)
"""At a request, these strike once the server has executed it."""
_OPT_IN_FAULTS = (Kind.OUTAGE, *SERVER_FAULTS)
"""Most programs are not meant to survive these, so they are never enabled by default."""
_EVEN = {**dict.fromkeys(Kind, 1.0), Kind.OUTAGE: 0.4}
_AT_READ = {**_EVEN, Kind.LOST_REQUEST: 0.5, Kind.LOST_REPLY: 0.5}
_WEIGHTS: dict[Action, dict[Kind, float]] = {
    Action.START: {Kind.NODE_CRASH: 1, Kind.PARTITION: 5, **dict.fromkeys(SERVER_FAULTS, 1)},
    Action.SLEEP: {Kind.APP_PAUSE: 2, Kind.APP_CRASH: 1, **dict.fromkeys(SERVER_FAULTS, 1)},
    Action.READ: _AT_READ,
    Action.WRITE: {**_EVEN, Kind.LOST_REPLY: 2.5, Kind.APP_CRASH: 1.5},
    Action.SUBSCRIBE: {**_AT_READ, Kind.OUTAGE: 4},
}

Position = tuple[int, int]
"""A function and one of its steps, both counted from 1. Step 0 precedes the function's start."""


class Expiry(NamedTuple):
    """A key that a pause may outlast."""

    wait_s: float
    """The time until it expires."""
    spared_s: float
    """The time until the first key expires that the pause should not outlast."""


class Step(NamedTuple):
    """A point at which a fault can strike."""

    position: Position
    action: Action
    time_s: float
    site: Hashable = None
    """The step's line of code and its request, which every iteration of a retry loop shares."""
    expiries: Callable[[], Sequence[Expiry]] = tuple
    """Returns the keys that a pause at this step may outlast. By default, there are none."""
    holds_lease: bool = False
    has_read_wall_clock: bool = False
    steps_early: int = 0
    """How many steps of the other functions a late start could not wait for (see `late_start`).

    This is 0 except at the late function's first step.
    """
    request: Hashable = None
    """The step's logical request (see `step_log`)."""
    unreplicated: int = 0
    """How many writes a failover could lose, if every command of this step is a write."""

    @property
    def weights(self) -> Mapping[Kind, float]:
        """The kinds of fault that are possible here, and their relative frequencies."""
        return _WEIGHTS[self.action]


class Fault(NamedTuple):
    """A fault at one step."""

    position: Position
    kind: Kind
    seconds: float = 0
    """The fault's duration, or for an application crash, the time from the start of the step.

    A restart lasts while commands get LOADING, and a failover while writes get READONLY.
    """
    nodes: tuple[str, ...] = ()
    until: Until | None = None
    steps: int = 0
    """If positive, a pause ends once the other functions have taken this many steps."""
    delay_s: float = 0
    """The time from the step to the start of an outage."""
    writes: int = 0
    """The most writes that a failover loses."""

    def __str__(self) -> str:
        parts = ["{}.{}".format(*self.position), str(self.kind)]
        if self.seconds:
            parts.append(f"{self.seconds:g}s")
        if self.delay_s:
            parts.append(f"+{self.delay_s:g}s")
        if self.nodes:
            parts.append(",".join(self.nodes))
        elif self.until:
            parts.append(str(self.until))
        elif self.steps:
            parts.append(f"{self.steps}steps")
        elif self.writes:
            parts.append(f"{self.writes}lost")
        return ":".join(parts)


def supported_kinds(nodes: int, *, has_redis: bool) -> list[Kind]:
    """Return the faults that a run can have. Without nodes, it uses the complete Redis server."""
    excluded = {*SERVER_FAULTS} if nodes else {*NODE_FAULTS}
    if not has_redis:
        excluded.add(Kind.OUTAGE)
    if nodes == 1:
        excluded.add(Kind.PARTITION)
    return [kind for kind in Kind if kind not in excluded]


def parse_kinds(names: str | Sequence[str] | None, nodes: int, *, has_redis: bool) -> list[Kind]:
    """Parse the `faults` argument. Raises `InvalidRequestError`."""
    if names is None:
        supported = supported_kinds(0 if has_redis else nodes, has_redis=has_redis)
        return [kind for kind in supported if kind not in _OPT_IN_FAULTS]
    names = names.replace(",", " ").split() if isinstance(names, str) else list(names)
    for name in names:
        if name not in list(Kind):
            raise InvalidRequestError(f"unknown fault {name!r}; the faults are {', '.join(Kind)}")
    if Kind.OUTAGE in names and not has_redis:
        raise InvalidRequestError(
            "the fault 'outage' affects only Redis connections",
            hint="pass `redis=True`, or use 'lost-request' for kvctl's client",
        )
    if nodes == 1 and set(names) == {Kind.PARTITION}:
        raise InvalidRequestError(
            "the fault 'partition' cannot strike a cluster of one node",
            hint="increase `nodes`, or pass `faults=[]` to vary only the timing",
        )
    return [Kind(name) for name in names]


def check_server_faults(kinds: Collection[Kind], *, has_redis: bool, gateway_reason: str) -> None:
    """Raise `InvalidRequestError` if a test has no server that `kinds` could restart."""
    kind = next((kind for kind in SERVER_FAULTS if kind in kinds), None)
    if kind and not has_redis:
        raise InvalidRequestError(
            f"the fault '{kind}' affects only the Redis server",
            hint="pass `redis=True`, or use 'node-crash' to restart one of kvctl's nodes",
        )
    if kind and gateway_reason:
        raise InvalidRequestError(
            f"the fault '{kind}' needs the complete Redis server, but this test runs on kvctl's "
            f"Redis gateway, because {gateway_reason}",
            hint="use 'node-crash' to restart a node behind the gateway, or see "
            "`kvctl help simulate-reference` for how to use the complete server",
        )
