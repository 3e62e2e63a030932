"""The ports of the protocol core: what it needs from the world, as narrow interfaces.

The core (all of `kvctl_node` but `runtime/` and `storage/`) is a pure state machine. It is
handed the time as an `Instant` with every input, stores through a `StorageEngine`, and leaves what
it wants sent in an `Outbox`. Each port has a real implementation and one for tests; the contract
suites in `tests/contracts` run the same tests on all of them.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence, Set
from typing import NamedTuple, Protocol

import msgspec

from kvctl_node.protocol.client_messages import ClientRequest
from kvctl_node.protocol.peer_messages import PeerFrame
from kvctl_node.protocol.status import StorageStats
from kvctl_node.ring.partitioner import PlacedKeys


class Instant(msgspec.Struct, frozen=True, gc=False):
    """One reading of both clocks, taken once per turn of the loop."""

    monotonic_s: float
    """Seconds on a clock that never jumps: timers and timeouts."""
    wall_ms: int
    """Milliseconds since the Unix epoch: stamps, and deadlines that travel between processes."""


class Arrivals(NamedTuple):
    """What came in since the last turn, in the order in which a turn takes it."""

    links: Sequence[tuple[str, bool]] = ()
    """(peer, whether the connection was opened or lost)."""
    frames: Sequence[PeerFrame] = ()
    requests: Sequence[tuple[bytes, list[ClientRequest]]] = ()
    """(client, requests) for each of its frames."""


class Clock(Protocol):
    """Where instants come from: the operating system, or a simulation."""

    def now(self) -> Instant: ...


class Hint(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A note in a record: its copy is still to be brought to `target`, which has missed it.

    `counted` hints stood in for an acknowledgement, so they are kept until delivered; the others
    only save repair some work and may expire.
    """

    target: str
    number: int
    """Its place in the queue of the target."""
    since_ms: int
    """Wall-clock time of the first write that was missed."""
    size_bytes: int
    """Of the object, when the hint was left."""
    counted: bool


class Record(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A replica's copy of one key, as the storage engine keeps it.

    `content` is the canonical encoding of the object (causal context and siblings), the same bytes
    at every replica that holds the same versions; `digest` is its 16-byte hash. `recent` is the
    encoded list of recently applied request ids. The rest is local: never replicated, hashed or
    compared. `my_actor` is the actor under which this very copy mints dots, "" until it coordinates
    a put; `hints` say who is still to get the copy.
    """

    content: bytes
    digest: bytes
    recent: bytes = b""
    my_actor: str = ""
    hints: tuple[Hint, ...] = ()


class Position(NamedTuple):
    """A place in the (partition, key) order in which every replica scans."""

    partition: int
    key: bytes


class StoredEntry(NamedTuple):
    """One key of a scan page."""

    partition: int
    key: bytes
    record: Record


class ScanPage(msgspec.Struct, frozen=True):
    """A page of a scan: `entries` in order; `next` is where to go on, None at the end.

    Everything the engine holds between the start asked for and `next` is in `entries`.
    """

    entries: Sequence[StoredEntry]
    next: Position | None


class HintedKey(NamedTuple):
    """One place in the queue of a target."""

    number: int
    partition: int
    key: bytes
    size_bytes: int


class HintQueue(msgspec.Struct, frozen=True):
    """What is kept for one target."""

    target: str
    hints: int
    bytes: int
    """Size of the objects."""
    oldest_ms: int
    """Wall-clock time of the oldest hint."""


class HintQueues(Protocol):
    """The keys whose records have hints, by target, in the order in which these were left.

    Changed in the same transactions as the records, which have the hints themselves.
    """

    def add(
        self, target: str, partition: int, key: bytes, *, size_bytes: int, since_ms: int
    ) -> int:
        """Put a key at the end of a queue; returns its number there."""

    def remove(self, target: str, number: int) -> None:
        """Take a key out of a queue."""

    def page(self, target: str, after: int, limit: int) -> Sequence[HintedKey]:
        """Up to `limit` keys of a queue with numbers after `after`, as of the last commit, without
        those removed since."""

    def queues(self) -> Sequence[HintQueue]:
        """One entry per target that is to get something, by target. Reads all: for the start,
        before any turn."""


class StorageEngine(Protocol):
    """Durable map (partition, key) → Record. One thread calls it; nothing here blocks for long.

    A key always comes with the same partition, for its hash decides it; the two together give the
    order of a scan.

    A turn's writes (`put`, `drop`, `note_conflict`, `set_metadata`, and those to `hints`) are
    visible at once and durable when `commit` returns: all of them or, after a crash, none.
    """

    @property
    def hints(self) -> HintQueues:
        """Which records are still to be brought to other nodes."""

    @property
    def conflicted(self) -> Set[bytes]:
        """Keys noted to have siblings here: the same set for the engine's life, right at once."""

    def note_conflict(self, key: bytes, *, conflicted: bool) -> None:
        """The copy of a key, stored or dropped in this turn, got siblings or lost them."""

    def get(self, partition: int, key: bytes) -> Record | None:
        """The newest record, or None. Raises `CorruptRecordError` rather than guess."""

    def may_hold(self, placed: PlacedKeys) -> Collection[int]:
        """Which of these keys, by index, may have a record; all others certainly have none."""

    def put(self, partition: int, key: bytes, record: Record) -> None:
        """Replace the record of a key."""

    def put_new(self, placed: PlacedKeys, records: Sequence[Record]) -> None:
        """Set the records of different keys, which `may_hold` has left out."""

    def drop(self, partition: int, key: bytes) -> None:
        """Forget this copy (reaped or moved away). The caller raised the actor epoch before."""

    def scan(
        self,
        start: Position,
        stop_partition: int,
        *,
        limit: int,
        bytes_max: int,
        prefix: bytes = b"",
    ) -> ScanPage:
        """Records with start <= (partition, key) and partition < stop_partition, in order.

        Only of keys that begin with `prefix`, which is sought in each partition. At most `limit`
        entries and, after the first, at most `bytes_max` bytes of content.
        Raises `CorruptRecordError`.
        """

    def metadata(self, name: str) -> bytes | None:
        """A small durable value of this node ("storage_uuid", "generation", ...)."""

    def set_metadata(self, name: str, value: bytes) -> None:
        """Set a metadata value, as part of this turn's transaction."""

    def sync(self) -> None:
        """Have this turn's commit reach the medium, whatever the durability is."""

    def holes(self) -> frozenset[int] | None:
        """Partitions in which something cannot be read, by `stats().corrupt_sstables`; None while
        that is being found out."""

    def forget_quarantined(self, partitions: Collection[int]) -> None:
        """Give up what is damaged: its keys are then missing, not unreadable, and scans go on.

        The caller raised the actor epoch and marked these partitions as being rebuilt, in this turn
        or before. What can be read stays. Takes effect after the turn's commit, and not at all if
        there are `holes` outside them; `stats().corrupt_sstables` is empty when it is done.
        """

    def accepts_writes(self) -> bool:
        """False while the disk is full or flushing lags so far behind that memory is at its limit.

        The coordinator and the replica then refuse new writes (`overloaded`); reads go on. The
        answer stays the same within a turn.
        """

    def commit(self) -> None:
        """Make the turn's writes durable. Raises `StorageError`; the process must then end."""

    def maintain(self) -> bool:
        """Do a bounded slice of background housekeeping; True if more is waiting right now."""

    def stats(self) -> StorageStats: ...

    def close(self) -> None:
        """Finish or abandon background work and release the files; committed data stays."""
