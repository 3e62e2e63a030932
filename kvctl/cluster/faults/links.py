"""Which directed links a partition, an isolation or a description of links means.

    partition n1,n2 n3,n4      n1, n2 ┃ n3, n4     no message crosses ┃, in either direction
                                   └─ n5 ─┘         n5, in no group, keeps all its links
    partition n1,n2            n1, n2 ┃ all the others
    partition @a @b            no message between two data centers
    isolate n1 --in            every link to n1; n1 is still heard
    link 'n1>n2' 'n3<>*'       that one; n3 with everybody, both ways

A node in no group is a bridge: each side sees the bridge up and the other side down. The command
prints which nodes are bridges. With a single group, all other nodes form the second one.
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
    """Which links a person meant, in the person's words: they hold for servers that join later."""

    kind: str
    """`partition`, `isolate` or `link`."""
    words: tuple[tuple[str, ...], ...] = ()
    """In groups, which matter only to a partition."""
    inward: bool = True
    outward: bool = True

    @classmethod
    def said(cls, kind: str, words: Iterable[str | Sequence[str]], **ways: bool) -> LinksMeant:
        """As they are typed: each word is a group, with commas. Raises `InvalidRequestError`."""
        return cls(kind, tuple(tuple(split_list(word)) for word in words), **ways)

    def among(self, names: Sequence[str], centers: Centers) -> tuple[Link, ...]:
        """Those between nodes of these names. Raises `InvalidRequestError`."""
        if self.kind == "partition":
            sides = [nodes_meant(centers, group) for group in self.words]
            return partition_links(names, sides)[0]
        words = [word for group in self.words for word in group]
        if self.kind == "isolate":
            return isolate_links(names, words, centers, inward=self.inward, outward=self.outward)
        return described_links(names, words, centers)


def partition_links(
    names: Sequence[str], groups: Sequence[Sequence[str]]
) -> tuple[tuple[Link, ...], tuple[str, ...]]:
    """The links between the groups, both ways, and the nodes left as bridges.

    Raises `InvalidRequestError` for unknown nodes, one in two groups, or an empty side.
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
        (one, other)
        for side in sides
        for one in side
        for another in sides
        if another is not side
        for other in another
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
    """The links to (`inward`) and from (`outward`) each isolated node.

    `@b` is cut off as a whole: its nodes keep their links to each other. Raises
    `InvalidRequestError` for unknown nodes, or if there is nobody to be cut off from.
    """
    links: set[Link] = set()
    for word in words:
        side = nodes_meant(centers, [word])
        check_names(names, side)
        others = [one for one in names if one not in side]
        links.update((other, name) for other in others for name in side if inward)
        links.update((name, other) for other in others for name in side if outward)
    if not links:
        raise InvalidRequestError("nothing to isolate: the cluster has no other nodes")
    return tuple(sorted(links))


def described_links(
    names: Sequence[str], descriptions: Iterable[str], centers: Centers = ONE_CENTER
) -> tuple[Link, ...]:
    """The links in `n1>n2` (one way), `n1<>n2` (both ways); `*` stands for all other nodes, `@b`
    for those of a data center.

    Raises `InvalidRequestError` for anything else, and for unknown nodes.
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
        for one in _meant(names, sender, centers):
            for other in _meant(names, receiver, centers):
                if one != other:
                    links.add((one, other))
                    links.update({(other, one)} if both_ways else ())
    return tuple(sorted(links))


def link_words(links: Iterable[Link]) -> list[str]:
    """What `described_links` takes for these links."""
    known = set(links)
    words = []
    for one, other in sorted(known):
        if (other, one) not in known:
            words.append(f"{one}>{other}")
        elif one < other:
            words.append(f"{one}<>{other}")
    return words


def _meant(names: Sequence[str], word: str, centers: Centers) -> Sequence[str]:
    if word == EVERYBODY:
        return names
    meant = nodes_meant(centers, [word])
    check_names(names, meant)
    return meant
