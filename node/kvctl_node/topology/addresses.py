"""Where the members are reached.

For nodes that the configuration names, the address is there, since ports may change while the map
does not. Nodes that joined after this process read the configuration are only in the map, with the
address they joined with.
"""

from __future__ import annotations

from collections.abc import Iterable

from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.ring.node_spec import Server
from kvctl_node.topology.cluster_map import ClusterMap


class Addresses:
    """The address of every member, by name; `specs` is another dict after each change."""

    def __init__(self, config: ClusterConfig) -> None:
        self.specs: dict[str, NodeSpec] = {spec.name: spec for spec in config.nodes}
        self._members: frozenset[str] | None = None

    def follow(self, cluster_map: ClusterMap) -> None:
        """Learn the addresses of those who have joined, and forget those who have left."""
        names = frozenset(cluster_map.by_name)
        before, self._members = self._members, names
        new = names - self.specs.keys() if before is None else names - before
        joined = {one: _spec_of(cluster_map.by_name[one]) for one in sorted(new)}
        left = (before or names) - names
        if joined or left:
            specs = {**self.specs, **joined}
            self.specs = {name: spec for name, spec in specs.items() if name not in left}

    def expect(self, joiners: Iterable[Server]) -> None:
        """Learn the addresses of those who are about to join, so that they are linked by then."""
        known = {one.name: _spec_of(one) for one in joiners if all(one.ports)}
        if known.items() - self.specs.items():
            self.specs = {**self.specs, **known}

    def client_endpoints(self, members: tuple[str, ...]) -> dict[str, str]:
        """Member → where clients connect."""
        return {name: self.specs[name].client_endpoint for name in members if name in self.specs}


def _spec_of(member: Server) -> NodeSpec:
    return NodeSpec(member.name, member.capacity, member.zone, member.host, *member.ports)
