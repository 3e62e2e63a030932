"""The offer to let another coordinator finish a put that lacks a quorum of primary replicas.

At the start of a partition, a coordinator stores puts before it has noticed that it is cut off. The
put then fails, or succeeds with a fallback node if the coordinator has noticed only part of the
cut. The other primary replicas may be a quorum that the client can reach, so either reply names
those that stayed silent. The client retries on one of them (`kvctl.client.dispatch`).

There is no offer in these cases, in which a retry would only add load or delay the error:

* A node refused the put.
* The put failed after its first round. W nodes have it, and a retry could replace nothing more.
* The put needs this node for its quorum, as with W = N.
* The put succeeded, and its client had already accepted fallback nodes.
"""

from msgspec.structs import replace

from kvctl_node.causality.idempotency import decode_idempotency_log
from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.coordinator.primary_preference import primary_quorums
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.protocol.client_messages import (
    ClientPut,
    Failed,
    FailureCause,
    PutDone,
    PutKind,
    StoredAs,
)
from kvctl_node.protocol.primary_quorums import count_shortfall

_MISSED_QUORUM = (FailureCause.REPLICA_TIMEOUT, FailureCause.NO_QUORUM)


def offer_retry[Reply: (Failed, PutDone)](
    here: CoordinatingNode,
    request: ClientPut,
    plan: ReplicaPlan,
    tally: Quorum,
    reply: Reply,
    recent: bytes = b"",
) -> Reply:
    """Return `reply` with the silent primary replicas, if one of them could finish the put.

    `tally` has the responses of the put's last round, none of which may be a refusal. `recent` is
    the idempotency log that was stored with the put. After the first round, `request` must be
    marked as a retry.
    """
    if request.kind == PutKind.UPDATE or not _is_unfinished(request, tally, reply):
        return reply
    quorums = primary_quorums(here, request, plan)
    others = {replica for quorum in quorums for replica in quorum.replicas} - {here.name}
    responded = {*tally.acked, *tally.inconclusive}
    # Only a replica that serves reads can coordinate while the range is moving.
    coordinators = here.ring.client_map.owners[here.ring.map.partition_of(request.key)]
    silent = tuple(node for node in coordinators if node in others and node not in responded)
    was_awaited = any(node in tally.nodes for node in silent)
    if not was_awaited or count_shortfall(quorums, others):
        return reply
    stored_as = _find_stored_as(request, recent, here.timing.clock_skew_ms)
    return replace(
        reply, coordinator=here.name, silent=silent, primary_quorums=quorums, stored_as=stored_as
    )


def _is_unfinished(request: ClientPut, tally: Quorum, reply: Failed | PutDone) -> bool:
    if isinstance(reply, Failed):
        return reply.cause in _MISSED_QUORUM
    return request.needs_primaries and bool(tally.find_missing_primaries(tally.nodes))


def _find_stored_as(request: ClientPut, recent: bytes, skew_ms: int) -> StoredAs | None:
    """Return the earliest timestamp that a record of the put can have, and the put's dot here."""
    for record in decode_idempotency_log(recent).applied:
        if record.request == (request.client, request.sequence):
            # An earlier attempt may have been stored at any time since the request began.
            stamp_ms = request.started_ms - skew_ms if request.attempt else record.stamp_ms
            return stamp_ms, record.actor, record.counter
    return None
