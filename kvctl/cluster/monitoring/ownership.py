"""Ring ownership and key placement, as printed by `kvctl ring` and `kvctl where`."""

from collections.abc import Callable, Collection, Mapping

from msgspec import UNSET

from kvctl.client import Client
from kvctl.client.client import fetch_description
from kvctl.errors import ClusterUnreachableError
from kvctl.schemas.cluster import (
    OwnerDocument,
    PlaceDocument,
    RangeMoveDocument,
    RingDocument,
    SlotDocument,
)
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.client_messages import Description
from kvctl_node.ring.ownership import ownership
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.ring.preference_list import assign_slots
from kvctl_node.topology.active_ring import ActiveRing
from kvctl_node.topology.initial import configured_members


def fetch_ring(config: ClusterConfig, connect: Callable[[], Client]) -> Description | None:
    """Return a node's description of the ring.

    If no node responds, return None so that the caller can compute the ring from the configuration.
    That is impossible once the membership has changed, so `ClusterUnreachableError` or
    `UnavailableError` is raised instead.
    """
    try:
        with connect() as client:
            return fetch_description(client)
    except ClusterUnreachableError, UnavailableError:
        if config.members_changed:
            raise
        return None


def ring_document(config: ClusterConfig, ring: PartitionMap) -> RingDocument:
    """Return each member's share of the ring, grouped by data center."""
    dcs = config.centers
    owners = [
        OwnerDocument(*share, dc=dcs.get(share.node, UNSET))
        for share in ownership(ring, configured_members(config))
    ]
    owners.sort(key=lambda owner: dcs.get(owner.node, ""))
    return RingDocument(ring.epoch, ring.hash.hex(), ring.partitions, owners)


def placement_document(
    ring: ActiveRing,
    key: bytes,
    dcs: Mapping[str, str],
    unreachable: Collection[str] = (),
) -> PlaceDocument:
    """Return a key's token range, primary replicas and fallback nodes.

    `dcs` maps each node to its data center, and is empty for a single data center. If `unreachable`
    is given, the result also shows which fallback nodes replace those nodes.
    """
    partition = ring.map.partition_of(key)
    preference = ring.preference_list(partition)
    primaries, fallbacks = preference
    document = PlaceDocument(
        key=key.decode(), partition=partition, primaries=[*primaries], fallbacks=[*fallbacks]
    )
    if (move := ring.old_and_new(partition)) is not None:
        document.moving = RangeMoveDocument(old=[*move[0]], new=[*move[1]])
    if dcs:
        document.dcs = {}
        for primary in primaries:
            document.dcs.setdefault(dcs[primary], []).append(primary)
    if unreachable:
        document.without = [*unreachable]
        slots = assign_slots(preference, unreachable, dcs)
        document.slots = [SlotDocument(slot.primary, slot.node) for slot in slots]
    return document
