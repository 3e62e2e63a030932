"""JSON documents for the records that individual nodes hold."""

import base64
from typing import Literal

from kvctl.schemas.base import Document

CopyRole = Literal["replica", "pending", "former", "fallback", "unknown"]
CopyResult = Literal["copy", "no copy", "no answer", "unreadable"]
KeyVerdict = Literal["concurrent", "siblings", "stale", "unknown", "absent", "converged"]


class StoredVersion(Document, kw_only=True):
    """One version in a node's record: a value, a tombstone, a subtotal or a set element."""

    dot: tuple[str, int]
    """The `[node, counter]` pair that identifies the write. For a linearizable key, it is
    `["ballot", BALLOT]`."""
    type: Literal["value", "counter", "set"]
    """A counter has one version for each subtotal, and a set has one for each added element."""
    value: str | None
    """The value, subtotal or element, encoded as specified by `enc`. Null for a tombstone."""
    enc: Literal["utf-8", "base64"]
    """Encoding of `value`: `utf-8`, or `base64` if binary."""
    deleted: bool
    """Whether this version is a tombstone."""
    expires_ms: int | None
    """Unix time in milliseconds at which this version expires. Null if it never does."""
    expired: bool
    """Whether this version has expired, so that reads hide it."""
    revision: int | None
    """The revision of a linearizable key's proposal, which may not be committed. Otherwise null."""


class NodeCopy(Document, kw_only=True):
    """What one node holds for a key. It is also a line of `kvctl inspect KEY -o jsonl`."""

    node: str
    dc: str | None
    """The node's data center. Null if the cluster has none."""
    role: CopyRole
    """`replica`, or `fallback` for any other node. While the key's range moves, a new replica is
    `pending` until reads switch over, and an old one is `former` afterward. `unknown` if no node
    reported the topology."""
    state: str
    """`up`, `paused`, `unresponsive`, `dead`, `stopped` or `removed`. A dead or stopped node is
    read from its files."""
    result: CopyResult
    """`copy` or `no copy`. After `no answer` or `unreadable`, what the node holds is unknown."""
    problem: str | None
    """The reason for `no answer` or `unreadable`."""
    versions: tuple[StoredVersion, ...]
    """The stored versions, including tombstones and expired values."""
    hints: tuple[str, ...]
    """The nodes to which this node still has to deliver the record. `@NAME` is a data center."""
    stored_in: str | None
    """`memtable`, `SSTable N`, or `commit log` on a node that is down. Null without a copy."""
    current: bool | None
    """Whether the node has the same versions as the merge of all copies that were read. Null if
    what it holds is unknown."""
    lacks: tuple[tuple[str, int], ...]
    """The dots of the versions in that merge that the node does not have."""
    superseded: tuple[tuple[str, int], ...]
    """The dots of the node's versions that another copy has superseded."""
    clock: tuple[tuple[str, int], ...] | None = None
    """The vector clock of the node's copy, as `[node, counter]` pairs. It is empty if the node has
    no copy, and null if what it holds is unknown."""
    unseen: tuple[tuple[str, int, int], ...] = ()
    """The writes that `clock` covers but the copy has not seen, as `[node, first, last]`."""
    rebuilding: str | None = None
    """Why the node has yet to rebuild the key's range from its peers, such as `its disk was wiped`.
    Null if it reported no rebuild."""

    @property
    def values(self) -> tuple[bytes, ...] | None:
        """The values of `versions` as bytes, without tombstones and expired values.

        None if what the node holds is unknown.
        """
        if self.current is None:
            return None
        return tuple(
            base64.b64decode(version.value) if version.enc == "base64" else version.value.encode()
            for version in self.versions
            if version.value is not None and not version.expired
        )


class InspectDocument(Document, kw_only=True):
    """The output of `kvctl inspect KEY`."""

    key: str
    partition: int
    """Index of the key's token range."""
    linearizable: bool
    """Whether the key is linearizable, so that each copy is a Paxos proposal."""
    converged: bool
    """Whether every replica was read and is `current`."""
    nodes: dict[str, NodeCopy]
    """The replicas in preference list order, followed by every other node that has a copy or could
    not be read, keyed by node name."""
    verdict: KeyVerdict = "unknown"
    """The first of these that applies. `concurrent`: the copies have conflicting versions, and no
    node holds them all yet. `siblings`: some node does. `stale`: a replica is not `current`.
    `unknown`: a replica could not be read, or no copy was found and some node could not be read.
    `absent`: no node has a copy. `converged`: all replicas have the same copy."""


class NodeRecordDocument(Document, kw_only=True):
    """A line of `kvctl inspect --node`."""

    key: str
    versions: tuple[StoredVersion, ...]
    """The stored versions, including tombstones and expired values."""
    hints: tuple[str, ...]
    """The nodes to which this node still has to deliver the record. `@NAME` is a data center."""
