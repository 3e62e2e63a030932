"""The history of a run as its clients saw it: every request, every answer, every version.

A request is named by (client, sequence), a version by its dot. A retried request may end up with
more than one dot, though it should not; a value that was superseded must never show again.
"""

from __future__ import annotations

from collections.abc import Set
from dataclasses import dataclass, field
from enum import Enum
from math import inf

from kvctl_node.causality.causal_context import CausalContext, Dot
from kvctl_node.protocol.client_messages import PutKind

Request = tuple[int, int]
"""(client, sequence)."""


class PutState(Enum):
    """What a client may conclude about its put."""

    ACKED = "acked"
    REFUSED = "refused"
    """Every attempt was definitely not applied."""
    UNKNOWN = "unknown"
    """No answer yet, or none that says."""


@dataclass
class Write:
    """One put or delete. Times are virtual seconds."""

    request: Request
    key: bytes
    value: bytes | None
    kind: PutKind
    seen: CausalContext
    """What the client gave as its context; empty for the other kinds."""
    w: int
    """W, or a level (`kvctl_node.config.data_centers`)."""
    strict: bool
    started_s: float
    found: frozenset[Dot] = frozenset()
    """What it has to supersede, as all owners held it."""
    ended_s: float = 0.0
    last_id: int = 0
    """Of the attempt that came last."""
    over_s: float = inf
    """When that one was acknowledged: its client does not go on before."""
    outcome: PutState = PutState.UNKNOWN
    sent_again: bool = False
    """An attempt was given up without an answer, and another one made."""
    coordinator: str = ""
    """Who acknowledged it."""
    dots: set[Dot] = field(default_factory=set)
    """The versions it is known to have made."""

    def __str__(self) -> str:
        value = "delete" if self.value is None else self.value.decode()
        return f"{name_of(self.request)} ({self.kind.name.lower()} {value}, {self.outcome.value})"


@dataclass
class Read:
    """One get that was answered."""

    key: bytes
    r: int
    """R, or a level."""
    strict: bool
    blocking: bool
    started_s: float
    ended_s: float
    content: bytes
    context: CausalContext
    replied: tuple[str, ...]
    coordinator: str = ""


@dataclass
class Version:
    """One dot: which request made it, and exactly what it superseded when it was made."""

    dot: Dot
    write: Write
    ended: frozenset[Dot]
    """Itself, and every version that it rightly superseded, directly or through others."""
    seen_ended: frozenset[Dot] = frozenset()
    """The same as far as its maker had seen it: without what second names of those ended in turn,
    which are for their own holders to know."""
    holders: set[str] = field(default_factory=set)
    """Nodes on whose disks a copy that has seen the version was ever durable."""
    remembered_by: set[str] = field(default_factory=set)
    """Those that had the id of its request, too. A put with a context brings only the dot."""
    evicted_by: set[str] = field(default_factory=set)
    """Nodes on whose disks the cap evicted that ID."""
    known_attempts: frozenset[Dot] = frozenset()
    """Other dots of the request whose IDs the node had stored before it created this version."""
    settled_s: float | None = None
    """When so many primaries had that id that every read quorum meets one of them."""
    durable: bool = False
    """The turn that made it was committed."""
    replaces: Dot | None = None
    """The first name of the same write, where this is its second."""
    overtaken: frozenset[Dot] = frozenset()
    """First names that are not superseded for good where this version was made."""
    attempt: int = 0
    basis: int = 0
    """As the sibling has them."""

    def goes_with(self, other: Version) -> bool:
        """Whether who superseded `other`, a dot of the same request, has superseded this."""
        is_tied = self.attempt < other.attempt or self.basis in (0, other.basis)
        return self.replaces is None and is_tied


@dataclass
class KeyHistory:
    """Everything known about one key."""

    key: bytes
    writes: dict[Request, Write] = field(default_factory=dict)
    versions: dict[Dot, Version] = field(default_factory=dict)
    second_names: dict[Dot, Dot] = field(default_factory=dict)
    """First name of a write → its second."""
    reads: list[Read] = field(default_factory=list)
    reaped: set[Dot] = field(default_factory=set)
    """Tombstones that a primary forgot for good."""
    damaged: bool = False
    """Some copy of the key was destroyed, in whole or in part."""

    def ended_by(self, roots: set[Dot], for_good: Set[Dot] = frozenset()) -> set[Dot]:
        """`roots`, and every version that one of them rightly superseded, directly or not.

        Whoever superseded a write for good under its first name has superseded it under its second,
        and whatever it ended under that. `for_good`: those of `roots` that are superseded so, and
        not alive.
        """
        ended: set[Dot] = set()
        finally_ended = set(for_good)
        pending = roots
        while pending:
            for dot in pending:
                version = self.versions.get(dot)
                if version is not None:
                    ended |= version.ended
                    finally_ended |= version.ended - version.overtaken - {dot}
            pending = {
                second
                for first, second in self.second_names.items()
                if first in finally_ended and second not in ended
            }
        return ended

    def with_other_attempts(self, ended: set[Dot]) -> set[Dot]:
        """These, and the other dots of their requests that go with them."""
        versions = [self.versions[dot] for dot in ended if dot in self.versions]
        return ended | {
            dot for one in versions for dot in one.write.dots if self.versions[dot].goes_with(one)
        }

    @property
    def forgotten(self) -> set[Dot]:
        """What had ended, or was a tombstone, when it was forgotten for good."""
        return self.ended_by(self.reaped)

    def known_with(self, alive: set[Dot]) -> set[Dot]:
        """All versions that whoever holds `alive` need not hold: those, and what they, or a
        tombstone that was forgotten, rightly ended. Some went with another dot of their request."""
        ended = self.ended_by(alive | self.reaped)
        # Not `write.dots`, which lack what this very turn has made.
        by_request: dict[Request, list[Version]] = {}
        for version in self.versions.values():
            by_request.setdefault(version.write.request, []).append(version)
        tied = [
            (version, other)
            for versions in by_request.values()
            for version in versions
            for other in versions
            if version is not other and version.goes_with(other)
        ]
        grown = -1
        while grown != len(ended):
            grown = len(ended)
            for version, other in tied:
                if other.dot in ended and other.dot not in alive:
                    ended |= version.ended
        return ended

    def seen_ended_by(self, dot: Dot) -> set[Dot]:
        """What nobody who holds `dot` may hold beside it: what it had seen and superseded, under
        whatever name."""
        version = self.versions[dot]
        seconds = self.second_names
        for_good = version.seen_ended - version.overtaken
        return {*version.seen_ended, *(seconds[one] for one in for_good if one in seconds)} - {dot}

    def superseded_by(self, write: Write, seen_there: CausalContext, beside: set[Dot]) -> set[Dot]:
        """What a put may supersede directly: nothing if it is blind, what its context covers if it
        has one, and what its coordinator knew and did not leave alive if it overwrites.

        `seen_there` and `beside` are of the object in which the new version appears first.
        """
        if write.kind is PutKind.BLIND:
            return set()
        if write.kind is PutKind.CONTEXT:
            return {dot for dot in self.versions if write.seen.covers(*dot)}
        return {dot for dot in self.versions if dot not in beside and seen_there.covers(*dot)}


def name_of(request: Request) -> str:
    """A request as people read it."""
    return f"c{request[0]}:{request[1]}"
