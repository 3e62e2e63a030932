"""Who owns how much of the ring, and who a certain key: what `kvctl ring` and `where` print."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec import UNSET

from kvctl.schemas.cluster import OwnerDocument, PlaceDocument, RingDocument, SlotDocument
from kvctl_node.config import ClusterConfig
from kvctl_node.ring.ownership import ownership
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.ring.preference_list import walk
from kvctl_node.topology.initial import servers_of


def ring_document(config: ClusterConfig, ring: PartitionMap) -> RingDocument:
    """The shares of all members, those of one data center after the other."""
    centers = config.centers
    owners = [
        OwnerDocument(*share, dc=centers.get(share.node, UNSET))
        for share in ownership(ring, servers_of(config))
    ]
    owners.sort(key=lambda owner: centers.get(owner.node, ""))
    return RingDocument(ring.epoch, ring.hash.hex(), ring.partitions, owners)


def place_document(
    partition_map: PartitionMap,
    key: bytes,
    centers: Mapping[str, str],
    unreachable: Collection[str] = (),
) -> PlaceDocument:
    """The place of a key. `centers`: node → data center, empty where there is one.

    With nodes that are `unreachable` it tells who fills their slots.
    """
    partition = partition_map.partition_of(key)
    preference = partition_map.preference_list(partition)
    owners, others = preference
    place = PlaceDocument(
        key=key.decode(), partition=partition, primaries=[*owners], fallbacks=[*others]
    )
    if centers:
        place.dcs = {}
        for owner in owners:
            place.dcs.setdefault(centers[owner], []).append(owner)
    if unreachable:
        place.without = [*unreachable]
        slots = walk(preference, unreachable, centers)
        place.slots = [SlotDocument(slot.primary, slot.node) for slot in slots]
    return place
