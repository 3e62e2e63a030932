"""Resolution of partitions, isolations and link expressions to directed links.

    partition n1,n2 n3,n4      n1, n2 ┃ n3, n4     no message crosses ┃ in either direction
                                   └─ n5 ─┘         n5 is in no group, and keeps all its links
    partition n1,n2            n1, n2 ┃ all other nodes
    partition @a @b            no message passes between the two data centers
    isolate n1 --in            every link to n1; messages from n1 still arrive
    link 'n1>n2' 'n3<>*'       n1 to n2 only; n3 and every other node, in both directions

A node in no group is a bridge: each side sees the bridge as up and the other side as down. The
command prints which nodes are bridges. With a single group, all other nodes form the second one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from types import MappingProxyType

import msgspec

from kvctl.cluster.node_selectors import check_names, nodes_meant
from kvctl.text.node_names import split_list
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.link_fault import Link

Centers = Mapping[str, Sequence[str]]
ONE_CENTER: Centers = MappingProxyType({})
EVERYBODY = "*"


class LinksMeant(msgspec.Struct, frozen=True):
    """The links of a fault as the user specified them, so that they also match future nodes."""

    kind: str
    """One of `partition`, `isolate` or `link`."""
    words: tuple[tuple[str, ...], ...] = ()
    """The selectors, in groups. Only a partition distinguishes the groups."""
    inward: bool = True
    outward: bool = True

    @classmethod
    def said(
        cls, kind: str, words: Iterable[str | Sequence[str]], **directions: bool
    ) -> LinksMeant:
        """Parse groups of comma-separated selectors. Raises `InvalidRequestError`."""
        return cls(kind, tuple(tuple(split_list(group)) for group in words), **directions)

    def among(self, names: Sequence[str], centers: Centers) -> tuple[Link, ...]:
        """Return the matching links among the given nodes. Raises `InvalidRequestError`."""
        if self.kind == "partition":
            sides = [nodes_meant(centers, group) for group in self.words]
            return partition_links(names, sides)[0]
        selectors = [selector for group in self.words for selector in group]
        if self.kind == "isolate":
            return isolate_links(
                names, selectors, centers, inward=self.inward, outward=self.outward
            )
        return described_links(names, selectors, centers)


def partition_links(
    names: Sequence[str], groups: Sequence[Sequence[str]]
) -> tuple[tuple[Link, ...], tuple[str, ...]]:
    """Return the links between the groups, in both directions, and the bridge nodes.

    Raises `InvalidRequestError` for an unknown node, a node in two groups, or an empty side.
    """
    sides = [tuple(dict.fromkeys(group)) for group in groups if group]
    check_names(names, [name for side in sides for name in side])
    named = [name for side in sides for name in side]
    for name in named:
        if named.count(name) > 1:
            raise InvalidRequestError(
                f"{name} is listed in more than one group",
                hint=f"to let {name} reach every group, leave it out of all of them",
            )
    rest = tuple(name for name in names if name not in named)
    if len(sides) == 1:
        sides, rest = [*sides, rest], ()
    if len(sides) < 2 or not all(sides):
        raise InvalidRequestError(
            "a network partition needs at least one node on each side",
            hint="list two groups, as in `kvctl partition n1,n2 n3,n4,n5`",
        )
    links = [
        (sender, receiver)
        for side in sides
        for sender in side
        for other_side in sides
        if other_side is not side
        for receiver in other_side
    ]
    return tuple(sorted(links)), rest


def isolate_links(
    names: Sequence[str],
    words: Sequence[str],
    centers: Centers = ONE_CENTER,
    *,
    inward: bool,
    outward: bool,
) -> tuple[Link, ...]:
    """Return the links to (`inward`) and from (`outward`) each isolated node.

    `@b` is isolated as a unit, so its nodes keep their links to each other. Raises
    `InvalidRequestError` for an unknown node, or if there is no link to cut.
    """
    links: set[Link] = set()
    for selector in words:
        side = nodes_meant(centers, [selector])
        check_names(names, side)
        others = [node for node in names if node not in side]
        links.update((other, name) for other in others for name in side if inward)
        links.update((name, other) for other in others for name in side if outward)
    if not links:
        raise InvalidRequestError("nothing to isolate: the cluster has no other nodes")
    return tuple(sorted(links))


def described_links(
    names: Sequence[str], descriptions: Iterable[str], centers: Centers = ONE_CENTER
) -> tuple[Link, ...]:
    """Return the links in expressions such as `n1>n2` (one direction) and `n1<>n2` (both).

    `*` matches all other nodes, and `@b` the nodes in data center b. Raises `InvalidRequestError`
    for a malformed expression or an unknown node.
    """
    links: set[Link] = set()
    for description in descriptions:
        both_ways = "<>" in description
        sender, arrow, receiver = (
            part.strip() for part in description.partition("<>" if both_ways else ">")
        )
        if not (sender and arrow and receiver) or sender == receiver:
            raise InvalidRequestError(
                f"invalid link {description!r}",
                hint="use 'n1>n2' for one direction or 'n1<>n2' for both, including the quotes",
            )
        for source in _meant(names, sender, centers):
            for target in _meant(names, receiver, centers):
                if source != target:
                    links.add((source, target))
                    links.update({(target, source)} if both_ways else ())
    return tuple(sorted(links))


def link_words(links: Iterable[Link]) -> list[str]:
    """Return expressions for the links, in the syntax that `parse_links` accepts."""
    link_set = set(links)
    expressions = []
    for sender, receiver in sorted(link_set):
        if (receiver, sender) not in link_set:
            expressions.append(f"{sender}>{receiver}")
        elif sender < receiver:
            expressions.append(f"{sender}<>{receiver}")
    return expressions


def _meant(names: Sequence[str], word: str, centers: Centers) -> Sequence[str]:
    if word == EVERYBODY:
        return names
    selected = nodes_meant(centers, [word])
    check_names(names, selected)
    return selected
