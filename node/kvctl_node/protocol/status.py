"""A node's snapshot of itself: what `kvctl status`, metrics, waiting and the dashboard read.

The node fills in `NodeSnapshot`, each of its parts the fields it knows. kvctl decodes it once, with
the reply that carries it (`StatusDone`), and works with attributes from there on.

On the wire and in recordings every Struct here is a map by field name. So fields may be added: a
reader ignores those it does not know, and a field that an older node does not send has its default.
Fields are never renamed, and never change their type.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, ClassVar

import msgspec


class Readable:
    """Lets the fields of a record be read by name, too: `status["keys"]` is `status.keys`.

    In 0.1.0 a snapshot was a dictionary, and programs read it that way.
    """

    __slots__ = ()
    __struct_fields__: ClassVar[tuple[str, ...]]

    def __getitem__(self, name: str) -> Any:
        if name not in self.__struct_fields__:
            raise KeyError(name)
        return getattr(self, name)

    def __contains__(self, name: object) -> bool:
        return name in self.__struct_fields__

    def __iter__(self) -> Iterator[str]:
        return iter(self.__struct_fields__)

    def __len__(self) -> int:
        return len(self.__struct_fields__)

    def get(self, key: str, default: Any = None) -> Any:
        """The value of a field, or `default` if there is none of that name."""
        return getattr(self, key) if key in self else default

    def items(self) -> list[tuple[str, Any]]:
        """Names and values of all fields."""
        return [(name, self[name]) for name in self]


class StorageStats(Readable, msgspec.Struct, frozen=True, kw_only=True):
    """Figures about one engine, for status, metrics and the dashboard. Bytes, counts."""

    keys_estimate: int = 0
    memtable_keys: int = 0
    memtable_bytes: int = 0
    frozen_memtables: int = 0
    log_bytes: int = 0
    sstables: int = 0
    sstable_keys: int = 0
    sstable_bytes: int = 0
    bloom_negatives: int = 0
    """SSTables a read did not have to open because their Bloom filter said no."""
    bloom_hits: int = 0
    """SSTables a get opened and found the key in."""
    bloom_false_positives: int = 0
    """SSTables a get opened in vain."""
    flushes: int = 0
    compactions: int = 0
    compaction_due: bool = False
    """SSTables are being merged, or wait for a quiet time to be."""
    corrupt_sstables: tuple[str, ...] = ()
    """Names of quarantined SSTables; reads that would need them raise `CorruptRecordError`."""
    corrupt_records: int = 0
    background_error: str = ""
    """Why flush or compaction is failing now ("" when it is not), for example a full disk."""


class QuorumSnapshot(Readable, msgspec.Struct, frozen=True):
    """The defaults for requests that do not choose their own."""

    n: int = 3
    r: int = 2
    w: int = 2
    mode: str = "sloppy"


class PeerSnapshot(Readable, msgspec.Struct, frozen=True, kw_only=True):
    """How a node sees the link to a peer."""

    reachable: bool = False
    heard_ms: int | None = None
    """Time since the last message from it; None if there was none."""


class MemberBelief(Readable, msgspec.Struct, frozen=True, kw_only=True):
    """What a node thinks of a member. Of one that left, only state and generation are known."""

    state: str = ""
    """`up`, `suspect`, `down` or `left`."""
    generation: int = 0
    """Starts of the member, as far as known."""
    heartbeat: int = 0
    """The newest heartbeat heard of, by any path."""
    age_ms: int = 0
    """Time since that heartbeat was news."""
    phi: float = 0.0
    """Suspicion by the accrual detector."""
    uuid: str = ""
    """The member's disk."""
    observers: tuple[str, ...] = ()
    """Members that doubt it as well."""


class TrafficSnapshot(Readable, msgspec.Struct, frozen=True, kw_only=True):
    """Totals of one sort of traffic since the process started. Bytes are before encryption."""

    frames_in: int = 0
    frames_out: int = 0
    messages_in: int = 0
    messages_out: int = 0
    bytes_in: int = 0
    bytes_out: int = 0
    dropped: dict[str, int] = {}
    """Messages that were not sent, by reason."""
    malformed: dict[str, int] = {}
    """Frames that were not handled, by reason."""


