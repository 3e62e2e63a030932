"""The fault schedule, which is generated from a seed before the run.

    time     0 ├─quiet─┤ kill n2 ├──quiet──┤ partition n1,n4 │ ├──quiet──┤ end
                                                 │ pause n5 │

The run is divided into slots of a few seconds, and one fault starts in each slot. Some faults end
in the same slot, so that the store can recover; others last into the next, so that faults overlap.
Every kind occurs once before any kind repeats. The last part of the run has no faults.

Only one node's disk is ever corrupted, because no store survives the corruption of all its disks.
"""

import random
from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import NamedTuple

from kvctl_node.errors import InvalidRequestError

SLOT_S = 6.0
BEGIN_SHARE = 0.08
"""The fraction of the run that passes before the first fault."""
END_SHARE = 0.9
"""The fraction of the run by which the last fault has ended."""
RECOVERY_S = 5.0
"""The time that a restarted node may need before it serves requests."""


class FaultKind(StrEnum):
    """The kinds of fault, as named in `--faults`."""

    KILL = "kill"
    PAUSE = "pause"
    RESTART = "restart"
    PARTITION = "partition"
    LINK = "link"
    CLOCK = "clock"
    DISK = "disk"
    TOPOLOGY = "topology"


class DiskFault(StrEnum):
    """The kinds of disk fault."""

    FULL = "full"
    """The disk has no free space while the fault lasts."""
    SLOW = "slow"
    """Every commit is delayed while the fault lasts."""
    BIT = "flipped bit"
    """The process crashes right after a commit, and one stored bit is flipped."""
    TAIL = "lost tail"
    """The process crashes right after a commit, and its most recent writes are lost."""

    @property
    def corrupts_data(self) -> bool:
        """Whether the fault destroys stored data."""
        return self in (DiskFault.BIT, DiskFault.TAIL)


FAULT_CHOICES = ("none", *FaultKind)
"""The values that `--faults` accepts."""


def parse_fault_kinds(names: Iterable[str]) -> tuple[FaultKind, ...]:
    """Parse fault names; `none` alone yields (). Raise `InvalidRequestError` for unknown names."""
    given = [name.strip() for name in names if name.strip()]
    if given == ["none"]:
        return ()
    for name in given:
        if name not in list(FaultKind):
            raise InvalidRequestError(
                f"unknown fault {name!r}", hint=f"choose from: {', '.join(FaultKind)}, or none"
            )
    return tuple(FaultKind(name) for name in given)


PROCESS_FAULTS = (FaultKind.KILL, FaultKind.PAUSE, FaultKind.RESTART)
_HOST_FAULTS = (*PROCESS_FAULTS, FaultKind.CLOCK, FaultKind.DISK)


class PlannedFault(NamedTuple):
    """One scheduled fault. Times are in seconds from the start of the run."""

    id: int
    kind: FaultKind
    begins_s: float
    ends_s: float
    nodes: tuple[str, ...]
    """The affected nodes: one side of a network partition, or () for a topology change."""
    loss: float = 0.0
    """For a link fault, the fraction of messages that are dropped."""
    delay_ms: int = 0
    """The delay of each message for a link fault, or of each commit for a slow disk."""
    offset_ms: int = 0
    """For a clock fault, the skew. A negative value sets the clock back."""
    disk_fault: str = ""
    """For a disk fault, a `DiskFault` value."""

    def __str__(self) -> str:
        """Return the nodes, such as `n1,n2`, with the details of a link, clock or disk fault."""
        parts = (
            f"{self.loss:.0%} loss" if self.loss else "",
            f"{self.offset_ms:+} ms skew" if self.offset_ms else "",
            self.disk_fault,
            f"{self.delay_ms} ms delay" if self.delay_ms else "",
        )
        details = ", ".join(filter(None, parts))
        nodes = ",".join(self.nodes) or "temporary node"
        return f"{nodes} ({details})" if details else nodes


