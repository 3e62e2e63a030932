"""The settings that a TOML file with data centers can omit, because they follow from its nodes."""

import msgspec
from msgspec.structs import replace

from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import default_dc_replicas, majority


class ExplicitSettings(msgspec.Struct):
    """The settings that a file spells out, which `ClusterConfig` cannot tell from its defaults."""

    quorum: dict[str, object] = {}
    limits: dict[str, object] = {}


def apply_dc_defaults(config: ClusterConfig, explicit: ExplicitSettings) -> ClusterConfig:
    """Derive the omitted replication factors and quorums from the data centers."""
    replicas = config.replicas or default_dc_replicas([spec.dc for spec in config.nodes])
    quorum, limits, n = config.quorum, config.limits, sum(replicas.values())
    if "n" not in explicit.quorum:
        omitted = {name: majority(n) for name in ("r", "w") if name not in explicit.quorum}
        quorum = replace(quorum, n=n, **omitted)
    if "clock_entries" not in explicit.limits:
        limits = replace(limits, clock_entries=max(limits.clock_entries, 2 * quorum.n + 4))
    return replace(config, replicas=replicas, quorum=quorum, limits=limits)


def overlap_warnings(config: ClusterConfig) -> tuple[str, ...]:
    """Return a warning if R and W, which count the replicas of all data centers, do not overlap."""
    quorum = config.quorum
    if not config.replicas or quorum.r + quorum.w > quorum.n:
        return ()
    return (
        f"R={quorum.r} and W={quorum.w} do not overlap among the N={quorum.n} replicas of all data "
        "centers, so a `quorum` read can miss an acknowledged write",
    )
