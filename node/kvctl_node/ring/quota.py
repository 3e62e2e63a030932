"""Replica quotas: how many replicas each node should hold, given its capacity and zone.

On average, a node of weight w should hold t = N·w/Σw replicas of each partition, but it can never
hold more than one. The excess of a large node is shared among the others in proportion to their
weights.

The same rule applies to zones. With at least N zones, a zone holds at most one replica of a
partition. With fewer, replicas are spread over the zones as evenly as their sizes allow. Each zone
thus has a lower and an upper bound per partition (`zone_bounds`), and its target lies between them:

    T_z = clamp(Σ_{s in z} min(1, λ·w_s), low_z, high_z)     λ   such that Σ_z T_z = N
    t_s = min(1, λ_z·w_s)                                    λ_z such that Σ_{s in z} t_s = T_z

If no bound or cap applies, this reduces to N·w/Σw. Zone diversity takes precedence over even load:
with exactly N zones, even a zone with little capacity holds a replica of every partition.

The targets are multiplied by Q and rounded to integer quotas by the largest remainder method, first
for the zones and then for the nodes in each zone. Every zone and every node ends up within one of
its target. Rational arithmetic treats equal nodes equally and gives the same result on every host.

Invariants: Σ quota = N·Q; 0 <= quota_s <= Q; low_z·Q <= Σ_{s in z} quota_s <= high_z·Q. An
assignment with these quotas exists if and only if these conditions hold: assigning the fraction
quota_s/Q everywhere solves a network flow problem with integer bounds, so an integer solution
exists too.
"""

import math
from bisect import bisect_left
from collections.abc import Sequence
from fractions import Fraction
from operator import attrgetter
from typing import NamedTuple

from kvctl_node.errors import ConfigError
from kvctl_node.ring.node_spec import RingNode


class ZoneBounds(NamedTuple):
    """The minimum and maximum number of replicas of one partition in a zone."""

    low: int
    high: int


class ReplicaQuotas(NamedTuple):
    """The replica quota of every node.

    Nodes are indexed in name order, and zones in the order of their first node.
    """

    names: tuple[str, ...]
    zone_of: tuple[int, ...]
    """The zone index of each node."""
    bounds: tuple[ZoneBounds, ...]
    """The bounds of each zone."""
    shares: tuple[Fraction, ...]
    """Each node's average number of replicas per partition, from 0 to 1. The values sum to N."""
    quotas: tuple[int, ...]
    """The number of partitions that each node replicates. The values sum to N·Q."""


def compute_quotas(servers: Sequence[RingNode], *, partitions: int, n: int) -> ReplicaQuotas:
    """Compute each node's quota for `partitions` partitions with `n` replicas each.

    Raise `ConfigError` if a capacity is not positive and finite, or if there are fewer than `n`
    nodes.
    """
    for server in servers:
        if not (math.isfinite(server.capacity) and server.capacity > 0):
            raise ConfigError(
                f"the capacity of {server.name} must be positive, not {server.capacity}"
            )
    if not 1 <= n <= len(servers):
        raise ConfigError(
            f"replication factor N={n} must be between 1 and the number of nodes ({len(servers)})",
            hint="change the replication factor or the number of nodes",
        )
    ordered = sorted(servers, key=attrgetter("name"))
    nodes_by_zone: dict[str | int, list[int]] = {}
    for number, server in enumerate(ordered):
        nodes_by_zone.setdefault(server.zone or number, []).append(number)
    zones = list(nodes_by_zone.values())
    zone_of = {server: zone for zone, zone_nodes in enumerate(zones) for server in zone_nodes}
    bounds = zone_bounds([len(zone_nodes) for zone_nodes in zones], n)
    shares = _target_shares([Fraction(server.capacity) for server in ordered], zones, bounds, n)
    return ReplicaQuotas(
        names=tuple(server.name for server in ordered),
        zone_of=tuple(zone_of[number] for number in range(len(ordered))),
        bounds=tuple(bounds),
        shares=tuple(shares),
        quotas=tuple(_round_to_quotas(shares, zones, partitions)),
    )


