"""Messages for reaching consensus on the topology (Paxos) and for propagating it.

These messages are accepted regardless of the sender's ring epoch, which lets a lagging node learn
of a newer topology. Topologies are sent as encoded documents (see
`kvctl_node.topology.cluster_map`).
"""

import msgspec

Ballot = tuple[int, int, str]
"""A unique Paxos ballot: (round, random bits, proposer), compared in that order."""


class MapPrepare(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=110):
    """Paxos phase 1a: a request to reject lower ballots for the topology of this epoch."""

    epoch: int
    previous_hash: bytes
    """The hash of the topology that the proposed one follows."""
    ballot: Ballot


class MapPromise(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=111):
    """Paxos phase 1b: an acceptor's promise, with any proposal that it has already accepted."""

    epoch: int
    ballot: Ballot
    uuid: str
    """The UUID of the disk that stores the promise."""
    accepted: Ballot | None = None
    document: bytes = b""


class MapAccept(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=112):
    """Paxos phase 2a: a request to accept `document` as the topology of this epoch."""

    epoch: int
    previous_hash: bytes
    ballot: Ballot
    document: bytes


class MapAccepted(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=113):
    """Paxos phase 2b: confirmation that the acceptor has durably accepted the proposal."""

    epoch: int
    ballot: Ballot
    uuid: str


class MapOutbid(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=114):
    """A rejection from an acceptor that has already promised a higher ballot."""

    epoch: int
    ballot: Ballot
    promised: Ballot


class MapNews(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=115):
    """An announcement of a decided topology."""

    document: bytes


class MapStatus(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=116):
    """The sender's newest known topology, and its progress on that topology's change."""

    uuid: str
    epoch: int
    hash: bytes
    in_doubt: bool
    """Whether the sender is still reading the topology log, and so has no active topology."""
    undecided: bool
    """Whether the sender has accepted a proposal for the next epoch."""
    whole: bool
    """Whether the sender has caught up on all ranges assigned to it."""
    drained: bool
    """Whether the sender has handed off all data that it must give up, and has no hints."""
    asks: int = 0
    """If nonzero, the receiver replies with its own status and echoes this number in `answers`."""
    answers: int = 0


MapMessage = MapPrepare | MapPromise | MapAccept | MapAccepted | MapOutbid | MapNews | MapStatus
