"""The offer to let another coordinator finish a put that is stored here, but missed its quorum.

At the start of a partition, a coordinator stores puts before it has noticed that it is cut off. The
other primary replicas may be a quorum that the client can reach, so the failure names those that
stayed silent. The client retries on one of them (`kvctl.client.dispatch`).

There is no offer in these cases, in which a retry would only add load or delay the error:

* A node refused the put.
* The put failed after its first round. W nodes have it, and a retry could replace nothing more.
* The put needs this node for its quorum, as with W = N.
"""

from msgspec.structs import replace

from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.coordinator.primary_preference import primary_quorums
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.protocol.client_messages import ClientPut, Failed, FailureCause, PutKind
from kvctl_node.protocol.primary_quorums import count_shortfall

_MISSED_QUORUM = (FailureCause.REPLICA_TIMEOUT, FailureCause.NO_QUORUM)


def offer_retry(
    here: CoordinatingNode, request: ClientPut, plan: ReplicaPlan, tally: Quorum, failure: Failed
) -> Failed:
    """Return `failure` with the silent primary replicas, if one of them could finish the put.

    `tally` has the responses of the put's first round, none of which may be a refusal.
    """
    if failure.cause not in _MISSED_QUORUM or request.kind == PutKind.UPDATE:
        return failure
    quorums = primary_quorums(here, request, plan)
    others = {replica for quorum in quorums for replica in quorum.replicas} - {here.name}
    responded = {*tally.acked, *tally.inconclusive}
    # Only a replica that serves reads can coordinate while the range is moving.
    coordinators = here.ring.client_map.owners[here.ring.map.partition_of(request.key)]
    silent = tuple(node for node in coordinators if node in others and node not in responded)
    was_awaited = any(node in tally.nodes for node in silent)
    if not was_awaited or count_shortfall(quorums, others):
        return failure
    return replace(failure, coordinator=here.name, silent=silent, primary_quorums=quorums)
