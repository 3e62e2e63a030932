"""Asks two nodes for a level of their Merkle trees, or for the keys of a leaf."""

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
    """Who can be asked (`kvctl.cluster.monitoring.admin_client`)."""

    def ask(
        self, arguments: Mapping[str, Arguments], command: AdminCommand[Arguments, Answer]
    ) -> dict[str, Answer]:
        """Ask each named node with arguments of its own; the answers that came."""
        ...

    def ask_one(
        self, node: str, command: AdminCommand[Arguments, Answer], arguments: Arguments
    ) -> Answer:
        """Ask one node. Raises `ClusterUnreachableError` if it does not answer."""
        ...


def look_into(nodes: Nodes, place: TreePosition) -> LevelSeen:
    """What both nodes have at a position. Raises `ClusterUnreachableError`."""
    one, other = place.pair
    if place.level is Level.KEYS:
        listings = (_keys(nodes, one, other, place.parent), _keys(nodes, other, one, place.parent))
        return LevelSeen(place, keys=keys_of(listings))
    requests = {
        name: HashesRequest(peer=peer, level=int(place.level), parents=(place.parent,))
        for name, peer in ((one, other), (other, one))
    }
    answers = nodes.ask(requests, MERKLE_HASHES)
    for name in place.pair:
        if name not in answers:
            return LevelSeen(place, problem=f"{name} is not responding")
        if not answers[name].ready:
            return LevelSeen(place, problem=f"{name} is still building its Merkle tree")
    return LevelSeen(place, children_of([answers[one], answers[other]]))


def _keys(nodes: Nodes, name: str, peer: str, leaf: int) -> list[KeyRow]:
    keys: list[KeyRow] = []
    start: bytes | None = b""
    while start is not None:
        answer = nodes.ask_one(name, MERKLE_KEYS, KeysRequest(peer=peer, leaf=leaf, start=start))
        keys += answer.keys
        start = answer.next
    return keys
