"""The checker for the Paxos messages of linearizable keys.

Once a proposal is chosen, a higher ballot may carry only the same write or one that was first
proposed after it. Clients rarely see a violation, because a write with an unknown outcome may be
linearized at any later time.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from kvctl_node.causality.register import Proposal, decode_proposal
from kvctl_node.protocol.peer_messages import PeerMessage
from kvctl_node.protocol.register_messages import KeyAccept, KeyAccepted
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.world.checked_hosts import CheckedHosts


class _AcceptRound(NamedTuple):
    proposal: Proposal
    replica_sets: Sequence[Sequence[str]]
    voters: set[str]


class PaxosOracle:
    """Every proposal that was sent, and the nodes that voted for it."""

    def __init__(self, world: CheckedHosts) -> None:
        self._world = world
        self._by_id: dict[tuple[str, int], _AcceptRound] = {}
        self._by_key: dict[bytes, list[_AcceptRound]] = defaultdict(list)

    def on_message(self, sender: str, receiver: str, message: PeerMessage) -> None:
        if type(message) is KeyAccepted:
            self._by_id[receiver, message.id].voters.add(sender)
        elif type(message) is KeyAccept and (sender, message.id) not in self._by_id:
            key, proposal = message.key, decode_proposal(message.content)
            self._check(key, proposal)
            rows = self._world.ring_at(sender).replica_sets(self._world.partition_of(key))
            self._by_id[sender, message.id] = new = _AcceptRound(proposal, rows, {sender})
            self._by_key[key].append(new)

    def _check(self, key: bytes, proposal: Proposal) -> None:
        for earlier, rows, voters in self._by_key[key]:
            is_older_write = earlier.revision != proposal.revision < earlier.ballot
            if is_older_write and earlier.ballot < proposal.ballot:
                intact = voters - self._world.oracle.destroyed
                if all(2 * len(intact.intersection(row)) > len(row) for row in rows):
                    raise Violation(38, key, f"{proposal} follows the chosen {earlier}")
