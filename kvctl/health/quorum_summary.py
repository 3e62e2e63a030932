"""The quorum sizes that requests really wait for, given the consistency level."""

from collections import Counter
from collections.abc import Iterable, Sequence

from kvctl.health.multi_dc_quorum import MultiDcQuorum
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.ring.partition_map import PartitionMap


def describe_quorum(
    quorum: QuorumConfig, ring: PartitionMap | None, linearizable: Sequence[str]
) -> str:
    """Return a text such as `N=3 R=2 W=2 sloppy`, or `N=6 R=2 W=2+2 each sloppy`."""
    if "" in linearizable:  # R, W and the mode apply to no key.
        return f"N={quorum.n} linearizable"
    if isinstance(quorum, MultiDcQuorum) and ring is not None:
        # Every range has the same number of replicas in a data center, so the first one will do.
        replicas = Counter(dc for dc in quorum.centers for name in ring.owners[0] if name in dc)
        return f"{describe_sizes(quorum, quorum.level, replicas.values())} {quorum.mode}"
    return f"{describe_sizes(quorum)} {quorum.mode}"


def describe_configured_sizes(config: ClusterConfig) -> str:
    """Return `describe_sizes` for a request with the cluster's default settings."""
    if not config.replicas:
        return describe_sizes(config.quorum)
    return describe_sizes(config.quorum, config.level, config.replicas.values())


def describe_sizes(
    quorum: QuorumConfig, level: str = "quorum", replicas_per_dc: Iterable[int] = ()
) -> str:
    """Return a text such as `N=3 R=2 W=2`, or `N=6 R=2 W=2+2 each`.

    The levels `local` and `each` replace R and W with the majorities of the data centers. `2+2`
    means both, and `2/3` means one of them, depending on the client's data center.
    """
    if level == "quorum":
        return f"N={quorum.n} R={quorum.r} W={quorum.w}"
    majorities = [str(majority(count)) for count in replicas_per_dc]
    r = "/".join(dict.fromkeys(majorities))
    w = "+".join(majorities) if level == "each" else r
    return f"N={quorum.n} R={r} W={w} {level}"