class LinkSnapshot(Readable, msgspec.Struct, frozen=True):
    """The connection to a peer."""

    connected: bool = False
    connections: int = 0
    """How often it was opened."""
    sent_bytes: int = 0


class TransportSnapshot(Readable, msgspec.Struct, frozen=True, kw_only=True):
    """A node's sockets, and the injected faults that act on them."""

    peers: TrafficSnapshot = TrafficSnapshot()
    clients: TrafficSnapshot = TrafficSnapshot()
    links: dict[str, LinkSnapshot] = {}
    """By peer."""
    handshakes_accepted: int = 0
    handshakes_failed: int = 0
    """Connections to peers that did not come about."""
    handshakes_refused: int = 0
    """Connections without a key that is allowed."""
    faults: tuple[str, ...] = ()
    """Ids of the faults in force."""
    cut_peers: tuple[str, ...] = ()
    """Peers that a fault cuts off in at least one direction."""
    delayed_frames: int = 0
    """Frames that a fault holds back now."""
    delayed_bytes: int = 0


class NodeSnapshot(Readable, msgspec.Struct, kw_only=True):
    """All that a node says of itself. It is mutable only so that its parts can fill it in."""

    name: str = ""
    pid: int = 0
    nonce: str = ""
    """Tells this process from any other (`python -m kvctl_node --nonce`)."""
    storage_uuid: str = ""
    """The node's disk."""
    generation: int = 0
    """Starts of this node."""
    actor_epoch: int = 0
    """Part of the name under which it mints versions (`kvctl_node.membership.identity`)."""
    state: str = "ok"
    """`ok`, `corrupt`, `rebuilding`, `read-only`, `joining` or `leaving`."""
    share: float = 0.0
    """Part of all replicas that it owns, 0 to 1."""
    ring_epoch: int = 0
    ring_hash: str = ""
    quorum: QuorumSnapshot = QuorumSnapshot()
    replicas: dict[str, int] = {}
    """Copies of each key in each data center; empty where there is one."""
    peers: dict[str, PeerSnapshot] = {}
    members: dict[str, MemberBelief] = {}
    """The node's row of the belief matrix; itself included."""

    keys: int = 0
    """Keys it holds a copy of, an estimate."""
    hints: int = 0
    """Hints it keeps for others."""
    conflicts: int = 0
    """Keys with siblings."""
    conflicts_of: dict[str, int] = {}
    """The same by the names of their owners, sorted and joined by spaces."""
    in_flight: int = 0
    """Requests it coordinates now."""
    stale_requests: int = 0
    """Requests of peers that were past their deadline, and so not acted on."""
    refused_messages: int = 0
    """Messages of peers that were dropped: malformed inside, stale, or of unknown members."""
    clock_correction_ms: int = 0
    """What it adds to its own clock to follow the other members'."""
    accepts_writes: bool = True
    storage: StorageStats = StorageStats()

    rebuilding: str = ""
    """Why its data is being rebuilt from its peers; "" if it is not."""
    unproven_partitions: int = 0
    """Number of partitions in which it counts in no read until they are rebuilt."""
    unproven: tuple[int, ...] = ()
    """The same partitions."""
    doubted_copies: int = 0
    """Copies that replaced damaged ones and were not yet compared."""
    quarantine_kept: str = ""
    """Why damaged tables are kept instead of given up; "" if none is."""
    screening: str = ""
    """Why it serves nothing while its old disk is screened; "" if it is not."""
    forgotten_copies_dropped: int = 0
    """Copies of an old disk whose keys were deleted and forgotten since."""

    uptime_s: float = 0.0
    cpu_s: float = 0.0
    """Processor time, all threads."""
    rss_bytes: int = 0
    """Resident memory."""
    huge_page_bytes: int = 0
    """Always 0: nodes before 0.3.0 moved their heap to large pages."""
    turns: int = 0
    """Turns of its loop."""
    transport: TransportSnapshot = TransportSnapshot()
