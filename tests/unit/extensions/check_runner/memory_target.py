"""An in-memory target for trials, which can be configured to violate its guarantees."""

import threading
from collections import Counter, defaultdict
from collections.abc import Iterator

from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.targets.base import ChangedError, DataTypeStore, ReadResult, Store
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.extensions.targets.target import FaultLifecycle, Target
from kvctl_node.errors import IndeterminateError, UnavailableError


class MemoryTarget(Target):
    """A single-copy store. With `keeps_siblings`, writes with a stale context become siblings."""

    nodes = ("a", "b")
    fault_kinds = frozenset({FaultKind.KILL})
    has_counters = has_sets = True

    def __init__(self, *, keeps_siblings: bool = False, loses_every: int = 0) -> None:
        """If `loses_every` is N, acknowledge but discard every Nth write."""
        self.keeps_siblings = keeps_siblings
        self.has_compare_and_set = not keeps_siblings
        self.guarantees = frozenset(Guarantee) - {Guarantee.SERIALIZABILITY}
        self.lock = threading.Lock()
        self.versions: dict[str, dict[int, bytes | None]] = {}
        """The values of each key, by write number."""
        self.counts: defaultdict[str, Counter[bytes]] = defaultdict(Counter)
        """The elements of each set. A counter is the count of the empty element."""
        self.writes = 0
        self.loses_every = loses_every
        self.is_down = False

    def open_store(self) -> Store:
        return MemoryStore(self)

    def fault_lifecycle(self, fault: PlannedFault) -> FaultLifecycle:
        self.is_down = True
        yield 0
        self.is_down = False
        yield 1

    def wait_for_convergence(self, timeout_s: float) -> None:
        assert not self.is_down


class MemoryStore(DataTypeStore):
    """A `MemoryTarget` client. While the target is down, every second write still applies."""

    def __init__(self, target: MemoryTarget) -> None:
        self._target = target

    def read(self, key: str, *, node: str | None = None) -> ReadResult:
        with self._target.lock:
            if self._target.is_down:
                raise UnavailableError("it is down.")
            versions = dict(self._target.versions.get(key, {}))
        live = any(value is not None for value in versions.values())
        return ReadResult(tuple(versions.values()) if live else (), frozenset(versions))

    def write(self, key: str, value: bytes | None, *, over: ReadResult | None = None) -> None:
        target = self._target
        with target.lock:
            versions = target.versions.setdefault(key, {})
            target.writes += 1
            if target.is_down and target.writes % 2:
                raise IndeterminateError("no answer.")
            superseded = set(versions) if over is None else over.context or frozenset()
            if not target.keeps_siblings and over is not None and superseded != set(versions):
                raise ChangedError("the key was modified concurrently")
            if not target.loses_every or target.writes % target.loses_every:
                kept = {
                    number: sibling
                    for number, sibling in versions.items()
                    if number not in superseded
                }
                target.versions[key] = {**kept, target.writes: value}
            if target.is_down:
                raise IndeterminateError("no answer.")

    def increment(self, key: str, by: int) -> None:
        self._count(key, b"", by)

    def read_total(self, key: str, *, node: str | None = None) -> int:
        with self._target.lock:
            return self._target.counts[key][b""]

    def set_add(self, key: str, element: bytes) -> None:
        self._count(key, element, 1)

    def set_remove(self, key: str, element: bytes) -> None:
        self._count(key, element, -1)

    def read_elements(self, key: str, *, node: str | None = None) -> tuple[bytes, ...]:
        with self._target.lock:
            return tuple(+self._target.counts[key])

    def _count(self, key: str, element: bytes, by: int) -> None:
        target = self._target
        with target.lock:
            target.writes += 1
            if not target.loses_every or target.writes % target.loses_every:
                target.counts[key][element] += by

    def keys(self, prefix: str) -> Iterator[bytes]:
        with self._target.lock:
            return iter([key.encode() for key in self._target.versions if key.startswith(prefix)])

    def close(self) -> None:
        pass
