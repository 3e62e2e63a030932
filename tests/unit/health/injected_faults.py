"""Factories for the faults that the predictions take into account."""

from collections.abc import Collection
from typing import Any

from kvctl_node.protocol.link_fault import LinkFault


def between(nodes: Collection[str], peers: Collection[str], **effects: Any) -> LinkFault:
    """Return a fault on the links between two groups, in both directions."""
    links = {link for a in nodes for b in peers if a != b for link in ((a, b), (b, a))}
    return LinkFault(id="f1", kind="link", links=tuple(sorted(links)), **effects)


def slow_disk(node: str, delay_ms: int) -> LinkFault:
    return LinkFault(id="f2", kind="disk", links=(), nodes=(node,), disk_delay_ms=delay_ms)
