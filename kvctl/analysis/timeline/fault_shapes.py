"""The nodes that a fault's links involve, and the groups that they separate."""

from kvctl.health.links import Sides, connected_groups
from kvctl.text.node_names import natural_order
from kvctl_node.protocol.link_fault import CLIENT, LinkFault


def endpoints(fault: LinkFault) -> list[str]:
    """Return the ends of the fault's links between nodes, in natural order."""
    return sorted({name for link in fault.node_links for name in link}, key=natural_order)


def common_endpoints(fault: LinkFault) -> list[str]:
    """Return the nodes that are part of every link of the fault, such as n1 for `link n1`."""
    links = fault.node_links
    return [name for name in endpoints(fault) if all(name in link for link in links)]


def partition_groups(fault: LinkFault) -> Sides:
    """Return the groups that a fault separates, or () if it is not a symmetric partition."""
    if fault.touches(CLIENT):
        return ()
    links = frozenset(fault.links)
    groups = connected_groups(endpoints(fault), links)
    total = sum(map(len, groups))
    links_between = sum(len(group) * (total - len(group)) for group in groups)
    is_symmetric = all(link[::-1] in links for link in links)
    return groups if fault.cuts and is_symmetric and len(links) == links_between else ()