def generate_schedule(
    seed: int, kinds: Sequence[FaultKind], nodes: Sequence[str], seconds: float
) -> tuple[PlannedFault, ...]:
    """Return the faults of a run in start order. The result depends only on the arguments."""
    if not kinds:
        return ()
    rng = random.Random(f"faults {seed}")
    begin_s, end_s = seconds * BEGIN_SHARE, seconds * END_SHARE
    count = max(len(kinds), round((end_s - begin_s) / SLOT_S))
    slot_s = (end_s - begin_s) / count
    planned: list[PlannedFault] = []
    pending_kinds: list[FaultKind] = []
    for number in range(count):
        if not pending_kinds:
            # A node can join only while a majority is up, so topology changes go first.
            pending_kinds = sorted(rng.sample(kinds, len(kinds)), key=FaultKind.TOPOLOGY.__eq__)
        begins_s = begin_s + (number + rng.uniform(0.0, 0.3)) * slot_s
        ends_s = min(end_s, begins_s + rng.uniform(0.4, 1.4) * slot_s)
        planned.append(
            _generate_fault(rng, number, pending_kinds.pop(), begins_s, ends_s, nodes, planned)
        )
    return tuple(planned)


def _generate_fault(
    rng: random.Random,
    number: int,
    kind: FaultKind,
    begins_s: float,
    ends_s: float,
    nodes: Sequence[str],
    earlier: Sequence[PlannedFault],
) -> PlannedFault:
    fault = PlannedFault(number, kind, round(begins_s, 3), round(ends_s, 3), ())
    # A stopped node cannot be stopped again, and the links to it carry no messages.
    down = {
        name
        for other in earlier
        if other.kind in _HOST_FAULTS and other.ends_s + RECOVERY_S >= begins_s
        for name in other.nodes
    }
    available = [name for name in nodes if name not in down]
    if len(available) < 2:
        available = list(nodes)
    if kind in PROCESS_FAULTS:
        # At least two nodes stay up, so that there is a link left to cut.
        return fault._replace(
            nodes=_sample_nodes(rng, available, min(len(nodes) // 2, len(available) - 2))
        )
    if kind is FaultKind.PARTITION:
        return fault._replace(nodes=_sample_nodes(rng, available, len(available) - 1))
    if kind is FaultKind.TOPOLOGY:
        return fault
    if kind is FaultKind.CLOCK:
        offset_ms = rng.choice((-1, 1)) * round(10 ** rng.uniform(2, 8))
        return fault._replace(nodes=(rng.choice(available),), offset_ms=offset_ms)
    if kind is FaultKind.DISK:
        return _generate_disk_fault(
            rng, fault, available, [other for other in earlier if other.disk_fault]
        )
    endpoints = _sample_nodes(rng, available, 2)
    if rng.random() < 0.5:
        return fault._replace(nodes=endpoints, loss=round(rng.uniform(0.1, 0.9), 2))
    return fault._replace(nodes=endpoints, delay_ms=rng.randint(20, 1000))


def _generate_disk_fault(
    rng: random.Random,
    fault: PlannedFault,
    available: Sequence[str],
    earlier: Sequence[PlannedFault],
) -> PlannedFault:
    """Choose a disk fault, cycling through the kinds and confining corruption to one node."""
    in_round = len(earlier) % len(DiskFault)
    used = {other.disk_fault for other in earlier[len(earlier) - in_round :]}
    kind = rng.choice([other for other in DiskFault if other not in used])
    corrupted = [other.nodes for other in earlier if DiskFault(other.disk_fault).corrupts_data]
    nodes = corrupted[0] if kind.corrupts_data and corrupted else (rng.choice(available),)
    delay_ms = rng.randint(20, 500) if kind is DiskFault.SLOW else 0
    return fault._replace(nodes=nodes, disk_fault=kind, delay_ms=delay_ms)


def _sample_nodes(rng: random.Random, nodes: Sequence[str], limit: int) -> tuple[str, ...]:
    return tuple(sorted(rng.sample(nodes, rng.randint(1, max(1, min(limit, len(nodes)))))))
