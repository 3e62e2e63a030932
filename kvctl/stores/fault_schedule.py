"""The schedule of faults, drawn from a seed before the run.

    time     0 ├─quiet─┤ kill n2 ├──quiet──┤ partition n1,n4 │ ├──quiet──┤ end
                                                 │ pause n5 │

The run is divided into slots of some seconds. One fault begins in each slot. Some end in the same
slot, so that the store can recover; others last into the next, so that faults overlap. Every kind
comes once before any comes again. The last part of the run has no faults.

Data is damaged on one disk only, because no store survives damage to all of them.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import NamedTuple

from kvctl_node.errors import InvalidRequestError

SLOT_S = 6.0
BEGIN_SHARE = 0.08
"""Share of the run before the first fault."""
END_SHARE = 0.9
"""Share of the run until the last fault is over."""
RETURN_S = 5.0
"""Time that a restarted node may need before it serves."""


class FaultKind(StrEnum):
    """The names for `--faults`."""

    KILL = "kill"
    PAUSE = "pause"
    RESTART = "restart"
    PARTITION = "partition"
    LINK = "link"
    CLOCK = "clock"
    DISK = "disk"
    TOPOLOGY = "topology"


class DiskHarm(StrEnum):
    """Faults of a disk."""

    FULL = "full"
    """There is no free space for a while."""
    SLOW = "slow"
    """Every commit takes longer for a while."""
    BIT = "flipped bit"
    """The process dies right after a commit, and one stored bit is wrong."""
    TAIL = "lost tail"
    """The process dies right after a commit, and its last writes are gone."""

    @property
    def damages(self) -> bool:
        """Whether data is lost."""
        return self in (DiskHarm.BIT, DiskHarm.TAIL)


FAULT_WORDS = ("none", *FaultKind)
"""What `--faults` takes."""


def fault_kinds(names: Iterable[str]) -> tuple[FaultKind, ...]:
    """The kinds by name; () for `none` alone. Raises `InvalidRequestError`."""
    given = [name.strip() for name in names if name.strip()]
    if given == ["none"]:
        return ()
    for name in given:
        if name not in list(FaultKind):
            raise InvalidRequestError(
                f"unknown fault {name!r}", hint=f"choose from: {', '.join(FaultKind)}, or none"
            )
    return tuple(FaultKind(name) for name in given)


_ON_NODES = (FaultKind.KILL, FaultKind.PAUSE, FaultKind.RESTART)
_ON_MACHINES = (*_ON_NODES, FaultKind.CLOCK, FaultKind.DISK)


class PlannedFault(NamedTuple):
    """One fault. Times are in seconds from the beginning of the run."""

    id: int
    kind: FaultKind
    begins_s: float
    ends_s: float
    nodes: tuple[str, ...]
    """The nodes affected; of a partition, one side; () for a server that joins and leaves."""
    loss: float = 0.0
    """Of a link: the share of messages that are lost."""
    delay_ms: int = 0
    """Of a link: delay of each message. Of a slow disk: delay of each commit."""
    offset_ms: int = 0
    """Of a clock: how far it is ahead; negative: behind."""
    harm: str = ""
    """Of a disk: a `DiskHarm`."""

    def __str__(self) -> str:
        """`n1,n2`, and the details of a link, a clock or a disk."""
        parts = (
            f"{self.loss:.0%} loss" if self.loss else "",
            f"{self.offset_ms:+} ms skew" if self.offset_ms else "",
            self.harm,
            f"{self.delay_ms} ms delay" if self.delay_ms else "",
        )
        details = ", ".join(filter(None, parts))
        nodes = ",".join(self.nodes) or "temporary node"
        return f"{nodes} ({details})" if details else nodes


def draw_schedule(
    seed: int, kinds: Sequence[FaultKind], nodes: Sequence[str], seconds: float
) -> tuple[PlannedFault, ...]:
    """The faults of a run, in the order in which they begin. The arguments determine them."""
    if not kinds:
        return ()
    rng = random.Random(f"faults {seed}")
    begin_s, end_s = seconds * BEGIN_SHARE, seconds * END_SHARE
    count = max(len(kinds), round((end_s - begin_s) / SLOT_S))
    slot_s = (end_s - begin_s) / count
    planned: list[PlannedFault] = []
    turns: list[FaultKind] = []
    for number in range(count):
        if not turns:
            # A server can join only while most others run, so this comes before other faults.
            turns = sorted(rng.sample(kinds, len(kinds)), key=FaultKind.TOPOLOGY.__eq__)
        begins_s = begin_s + (number + rng.uniform(0.0, 0.3)) * slot_s
        ends_s = min(end_s, begins_s + rng.uniform(0.4, 1.4) * slot_s)
        planned.append(_draw(rng, number, turns.pop(), begins_s, ends_s, nodes, planned))
    return tuple(planned)


def _draw(
    rng: random.Random,
    number: int,
    kind: FaultKind,
    begins_s: float,
    ends_s: float,
    nodes: Sequence[str],
    before: Sequence[PlannedFault],
) -> PlannedFault:
    fault = PlannedFault(number, kind, round(begins_s, 3), round(ends_s, 3), ())
    # A stopped node cannot be stopped again, and the links to it carry no messages.
    gone = {
        name
        for other in before
        if other.kind in _ON_MACHINES and other.ends_s + RETURN_S >= begins_s
        for name in other.nodes
    }
    there = [name for name in nodes if name not in gone]
    if len(there) < 2:
        there = list(nodes)
    if kind in _ON_NODES:
        # At least two nodes stay up, so that there is a link left to cut.
        return fault._replace(nodes=_some(rng, there, min(len(nodes) // 2, len(there) - 2)))
    if kind is FaultKind.PARTITION:
        return fault._replace(nodes=_some(rng, there, len(there) - 1))
    if kind is FaultKind.TOPOLOGY:
        return fault
    if kind is FaultKind.CLOCK:
        offset_ms = rng.choice((-1, 1)) * round(10 ** rng.uniform(2, 8))
        return fault._replace(nodes=(rng.choice(there),), offset_ms=offset_ms)
    if kind is FaultKind.DISK:
        return _draw_disk(rng, fault, there, [one for one in before if one.harm])
    slow = _some(rng, there, 2)
    if rng.random() < 0.5:
        return fault._replace(nodes=slow, loss=round(rng.uniform(0.1, 0.9), 2))
    return fault._replace(nodes=slow, delay_ms=rng.randint(20, 1000))


def _draw_disk(
    rng: random.Random, fault: PlannedFault, there: Sequence[str], before: Sequence[PlannedFault]
) -> PlannedFault:
    """Every kind comes once before any comes again; damage is always on the same disk."""
    since = len(before) % len(DiskHarm)
    known = {one.harm for one in before[len(before) - since :]}
    harm = rng.choice([one for one in DiskHarm if one not in known])
    damaged = [one.nodes for one in before if DiskHarm(one.harm).damages]
    nodes = damaged[0] if harm.damages and damaged else (rng.choice(there),)
    delay_ms = rng.randint(20, 500) if harm is DiskHarm.SLOW else 0
    return fault._replace(nodes=nodes, harm=harm, delay_ms=delay_ms)


def _some(rng: random.Random, nodes: Sequence[str], most: int) -> tuple[str, ...]:
    return tuple(sorted(rng.sample(nodes, rng.randint(1, max(1, min(most, len(nodes)))))))
