"""Queries that fetch one level of two nodes' Merkle trees, or the keys in a leaf."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol, TypeVar

from kvctl.analysis.merkle_diff import Level, LevelSeen, TreePosition, children_of, keys_of
from kvctl_node.protocol.admin_messages import (
    MERKLE_HASHES,
    MERKLE_KEYS,
    AdminCommand,
    HashesRequest,
    KeyRow,
    KeysRequest,
)

Arguments = TypeVar("Arguments")
Answer = TypeVar("Answer")


class Nodes(Protocol):
    """The part of the admin client (`kvctl.cluster.monitoring.admin_client`) used here."""

    def ask(
        self, arguments: Mapping[str, Arguments], command: AdminCommand[Arguments, Answer]
    ) -> dict[str, Answer]:
        """Send `command` to each node with that node's arguments, and return the responses."""
        ...

    def ask_one(
        self, node: str, command: AdminCommand[Arguments, Answer], arguments: Arguments
    ) -> Answer:
        """Send `command` to one node. Raise `ClusterUnreachableError` if it does not respond."""
        ...


def look_into(nodes: Nodes, place: TreePosition) -> LevelSeen:
    """Fetch both nodes' hashes or keys at `position`. May raise `ClusterUnreachableError`."""
    first, second = place.pair
    if place.level is Level.KEYS:
        listings = (
            _keys(nodes, first, second, place.parent),
            _keys(nodes, second, first, place.parent),
        )
        return LevelSeen(place, keys=keys_of(listings))
    requests = {
        name: HashesRequest(peer=peer, level=int(place.level), parents=(place.parent,))
        for name, peer in ((first, second), (second, first))
    }
    responses = nodes.ask(requests, MERKLE_HASHES)
    for name in place.pair:
        if name not in responses:
            return LevelSeen(place, problem=f"{name} is not responding")
        if not responses[name].ready:
            return LevelSeen(place, problem=f"{name} is still building its Merkle tree")
    return LevelSeen(place, children_of([responses[first], responses[second]]))


def _keys(nodes: Nodes, name: str, peer: str, leaf: int) -> list[KeyRow]:
    keys: list[KeyRow] = []
    start: bytes | None = b""
    while start is not None:
        response = nodes.ask_one(name, MERKLE_KEYS, KeysRequest(peer=peer, leaf=leaf, start=start))
        keys += response.keys
        start = response.next
    return keys