def zone_bounds(sizes: Sequence[int], n: int) -> list[ZoneBounds]:
    """Return the bounds of each zone, given zone sizes that sum to at least `n`.

    Replicas are dealt to the zones in rounds, one per zone, until `n` is reached. Each zone holds
    at least one replica per complete round (limited by its size), and at most one more.
    """
    rounds = 1
    while sum(min(rounds, size) for size in sizes) < n:
        rounds += 1
    return [ZoneBounds(min(rounds - 1, size), min(rounds, size)) for size in sizes]


def largest_remainder(shares: Sequence[Fraction], total: int) -> list[int]:
    """Round each share up or down so that the results sum to `total`.

    Ties go to the earlier entry. `total` must lie between the sum of the floors and the sum of the
    ceilings.
    """
    rounded = [math.floor(share) for share in shares]
    missing = total - sum(rounded)
    by_remainder = sorted(
        range(len(shares)), key=lambda index: (rounded[index] - shares[index], index)
    )
    assert 0 <= missing <= len(shares), (
        "the total must lie between the sums of the floors and the ceilings"
    )
    for index in by_remainder[:missing]:
        rounded[index] += 1
    return rounded


def _target_shares(
    weights: Sequence[Fraction],
    zones: Sequence[Sequence[int]],
    bounds: Sequence[ZoneBounds],
    n: int,
) -> list[Fraction]:
    """Return t_s for each node by solving for λ, and then for λ_z in each zone."""
    zone_weights = [[weights[server] for server in zone_nodes] for zone_nodes in zones]

    def zone_shares(level: Fraction) -> list[Fraction]:
        return [
            min(Fraction(bound.high), max(Fraction(bound.low), _capped_sum(node_weights, level)))
            for node_weights, bound in zip(zone_weights, bounds, strict=True)
        ]

    # Σ T_z(λ) grows from Σ low <= N to Σ high >= N and is linear between these breakpoints.
    breakpoints = {Fraction(0)} | {1 / weight for weight in weights}
    for node_weights, bound in zip(zone_weights, bounds, strict=True):
        breakpoints |= {
            _solve_level(node_weights, Fraction(bound.low)),
            _solve_level(node_weights, Fraction(bound.high)),
        }
    levels = sorted(breakpoints)
    after = bisect_left(levels, Fraction(n), key=lambda level: sum(zone_shares(level), Fraction(0)))
    level = levels[after]
    if after > 0:
        start = levels[after - 1]
        at_start, at_end = sum(zone_shares(start)), sum(zone_shares(level))
        level = start + (level - start) * (n - at_start) / (at_end - at_start)

    shares = [Fraction(0)] * len(weights)
    for zone_nodes, node_weights, zone_share in zip(
        zones, zone_weights, zone_shares(level), strict=True
    ):
        zone_level = _solve_level(node_weights, zone_share)
        for server in zone_nodes:
            shares[server] = min(Fraction(1), zone_level * weights[server])
    return shares


def _capped_sum(weights: Sequence[Fraction], level: Fraction) -> Fraction:
    """Return Σ min(1, level·w)."""
    return sum((min(Fraction(1), level * weight) for weight in weights), Fraction(0))


def _solve_level(weights: Sequence[Fraction], amount: Fraction) -> Fraction:
    """Return the lowest level at which Σ min(1, level·w) = `amount`.

    Requires 0 <= amount <= len(weights).
    """
    rest = sum(weights, Fraction(0))
    for full, weight in enumerate(sorted(weights, reverse=True)):
        level = (amount - full) / rest
        if level * weight <= 1:
            return level
        rest -= weight
    raise AssertionError("a zone cannot be assigned more replicas than it has nodes")


def _round_to_quotas(
    shares: Sequence[Fraction], zones: Sequence[Sequence[int]], partitions: int
) -> list[int]:
    """Round shares to integer quotas, keeping each zone and node within one of its target."""
    exact = [fraction * partitions for fraction in shares]
    zone_exact = [
        sum((exact[server] for server in zone_nodes), Fraction(0)) for zone_nodes in zones
    ]
    zone_quotas = largest_remainder(zone_exact, int(sum(zone_exact)))
    quotas = [0] * len(shares)
    for members, quota in zip(zones, zone_quotas, strict=True):
        rounded = largest_remainder([exact[server] for server in members], quota)
        for server, share in zip(members, rounded, strict=True):
            quotas[server] = share
    return quotas
