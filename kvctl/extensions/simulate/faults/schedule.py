"""The seed, start times and faults of a run, and the text that replays them."""

import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from kvctl.extensions.simulate.faults.kinds import (
    NODE_FAULTS,
    ORDINARY_PAUSE_S_MAX,
    SERVER_FAULTS,
    Fault,
    Kind,
    Step,
    Until,
)
from kvctl.extensions.simulated_cluster.hosts import WALL_START_MS
from kvctl_node.errors import InvalidRequestError

STARTUP_MS = 100
"""The time from the start of the cluster to that of the test, which is what a replay shows."""
EXHAUSTIVE_LOSS_MAX = 16
"""Shrinking tries every loss of up to this many writes, and bisects a larger one."""
_SEED = re.compile(r"(\d{1,20})(?:@(2\d{3}-[\d-]{5}T[\d:.]{8,12}Z))?")
_FAULT = re.compile(
    r"(?P<actor>\d{1,9})\.(?P<step>\d{1,9}):(?P<kind>[a-z-]+)"
    r"(?::(?P<seconds>\d{1,4}(?:\.\d+)?)s)?(?::\+(?P<delay>\d{1,4}(?:\.\d+)?)s)?"
    r"(?::(?:(?P<nodes>[n\d,]+)|(?P<until>takeover|error)|(?P<steps>\d{1,9})steps"
    r"|(?P<writes>\d{1,9})lost))?"
)
_LATE_START = re.compile(r"(\d{1,9}):after:(\d{1,9})")


class LateStart(NamedTuple):
    """A function that starts only after the others have taken some steps. This is not a fault."""

    function: int
    steps: int


class Schedule:
    """A seed, a fixed list of faults, and the Unix time at which the cluster starts."""

    def __init__(
        self,
        seed: int,
        faults: Sequence[Fault] = (),
        start_ms: int = WALL_START_MS,
        late_start: LateStart | None = None,
    ) -> None:
        self.seed, self.start_ms, self.late_start = seed, start_ms, late_start
        self.faults = list(faults)

    def __str__(self) -> str:
        head = str(self.seed)
        if self.start_ms != WALL_START_MS:
            head += f"@{format_time(self.start_ms + STARTUP_MS)}"
        if self.late_start:
            head += " {}:after:{}".format(*self.late_start)
        return " ".join((head, *map(str, self.faults)))

    def with_faults(self, faults: Sequence[Fault]) -> Schedule:
        """Return a schedule with the same seed and start times."""
        return Schedule(self.seed, faults, self.start_ms, self.late_start)

    @property
    def may_fail_over(self) -> bool:
        """Whether the run can have a failover, so that its writes must be revertible."""
        return any(fault.kind is Kind.REDIS_FAILOVER for fault in self.faults)

    def simplifications(self) -> Iterator[Schedule]:
        """Yield this schedule with each fault made milder, and with simpler start times."""
        for fault in self.faults:
            for milder in _milder(fault):
                yield self.with_faults([milder if f is fault else f for f in self.faults])
        if self.start_ms != WALL_START_MS:
            yield Schedule(self.seed, self.faults, WALL_START_MS, self.late_start)
        if self.late_start:
            yield Schedule(self.seed, self.faults, self.start_ms)

    def late_start_among(self, first: int, count: int) -> LateStart | None:
        """Return the run's late start, given the numbers of the functions that start now."""
        return self.late_start

    def fault_at(self, step: Step) -> Fault | None:
        """Return the fault for a step, if there is one."""
        matches = (fault for fault in self.faults if fault.position == step.position)
        return next((fault for fault in matches if fault.kind in step.weights), None)


def _milder(fault: Fault) -> Iterator[Fault]:
    """Yield the variants of a fault that are shorter or lose fewer writes, the mildest first."""
    if fault.kind is Kind.APP_PAUSE and fault.seconds > ORDINARY_PAUSE_S_MAX:
        yield Fault(fault.position, fault.kind, ORDINARY_PAUSE_S_MAX)
    if fault.kind in SERVER_FAULTS and fault.seconds:
        yield fault._replace(seconds=0)
    for writes in range(min(fault.writes, EXHAUSTIVE_LOSS_MAX + 1)):
        yield fault._replace(writes=writes)
    spared = fault.writes - EXHAUSTIVE_LOSS_MAX
    while (spared := spared // 2) > 0:
        yield fault._replace(writes=fault.writes - spared)


def format_time(unix_ms: int) -> str:
    """Format a Unix time as in RFC 3339."""
    return f"{datetime.fromtimestamp(unix_ms // 1000, UTC):%Y-%m-%dT%H:%M:%S}.{unix_ms % 1000:03}Z"


def parse_schedule(text: str, nodes: Sequence[str]) -> Schedule:
    """Parse the `replay` argument for a cluster of `nodes`. Raises `InvalidRequestError`."""
    invalid = InvalidRequestError(
        f"invalid replay {text!r} for this cluster",
        hint="copy it from the last line of a report, and keep the other arguments unchanged",
    )
    first, *words = text.split() or [""]
    if (head := _SEED.fullmatch(first)) is None:
        raise invalid
    seed, start = head.groups()
    start_ms = WALL_START_MS
    if start:
        try:
            start_ms = round(datetime.fromisoformat(start).timestamp() * 1000) - STARTUP_MS
        except ValueError:
            raise invalid from None
    faults, late_start = [], None
    for word in words:
        if match := _LATE_START.fullmatch(word):
            late_start = LateStart(int(match[1]), int(match[2]))
        elif fault := _parse_fault(word, nodes):
            faults.append(fault)
        else:
            raise invalid
    return Schedule(int(seed), faults, start_ms, late_start)


def _parse_fault(word: str, nodes: Sequence[str]) -> Fault | None:
    match = _FAULT.fullmatch(word)
    if match is None or match["kind"] not in list(Kind):
        return None
    fault = Fault(
        (int(match["actor"]), int(match["step"])),
        Kind(match["kind"]),
        float(match["seconds"] or 0),
        tuple(match["nodes"].split(",")) if match["nodes"] else (),
        Until(match["until"]) if match["until"] else None,
        int(match["steps"] or 0),
        float(match["delay"] or 0),
        int(match["writes"] or 0),
    )
    if bool(fault.nodes) != (fault.kind in NODE_FAULTS) or not set(fault.nodes) <= set(nodes):
        return None
    has_pause_option = fault.steps or fault.until is Until.TAKEOVER
    if has_pause_option and fault.kind is not Kind.APP_PAUSE:
        return None
    has_outage_option = fault.delay_s or fault.until is Until.ERROR
    if has_outage_option and fault.kind is not Kind.OUTAGE:
        return None
    if fault.writes and fault.kind is not Kind.REDIS_FAILOVER:
        return None
    return fault
