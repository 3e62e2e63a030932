"""An in-memory store with two replicas and an optional defect that a crash triggers."""

import threading
import time
from collections.abc import Callable, Iterator
from enum import StrEnum
from itertools import count
from typing import NamedTuple

from kvctl.extensions.targets.base import ChangedError, ReadResult, Store
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.extensions.targets.target import EVENTUAL_GUARANTEES, FaultLifecycle, Target
from kvctl_node.errors import IndeterminateError, UnavailableError

UNSYNCED_S = 1.0


class Defect(StrEnum):
    """What goes wrong in a crash."""

    NONE = "none"
    TOTAL_LOSS = "total loss"
    LOST_TAIL = "loss of the last second"
    RESURRECTION = "a deleted key returns"
    APPLIED_REJECTION = "a rejected write is applied"
    STALE_REPLICA = "a replica never converges"


class Change(NamedTuple):
    """An entry in the commit log. A value of None is a delete."""

    time_s: float
    key: str
    value: bytes | None


class DefectiveTarget(Target):
    """A primary that serves every client, and a backup that only the final reads query.

    With `STALE_REPLICA`, the backup crashes. Otherwise, the primary does. While it is down, a
    correct store rejects two writes in three, and applies the third without acknowledging it.
    """

    nodes = readers = ("primary", "backup")
    guarantees = EVENTUAL_GUARANTEES
    keeps_siblings = False
    has_compare_and_set = True
    fault_kinds = frozenset({FaultKind.KILL})

    def __init__(
        self, defect: Defect, *, latency_s: float = 0.0, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.defect = defect
        self.latency_s = latency_s
        self.has_misbehaved = False
        """Whether the defect has affected at least one write."""
        self.log: list[Change] = []
        self.primary: dict[str, bytes | None] = {}
        self._backup: dict[str, bytes | None] = {}
        self._clock = clock
        self._lock = threading.RLock()
        self._is_down = False
        self._writes_while_down = count(1)

    def open_store(self) -> Store:
        return DefectiveStore(self)

    def fault_lifecycle(self, fault: PlannedFault) -> FaultLifecycle:
        self.crash()
        yield 0
        self.restart()
        yield 1

    def wait_for_convergence(self, timeout_s: float) -> None:
        assert not self._is_down

    def crash(self) -> None:
        """Go down, and rebuild both replicas from the part of the log that survives."""
        with self._lock:
            self._is_down = True
            if self.defect is Defect.STALE_REPLICA:
                return
            self.log = self._surviving_log()
            recovered = {change.key: change.value for change in self.log}
            self.has_misbehaved |= any(recovered.get(k) != v for k, v in self.primary.items())
            self.primary, self._backup = recovered, dict(recovered)

    def restart(self) -> None:
        self._is_down = False

    def _surviving_log(self) -> list[Change]:
        match self.defect:
            case Defect.TOTAL_LOSS:
                return []
            case Defect.LOST_TAIL:
                synced_s = self._clock() - UNSYNCED_S
                return [change for change in self.log if change.time_s < synced_s]
            case Defect.RESURRECTION:
                return [change for change in self.log if change.value is not None]
        return self.log

    def read(self, key: str, node: str | None) -> bytes | None:
        with self._lock:
            if self._is_down and self.defect is not Defect.STALE_REPLICA:
                raise UnavailableError("the primary is down")
            return (self._backup if node == "backup" else self.primary).get(key)

    def write(self, key: str, value: bytes | None, over: ReadResult | None) -> None:
        with self._lock:
            if over is not None and over.context != self.primary.get(key):
                raise ChangedError("the key has changed")
            if not self._is_down:
                self._apply(key, value)
            elif self.defect is Defect.STALE_REPLICA:
                self._apply(key, value, reaches_backup=False)
                self.has_misbehaved = True
            elif next(self._writes_while_down) % 3 == 0:
                self._apply(key, value)
                raise IndeterminateError("the primary did not reply")
            else:
                if self.defect is Defect.APPLIED_REJECTION:
                    self._apply(key, value)
                    self.has_misbehaved = True
                raise UnavailableError("the primary is down")

    def _apply(self, key: str, value: bytes | None, *, reaches_backup: bool = True) -> None:
        self.primary[key] = value
        self.log.append(Change(self._clock(), key, value))
        if reaches_backup:
            self._backup[key] = value


class DefectiveStore(Store):
    """A client of a `DefectiveTarget`."""

    def __init__(self, target: DefectiveTarget) -> None:
        self._target = target

    def read(self, key: str, *, node: str | None = None) -> ReadResult:
        time.sleep(self._target.latency_s)
        value = self._target.read(key, node)
        return ReadResult(() if value is None else (value,), value)

    def write(self, key: str, value: bytes | None, *, over: ReadResult | None = None) -> None:
        time.sleep(self._target.latency_s)
        self._target.write(key, value, over)

    def keys(self, prefix: str) -> Iterator[bytes]:
        for key, value in self._target.primary.items():
            if value is not None and key.startswith(prefix):
                yield key.encode()

    def close(self) -> None:
        pass
