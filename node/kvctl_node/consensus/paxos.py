"""Single-decree Paxos, with one instance for each topology epoch.

A **proposal** is one attempt to get a topology decided. It counts promises and acceptances but
sends no messages itself. First, a quorum must promise. Some of those voters may already have
accepted a document, and the one with the highest ballot may have been decided, so the proposal
adopts that document instead of its own. The topology is decided once a quorum accepts.

The **acceptor** holds one disk's vote. For the epoch after the newest known topology, it stores the
highest ballot that it promised and the last document that it accepted. Both are written in the turn
that promises or accepts, so they are durable before the response is sent. Otherwise a crash could
revoke a promise, and two topologies could be decided for the same epoch.

Invariants: the promised ballot never decreases, the accepted ballot never exceeds it, and the
accepted document is a legal successor of the newest topology.

Source: L. Lamport, "Paxos Made Simple", ACM SIGACT News 32 (4), 2001.
"""

from typing import Final

import msgspec

from kvctl_node.ports import StorageEngine
from kvctl_node.protocol.consensus_messages import Ballot
from kvctl_node.topology.cluster_map import ClusterMap, is_quorum

METADATA_NAME: Final = "map_vote"
NO_BALLOT: Final[Ballot] = (0, 0, "")
"""A sentinel that sorts below every real ballot."""


class Vote(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """An acceptor's durable state for one Paxos instance."""

    epoch: int
    promised: Ballot = NO_BALLOT
    accepted: Ballot | None = None
    document: bytes = b""


class Acceptor:
    """The Paxos acceptor of one disk."""

    def __init__(self, storage: StorageEngine, epoch: int) -> None:
        """Load the stored vote for `epoch`, the epoch of the next topology to decide."""
        self._storage = storage
        stored = storage.metadata(METADATA_NAME)
        vote = msgspec.msgpack.decode(stored, type=Vote) if stored else Vote(epoch)
        self.vote = vote if vote.epoch == epoch else Vote(epoch)

    def promise(self, ballot: Ballot) -> bool:
        """Promise to accept no ballot below `ballot`. Return False if a higher one was promised."""
        if ballot < self.vote.promised:
            return False
        self._persist(msgspec.structs.replace(self.vote, promised=ballot))
        return True

    def accept(self, ballot: Ballot, document: bytes) -> bool:
        """Accept an already validated document. Return False if the ballot is too low."""
        if ballot < self.vote.promised:
            return False
        self._persist(Vote(self.vote.epoch, ballot, ballot, document))
        return True

    def advance(self, epoch: int) -> None:
        """Move to the Paxos instance for `epoch`, discarding the previous instance.

        The epoch can decrease only on a disk that has never voted. Such a disk may have been given
        a topology that is newer than the one known to the first peer that responds.
        """
        if epoch != self.vote.epoch:
            self._persist(Vote(epoch))

    def _persist(self, vote: Vote) -> None:
        if vote != self.vote:
            self.vote = vote
            self._storage.set_metadata(METADATA_NAME, msgspec.msgpack.encode(vote))
            self._storage.sync()

    def check_invariants(self) -> None:
        """Assert the invariants that hold between turns."""
        assert (self.vote.accepted or NO_BALLOT) <= self.vote.promised
        assert (self.vote.accepted is None) == (not self.vote.document)


class Proposal:
    """The proposer's state for one ballot on the successor of `current`."""

    def __init__(self, current: ClusterMap, preferred: ClusterMap, ballot: Ballot) -> None:
        self.current = current
        self.ballot = ballot
        self.preferred = preferred.document
        """The document that the proposer wants to get decided."""
        self.document = b""
        """The document to send in the accept phase. Empty until a quorum has promised."""
        self._promises: dict[str, tuple[Ballot, bytes]] = {}
        self._accepted: set[str] = set()

    def add_promise(self, uuid: str, accepted: Ballot | None, document: bytes) -> bool:
        """Record a promise, and return True if it completes the quorum.

        Completing the quorum also sets `document`.
        """
        self._promises[uuid] = (accepted or NO_BALLOT, document)
        if self.document or not is_quorum(self.current, self._promises):
            return False
        voters = {voter.uuid for voter in self.current.voters}
        _, highest_accepted = max(
            promise for uuid, promise in self._promises.items() if uuid in voters
        )
        self.document = highest_accepted or self.preferred
        return True

    def add_accepted(self, uuid: str) -> bool:
        """Record an acceptance. Return True if `document` has been decided."""
        self._accepted.add(uuid)
        return is_quorum(self.current, self._accepted)
