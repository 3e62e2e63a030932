"""Estimation of the data that force-removing nodes would lose.

Loss is certain if the removed nodes are the only replicas of a range. It is possible if they are
enough to form a write quorum, because the other replicas may never have received a write. The
remaining nodes cannot detect that case.

Reads go to a range's old replicas until the range has been handed over. During a rebalance, pending
replicas are therefore not counted even if they already hold some data, so the loss is never
underestimated.
"""

from collections.abc import Collection, Mapping

from kvctl.cluster.monitoring.admin_client import RESPONSE_TIMEOUT_S, AdminClient
from kvctl.engine.loss_estimate import DataLossEstimate
from kvctl.errors import ClusterUnreachableError
from kvctl.text.node_names import summarize_list
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.config.write_quorums import WriteQuorums
from kvctl_node.protocol.admin_messages import CHANGES, ChangesAnswer
from kvctl_node.protocol.client_messages import ClientDescribe, Description, Failed
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.topology.initial import initial_topology

_UNKNOWN_RING = (
    "no remaining node knows the current ring, so the estimate of lost data is based on the "
    "configuration, and more may be lost"
)


def estimate_data_loss(
    nodes: AdminClient, names: Collection[str], config: ClusterConfig
) -> DataLossEstimate:
    """Estimate the effect of force-removing nodes. Raises `ClusterUnreachableError`.

    If no other member responds, only `running` is filled in. The removal cannot begin in that case.
    """
    responses = nodes.broadcast(CHANGES)
    running = tuple(name for name in names if name in responses)
    staying = {name: response for name, response in responses.items() if name not in names}
    if not staying:
        return DataLossEstimate(running)
    newest, ring = _fetch_newest_ring(nodes, staying)
    details = (_UNKNOWN_RING,) if ring is None else ()
    ring = ring or initial_topology(config).ring
    lost = {*names, *staying[newest].lost}
    lost_ranges = count_lost_ranges(ring, lost)
    return DataLossEstimate(
        running,
        partitions=lost_ranges,
        of=ring.partitions,
        keys=_estimate_keys(lost_ranges, staying),
        enough_for_writes=WriteQuorums.from_config(config).smallest_among(lost),
        details=details,
    )


def _fetch_newest_ring(
    nodes: AdminClient, staying: Mapping[str, ChangesAnswer]
) -> tuple[str, PartitionMap | None]:
    """Return the best informed node and its ring. Raises `ClusterUnreachableError`.

    The ring is None if the nodes reject the request, as those with a new or restored disk do until
    they have learned it. That must not prevent the removal, which may be their only way to recover.
    """
    requests = {name: ClientDescribe(0) for name in staying}
    replies = nodes.connections.query(requests, timeout_s=RESPONSE_TIMEOUT_S)
    newest_first = sorted(staying, key=lambda name: staying[name].epoch, reverse=True)
    for name in newest_first:
        if isinstance(reply := replies.get(name), Description):
            return name, PartitionMap.from_document(reply.ring)
    if any(isinstance(reply, Failed) for reply in replies.values()):
        return newest_first[0], None
    raise ClusterUnreachableError(
        f"none of the remaining nodes ({summarize_list(staying)}) reported the ring topology",
        hint=Advice("run {} to check the nodes", ("status",)),
        nodes=staying,
    )


def count_lost_ranges(ring: PartitionMap, lost: Collection[str]) -> int:
    """Return the number of token ranges whose replicas are all in `lost`."""
    return sum(set(replicas) <= set(lost) for replicas in ring.owners)


def _estimate_keys(partitions: int, responses: Mapping[str, ChangesAnswer]) -> int | None:
    """Estimate the number of keys in the given number of token ranges.

    The estimate uses the average number of keys per range on the remaining nodes.
    """
    owned = sum(response.owned for response in responses.values())
    if not partitions or not owned:
        return None if partitions else 0
    return round(partitions * sum(response.keys for response in responses.values()) / owned)
