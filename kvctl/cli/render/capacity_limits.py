"""The notes that say when a replica limit, rather than capacity, sets a share of the ring.

A node holds at most one replica of a token range, and a range's replicas are spread evenly over the
zones (see `kvctl_node.ring.quota`). A limit is reported only if it changes a share.
"""

from collections.abc import Iterator, Mapping, Sequence
from fractions import Fraction

from msgspec.structs import replace

from kvctl.text.node_names import join_with_and
from kvctl.text.plural import pluralize
from kvctl_node.config import ClusterConfig
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.quota import compute_quotas


def describe_capacity_limits(
    config: ClusterConfig, capacities: Mapping[str, float] | None = None
) -> Iterator[str]:
    """Yield a clause for each limit that applies. `capacities` override those in `config`."""
    changed = capacities or {}
    replicas_by_dc = config.replicas or {"": config.quorum.n}
    for dc, dc_n in replicas_by_dc.items():
        members = [
            RingNode(spec.name, capacity=changed.get(spec.name, spec.capacity), zone=spec.zone)
            for spec in sorted(config.nodes, key=lambda spec: spec.name)
            if spec.dc == dc
        ]
        nodes_differ = len({(node.capacity, node.zone) for node in members}) > 1
        if nodes_differ:
            whole = f"the replicas in data center {dc}" if dc else "the ring"
            yield from _describe_limits(members, min(dc_n, len(members)), whole)


def _describe_limits(nodes: Sequence[RingNode], n: int, whole: str) -> Iterator[str]:
    """Describe the limits in one data center. `nodes` must be sorted by name.

    `whole` is the phrase for what the shares are a percentage of, such as "the ring".
    """
    quotas = compute_quotas(nodes, partitions=1, n=n)
    unzoned = compute_quotas([replace(node, zone="") for node in nodes], partitions=1, n=n).shares
    capped = _capped_nodes(nodes, unzoned)
    zone_notes = []
    for zone, bounds in enumerate(quotas.bounds):
        indices = [index for index, own in enumerate(quotas.zone_of) if own == zone]
        shares = [quotas.shares[index] for index in indices]
        capped |= _capped_nodes([nodes[index] for index in indices], shares)
        # The zone's average number of replicas per token range, and what it would be without zones.
        held = sum(shares)
        due = sum(unzoned[index] for index in indices)
        name = nodes[indices[0]].zone  # A node without a zone forms an unnamed zone of its own.
        share = f"{float(held / n):.1%} of {whole}"
        if name and held == bounds.high and held < due:
            zone_notes.append(
                f"zone {name} gets only {share} despite its capacity, because a zone holds at "
                f"most {pluralize(bounds.high, 'replica')} of each token range"
            )
        elif held == bounds.low and held > due:
            subject = f"zone {name}" if name else nodes[indices[0]].name
            zone_notes.append(
                f"{subject} gets as much as {share} "
                "despite its capacity, because it must hold at least "
                f"{pluralize(bounds.low, 'replica')} of each token range to spread them over zones"
            )
    full = [name for name, share in zip(quotas.names, quotas.shares, strict=True) if share == 1]
    if limited := [name for name in full if name in capped]:
        gets, its = ("gets", "its") if len(limited) == 1 else ("each get", "their")
        yield (
            f"{join_with_and(limited)} {gets} only {1 / n:.1%} of {whole} despite {its} capacity, "
            f"because a node holds at most one of the {pluralize(n, 'replica')} of each token range"
        )
    yield from zone_notes


def _capped_nodes(nodes: Sequence[RingNode], shares: Sequence[Fraction]) -> set[str]:
    """Return the nodes that get less per unit of capacity than another one does."""
    rates = [share / Fraction(node.capacity) for node, share in zip(nodes, shares, strict=True)]
    highest = max(rates)
    return {node.name for node, rate in zip(nodes, rates, strict=True) if rate < highest}
