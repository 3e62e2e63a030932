"""Resolution of partitions, isolations and link expressions to directed links.

These examples show which links each command selects:

* `partition n1,n2 n3,n4` cuts all links between the two groups, in both directions. A fifth node,
  n5, is in no group and keeps all its links.
* `partition n1,n2` cuts n1 and n2 off from all other nodes.
* `partition @a @b` cuts all links between the two data centers.
* `isolate n1 --in` cuts every link to n1. Messages from n1 still arrive.
* `link 'n1>n2' 'n3<>*'` selects the one-way link from n1 to n2, and all of n3's links in both
  directions.
* `link '*<>*'` selects all links between nodes, and `link '@a<>@a'` those within a data center.
* `link 'client<>*'` selects the links between the applications and every node. Only `link` accepts
  `client`, and `*` never matches it.
* `clock n1` and `disk @b` select nodes, and no links.

A node in no group is a bridge: each side sees the bridge as up and the other side as down. The
command prints which nodes are bridges. With a single group, all other nodes form the second one.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from types import MappingProxyType

import msgspec

from kvctl.engine.node_selectors import check_names, expand_selectors
from kvctl.text.node_names import natural_order, split_list
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.link_fault import CLIENT, Link

NodesByDc = Mapping[str, Sequence[str]]
NO_DCS: NodesByDc = MappingProxyType({})
WILDCARD = "*"
_HOST_KINDS = ("clock", "disk")


class LinkSelector(msgspec.Struct, frozen=True):
    """The patterns that select a fault's links or nodes, such as `@a>*`.

    They also match nodes that join later.
    """

    kind: str
    """One of `partition`, `isolate`, `link`, `clock` or `disk`."""
    words: tuple[tuple[str, ...], ...] = ()
    """The node or link selectors, in groups. For a partition, each group is one side."""
    inward: bool = True
    outward: bool = True

    @classmethod
    def parse(
        cls, kind: str, groups: Iterable[str | Sequence[str]], **directions: bool
    ) -> LinkSelector:
        """Parse groups of comma-separated selectors. Raises `InvalidRequestError`."""
        return cls(kind, tuple(tuple(split_list(group)) for group in groups), **directions)

    def resolve(self, names: Sequence[str], dc_nodes: NodesByDc) -> tuple[Link, ...]:
        """Return the matching links among the given nodes. Raises `InvalidRequestError`."""
        if self.kind in _HOST_KINDS:
            return ()
        if self.kind == "partition":
            sides = [expand_selectors(dc_nodes, group) for group in self.words]
            return partition_links(names, sides)[0]
        selectors = [selector for group in self.words for selector in group]
        if self.kind == "isolate":
            return isolate_links(
                names, selectors, dc_nodes, inward=self.inward, outward=self.outward
            )
        return parse_links(names, selectors, dc_nodes)

    def node_selectors(self) -> list[str]:
        """Return the names and `@NAME` selectors that the patterns use."""
        selectors = [word for group in self.words for word in group]
        if self.kind != "link":
            return selectors
        links = map(_split_link, selectors)
        ends = (end for sender, arrow, receiver in links if arrow for end in (sender, receiver))
        return [end for end in ends if end not in ("", WILDCARD, CLIENT)]

    def resolve_hosts(self, names: Sequence[str], dc_nodes: NodesByDc) -> tuple[str, ...]:
        """Return the nodes whose clock or disk is selected. Raises `InvalidRequestError`."""
        if self.kind not in _HOST_KINDS:
            return ()
        selected = expand_selectors(dc_nodes, [word for group in self.words for word in group])
        if not selected:
            raise InvalidRequestError(f"a {self.kind} fault needs at least one node")
        check_names(names, selected)
        return tuple(sorted(set(selected)))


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
            hint=Advice("list two groups, as in {}", ("partition", "n1,n2", "n3,n4,n5")),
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
    selectors: Sequence[str],
    dc_nodes: NodesByDc = NO_DCS,
    *,
    inward: bool,
    outward: bool,
) -> tuple[Link, ...]:
    """Return the links to (`inward`) and from (`outward`) each isolated node.

    `@b` is isolated as a unit, so its nodes keep their links to each other. Raises
    `InvalidRequestError` for an unknown node, or if there is no link to cut.
    """
    links: set[Link] = set()
    for selector in selectors:
        side = expand_selectors(dc_nodes, [selector])
        check_names(names, side)
        others = [node for node in names if node not in side]
        links.update((other, name) for other in others for name in side if inward)
        links.update((name, other) for other in others for name in side if outward)
    if not links:
        raise InvalidRequestError("nothing to isolate: the cluster has no other nodes")
    return tuple(sorted(links))


def parse_links(
    names: Sequence[str], descriptions: Iterable[str], dc_nodes: NodesByDc = NO_DCS
) -> tuple[Link, ...]:
    """Return the links in expressions such as `n1>n2` (one direction) and `n1<>n2` (both).

    `*` matches all other nodes, and `@b` the nodes in data center or zone b. `client` stands for
    the applications. Raises `InvalidRequestError` for a malformed expression or an unknown node.
    """
    links: set[Link] = set()
    for description in descriptions:
        if re.fullmatch(r"[\d.]+%", description):  # as in `--drop 50%`
            raise InvalidRequestError(
                f"invalid link {description!r}",
                hint=f"use `--loss {description}` to drop that share of the messages; "
                "`--drop` takes no value",
            )
        sender, arrow, receiver = _split_link(description)
        both_ways = arrow == "<>"
        is_self_link = sender == receiver and not sender.startswith((WILDCARD, "@"))
        if not (sender and arrow and receiver) or is_self_link:
            raise InvalidRequestError(
                f"invalid link {description!r}",
                hint="use 'n1>n2' for one direction, 'n1<>n2' for both, or 'n1<>*' for all of a "
                "node's links, including the quotes",
            )
        for source in _resolve_endpoint(names, sender, dc_nodes):
            for target in _resolve_endpoint(names, receiver, dc_nodes):
                if source != target:
                    links.add((source, target))
                    links.update({(target, source)} if both_ways else ())
    return tuple(sorted(links))


def _split_link(description: str) -> tuple[str, str, str]:
    """Return a link's sender, arrow and receiver. The last two are empty if it has no arrow."""
    sender, arrow, receiver = description.partition("<>" if "<>" in description else ">")
    return sender.strip(), arrow, receiver.strip()


def format_links(links: Iterable[Link]) -> list[str]:
    """Return expressions for the links, in the syntax that `parse_links` accepts."""
    link_set = set(links)
    expressions = []
    for sender, receiver in sorted(link_set, key=lambda link: [*map(natural_order, link)]):
        if (receiver, sender) not in link_set:
            expressions.append(f"{sender}>{receiver}")
        elif natural_order(sender) < natural_order(receiver):
            expressions.append(f"{sender}<>{receiver}")
    return expressions


def _resolve_endpoint(names: Sequence[str], selector: str, dc_nodes: NodesByDc) -> Sequence[str]:
    if selector == WILDCARD:
        return names
    if selector == CLIENT:
        return [CLIENT]
    selected = expand_selectors(dc_nodes, [selector])
    check_names(names, selected)
    return selected
