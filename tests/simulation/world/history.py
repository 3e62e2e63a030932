"""The history of a run: every request, response and version.

A request is identified by (client, sequence), and a version by its dot. A retried request can end
up with more than one dot, although it normally should not. A superseded value must never reappear.
"""

from collections.abc import Set
from dataclasses import dataclass, field
from enum import Enum
from math import inf

from kvctl_node.causality.causal_context import CausalContext, Dot
from kvctl_node.causality.dvvset import Sibling
from kvctl_node.protocol.client_messages import PutKind

Request = tuple[int, int] | Dot
"""A request ID: (client, sequence). Each version in a restore is a write of its own, and is
identified by its dot, which the request determines.
"""


class PutState(Enum):
    """The outcome of a put, as far as its client can tell."""

    ACKED = "acked"
    REJECTED = "rejected"
    """No attempt was applied."""
    UNKNOWN = "unknown"
    """There is no response yet, or the outcome is indeterminate."""


@dataclass
class Write:
    """A put or delete. Times are in simulated seconds."""

    request: Request
    key: bytes
    value: bytes | None
    kind: PutKind
    seen: CausalContext
    """The causal context that the client supplied. Empty for blind puts and overwrites."""
    w: int
    """W, or a consistency level (see `kvctl_node.config.data_centers`)."""
    strict: bool
    started_s: float
    must_supersede: frozenset[Dot] = frozenset()
    """The versions that all replicas held when the write started."""
    expires_ms: int | None = None
    restored_with: frozenset[Dot] = frozenset()
    """All the dots of the restore that this write is part of."""
    evicted: set[Dot] = field(default_factory=set)
    """The expired versions that the write superseded to stay within the sibling limit."""
    ended_s: float = 0.0
    last_id: int = 0
    """The message ID of the latest attempt."""
    completed_s: float = inf
    """When the latest attempt was acknowledged. The client waits until then."""
    outcome: PutState = PutState.UNKNOWN
    reported_as_rejected: bool = False
    """Whether the client library told its caller that the write was not applied."""
    retried: bool = False
    """Whether an attempt timed out and the client sent another."""
    coordinator: str = ""
    """The node that acknowledged the write."""
    dots: set[Dot] = field(default_factory=set)
    """The dots of the versions that the write is known to have created."""

    def has_expired(self, now_ms: int) -> bool:
        """Return True if the write has an expiry that is not after `now_ms`."""
        return self.expires_ms is not None and self.expires_ms <= now_ms

    def __str__(self) -> str:
        value = "delete" if self.value is None else self.value.decode()
        kind = self.kind.name.lower()
        return f"{format_request(self.request)} ({kind} {value}, {self.outcome.value})"


@dataclass
class Read:
    """A successful get."""

    key: bytes
    r: int
    """R, or a consistency level."""
    strict: bool
    blocking: bool
    started_s: float
    ended_s: float
    content: bytes
    context: CausalContext
    replied: tuple[str, ...]
    coordinator: str = ""
    hidden: frozenset[Dot] = frozenset()
    """The covered versions that the coordinator was entitled to hide as expired."""


@dataclass
class Version:
    """A dot, the request that created it, and the versions that it superseded at creation."""

    dot: Dot
    write: Write
    superseded: frozenset[Dot]
    """This version and all versions that it legitimately superseded, directly or transitively."""
    seen_superseded: frozenset[Dot] = frozenset()
    """The part of `superseded` that the coordinator had seen. It excludes what replacement dots
    superseded in turn, which only the holders of those dots can know.
    """
    holders: set[str] = field(default_factory=set)
    """Nodes that have ever committed a record whose context covers this version."""
    remembered_by: set[str] = field(default_factory=set)
    """The holders that also had the request ID. A put with a causal context carries only the dot.
    """
    evicted_by: set[str] = field(default_factory=set)
    """Nodes on whose disks the cap evicted that ID."""
    known_attempts: frozenset[Dot] = frozenset()
    """Other dots of the request whose IDs the node had stored before it created this version."""
    quorum_known_s: float | None = None
    """When enough primary replicas had the request ID that every read quorum includes one."""
    durable: bool = False
    """Whether the turn that created this version was committed, or sent it to a replica."""
    replaces: Dot | None = None
    """The original dot of the same write, if this is a replacement dot."""
    overtaken: frozenset[Dot] = frozenset()
    """Original dots that were only provisionally superseded when this version was created."""
    attempt: int = 0
    basis: int = 0
    """`attempt` and `basis` are copied from the sibling."""

    def is_superseded_with(self, other: Version) -> bool:
        """Return True if this version is superseded whenever `other` is.

        `other` is another dot of the same request.
        """
        is_tied = self.attempt < other.attempt or self.basis in (0, other.basis)
        return self.replaces is None and is_tied


