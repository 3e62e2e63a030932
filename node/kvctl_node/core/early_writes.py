"""The choice of the messages that leave a turn before its commit is synced.

A coordinator sends a put to the replicas while it syncs its own copy, as etcd's leader does.
The put then waits for one sync instead of two.

Invariants:

* Only replica writes leave early. They claim nothing about the sender's disk, because each replica
  acknowledges for itself. Acknowledgments, responses, votes and confirmations wait for the sync.
* The turn has changed only records and hints (`StorageEngine.may_send_before_sync`), so no write
  depends on an actor epoch, a ballot or a GC mark that a power failure could undo.
* On each link, writes keep their order, and stay behind any repair or topology message. They may
  overtake probes, gossip and the messages of other requests, which are concurrent with them.

A power failure can therefore leave a replica with a dot that its coordinator has forgotten.
`kvctl_node.membership.identity` keeps the coordinator from using that dot again.
"""

from typing import Final, get_args

from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.peer_messages import (
    MembershipMessage,
    PeerMessage,
    RelayedPut,
    ReplicaMessage,
    ReplicaPut,
    ReplicaPuts,
)
from kvctl_node.protocol.register_messages import RegisterReply, RegisterRequest

_WRITES: Final = frozenset((ReplicaPut, ReplicaPuts, RelayedPut))
_UNORDERED: Final = frozenset(
    get_args(ReplicaMessage | RegisterRequest | RegisterReply | MembershipMessage)
)


def take_early_writes(outbox: Outbox) -> dict[str, list[PeerMessage]]:
    """Remove the writes that may leave early from the outbox, and return them by peer. HOT PATH."""
    early: dict[str, list[PeerMessage]] = {}
    waiting: dict[str, list[PeerMessage]] = {}
    for peer, messages in outbox.to_peers.items():
        for index, message in enumerate(messages):
            if type(message) in _WRITES:
                early.setdefault(peer, []).append(message)
            elif type(message) in _UNORDERED:
                waiting.setdefault(peer, []).append(message)
            else:
                waiting.setdefault(peer, []).extend(messages[index:])
                break
    outbox.to_peers = waiting
    return early
