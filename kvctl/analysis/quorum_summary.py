"""The quorum sizes that requests really wait for, given the consistency level."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from kvctl.analysis.cluster_view.multi_dc_quorum import MultiDcQuorum
from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.ring.partition_map import PartitionMap


def describe_quorum(
    quorum: QuorumConfig, ring: PartitionMap | None, linearizable: Sequence[str]
) -> str:
    """Return a text such as `N=3 R=2 W=2 sloppy`, or `N=6 R=2 W=2+2 each sloppy`.

    The levels `local` and `each` replace R and W with the majorities of the data centers. `2+2`
    means both, and `2/3` means one of them, depending on the client's data center.
    """
    if "" in linearizable:  # R, W and the mode apply to no key.
        return f"N={quorum.n} linearizable"
    r, w, mode = str(quorum.r), str(quorum.w), quorum.mode
    if isinstance(quorum, MultiDcQuorum) and quorum.level != "quorum" and ring is not None:
        # Every range has the same number of replicas in a data center, so the first one will do.
        replicas = Counter(dc for dc in quorum.centers for name in ring.owners[0] if name in dc)
        majorities = [str(majority(count)) for count in replicas.values()]
        r = "/".join(dict.fromkeys(majorities))
        w = "+".join(majorities) if quorum.level == "each" else r
        mode = f"{quorum.level} {mode}"
    return f"N={quorum.n} R={r} W={w} {mode}"
