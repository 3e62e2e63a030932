"""The network addresses of the cluster members.

The configuration supplies the addresses of the nodes that it lists, because ports can change
without a new topology. A node that joined after this process read the configuration appears only in
the topology, with the address that it joined with.
"""

from collections.abc import Iterable

from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.topology.cluster_map import ClusterMap


class AddressBook:
    """The address of every member, by name. Each change replaces `specs` with a new dict."""

    def __init__(self, config: ClusterConfig) -> None:
        self.specs: dict[str, NodeSpec] = {spec.name: spec for spec in config.nodes}
        self._configured = self.specs
        self._members: frozenset[str] | None = None

    def update(self, cluster_map: ClusterMap) -> None:
        """Add the addresses of members that joined, and remove those of members that left."""
        names = frozenset(cluster_map.by_name)
        before, self._members = self._members, names
        new = names - self.specs.keys() if before is None else names - before
        joined = {node: self._address_of(cluster_map.by_name[node]) for node in sorted(new)}
        left = (before or names) - names
        if joined or left:
            specs = {**self.specs, **joined}
            self.specs = {name: spec for name, spec in specs.items() if name not in left}

    def _address_of(self, member: RingNode) -> NodeSpec:
        """Return a new member's address. A founder, which can return after a split, lists none."""
        spec = _to_node_spec(member)
        return spec if all(member.ports) else self._configured.get(member.name, spec)

    def add_joining(self, joiners: Iterable[RingNode]) -> None:
        """Add the addresses of nodes about to join, so that links are open by the time they do."""
        known = {node.name: _to_node_spec(node) for node in joiners if all(node.ports)}
        if known.items() - self.specs.items():
            self.specs = {**self.specs, **known}

    def client_endpoints(self, members: tuple[str, ...]) -> dict[str, str]:
        """Return the client endpoint of each member whose address is known."""
        return {name: self.specs[name].client_endpoint for name in members if name in self.specs}


def _to_node_spec(member: RingNode) -> NodeSpec:
    return NodeSpec(member.name, member.capacity, member.zone, member.host, *member.ports)