@dataclass
class KeyHistory:
    """The writes, versions and reads of one key."""

    key: bytes
    writes: dict[Request, Write] = field(default_factory=dict)
    versions: dict[Dot, Version] = field(default_factory=dict)
    replacements: dict[Dot, Dot] = field(default_factory=dict)
    """The replacement dot of each original dot that was replaced."""
    reads: list[Read] = field(default_factory=list)
    reaped: set[Dot] = field(default_factory=set)
    """Tombstones that a primary replica has garbage-collected."""
    has_data_loss: bool = False
    """Whether any record of the key may have been corrupted, wiped or rolled back."""
    pruned: set[str] = field(default_factory=set)
    """The actors whose entries a node has pruned from the key's clock."""

    def write_of(self, sibling: Sibling) -> Write | None:
        """Return the write that a sibling claims to belong to."""
        return self.writes.get(sibling.request) or self.writes.get(sibling.dot)

    def superseded_closure(self, roots: set[Dot], permanent: Set[Dot] = frozenset()) -> set[Dot]:
        """Return `roots` and all versions that they legitimately superseded, transitively.

        Permanently superseding a write's original dot also supersedes its replacement dot and
        everything that the replacement superseded. `permanent` is the subset of `roots` that is
        itself permanently superseded instead of live.
        """
        superseded: set[Dot] = set()
        permanently_superseded = set(permanent)
        pending = roots
        while pending:
            for dot in pending:
                version = self.versions.get(dot)
                if version is not None:
                    superseded |= version.superseded
                    permanently_superseded |= version.superseded - version.overtaken - {dot}
            pending = {
                second
                for first, second in self.replacements.items()
                if first in permanently_superseded and second not in superseded
            }
        return superseded

    def with_other_attempts(self, dots: set[Dot]) -> set[Dot]:
        """Extend `dots` with the dots that are superseded together with them.

        Those are the dots that other attempts of the same requests created.
        """
        versions = [self.versions[dot] for dot in dots if dot in self.versions]
        return dots | {
            dot
            for version in versions
            for dot in version.write.dots
            if self.versions[dot].is_superseded_with(version)
        }

    @property
    def reaped_closure(self) -> set[Dot]:
        """The reaped tombstones and all versions that they superseded."""
        return self.superseded_closure(self.reaped)

    def accounted_for(self, alive: set[Dot]) -> set[Dot]:
        """Return the versions that a record with the siblings `alive` accounts for.

        These are `alive`, the versions that they or a reaped tombstone legitimately superseded, and
        the versions superseded together with another dot of the same request.
        """
        superseded = self.superseded_closure(alive | self.reaped)
        # Do not use `write.dots`, which omits the versions created in the current turn.
        by_request: dict[Request, list[Version]] = {}
        for version in self.versions.values():
            by_request.setdefault(version.write.request, []).append(version)
        tied = [
            (version, other)
            for versions in by_request.values()
            if len(versions) > 1
            for version in versions
            for other in versions
            if version is not other and version.is_superseded_with(other)
        ]
        previous_size = -1
        while previous_size != len(superseded):
            previous_size = len(superseded)
            for version, other in tied:
                if other.dot in superseded and other.dot not in alive:
                    superseded |= version.superseded
        return superseded

    def excluded_siblings(self, dot: Dot) -> set[Dot]:
        """Return the versions that `dot` saw and superseded, including their replacement dots.

        None of them may be a sibling of `dot`.
        """
        version = self.versions[dot]
        replacements = self.replacements
        permanent = version.seen_superseded - version.overtaken
        return {
            *version.seen_superseded,
            *(replacements[original] for original in permanent if original in replacements),
        } - {dot}

    def directly_superseded(
        self, write: Write, context: CausalContext, sibling_dots: set[Dot]
    ) -> set[Dot]:
        """Return the versions that a put may supersede directly.

        A blind put supersedes nothing, and a put with a causal context supersedes what that context
        covers. An overwrite supersedes what its coordinator had seen and did not keep as a sibling.
        The last two arguments describe the object in which the new version first appears.
        """
        if write.kind is PutKind.BLIND:
            return set()
        if write.kind is PutKind.CONTEXT:
            return {dot for dot in self.versions if write.seen.covers(*dot)}
        return {dot for dot in self.versions if dot not in sibling_dots and context.covers(*dot)}


def format_request(request: Request) -> str:
    return f"{request[0]}:{request[1]}"
