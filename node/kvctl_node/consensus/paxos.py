"""Deciding on the next map: proposals, and one disk's votes on them.

For every epoch there is one instance of Paxos, with two roles.

**The proposal** is one attempt to have a map decided. It counts promises and acceptances, and sends
nothing itself. First a quorum has to promise. Some of these voters may have accepted a document
before. The one with the highest ballot may be decided already, so the attempt proposes that instead
of its own. Then a quorum has to accept, and the map is decided.

**The acceptor** is one disk's vote. For the epoch after the newest map it knows, it keeps the
highest ballot it has promised and the document it accepted last. Both are stored in the turn that
promises or accepts, so they are durable before anybody is told. Otherwise a crash could take back a
promise, and two maps of one epoch could be decided.

Invariants: the promised ballot never falls; the accepted one is never above it; what is accepted is
a legal successor of the newest map.

Source: L. Lamport, "Paxos Made Simple", ACM SIGACT News 32 (4), 2001.
"""

from __future__ import annotations

from typing import Final

import msgspec

from kvctl_node.ports import StorageEngine
from kvctl_node.protocol.consensus_messages import Ballot
from kvctl_node.topology.cluster_map import ClusterMap, is_quorum

METADATA_NAME: Final = "map_vote"
NO_BALLOT: Final[Ballot] = (0, 0, "")
"""Below every ballot."""


class Vote(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """What is remembered of one instance."""

    epoch: int
    promised: Ballot = NO_BALLOT
    accepted: Ballot | None = None
    document: bytes = b""


class Acceptor:
    """The votes of one disk."""

    def __init__(self, storage: StorageEngine, epoch: int) -> None:
        """`epoch`: that of the next map to be decided."""
        self._storage = storage
        stored = storage.metadata(METADATA_NAME)
        vote = msgspec.msgpack.decode(stored, type=Vote) if stored else Vote(epoch)
        self.vote = vote if vote.epoch == epoch else Vote(epoch)

    def promise(self, ballot: Ballot) -> bool:
        """Whether it now promises to accept nothing below `ballot`."""
        if ballot < self.vote.promised:
            return False
        self._remember(msgspec.structs.replace(self.vote, promised=ballot))
        return True

    def accept(self, ballot: Ballot, document: bytes) -> bool:
        """Whether it accepts a document, whose legality the caller has checked."""
        if ballot < self.vote.promised:
            return False
        self._remember(Vote(self.vote.epoch, ballot, ballot, document))
        return True

    def advance(self, epoch: int) -> None:
        """Vote on the map of `epoch` from now on, and forget the instance before.

        The epoch is lower than that only on a disk that never voted: it was told of a map that the
        first peer who answered does not know yet.
        """
        if epoch != self.vote.epoch:
            self._remember(Vote(epoch))

    def _remember(self, vote: Vote) -> None:
        if vote != self.vote:
            self.vote = vote
            self._storage.set_metadata(METADATA_NAME, msgspec.msgpack.encode(vote))
            self._storage.sync()

    def check_invariants(self) -> None:
        """Assert what must hold between turns."""
        assert (self.vote.accepted or NO_BALLOT) <= self.vote.promised
        assert (self.vote.accepted is None) == (not self.vote.document)


class Proposal:
    """One ballot for the successor of `current`."""

    def __init__(self, current: ClusterMap, wanted: ClusterMap, ballot: Ballot) -> None:
        self.current = current
        self.ballot = ballot
        self.wanted = wanted.document
        """What the proposer would like to see decided."""
        self.document = b""
        """What it asks to accept; empty until a quorum has promised."""
        self._promises: dict[str, tuple[Ballot, bytes]] = {}
        self._accepted: set[str] = set()

    def add_promise(self, uuid: str, accepted: Ballot | None, document: bytes) -> bool:
        """Whether this promise makes the quorum: `document` is to be accepted now."""
        self._promises[uuid] = (accepted or NO_BALLOT, document)
        if self.document or not is_quorum(self.current, self._promises):
            return False
        voters = {voter.uuid for voter in self.current.voters}
        _, earlier = max(one for uuid, one in self._promises.items() if uuid in voters)
        self.document = earlier or self.wanted
        return True

    def add_accepted(self, uuid: str) -> bool:
        """Whether `document` is decided."""
        self._accepted.add(uuid)
        return is_quorum(self.current, self._accepted)
