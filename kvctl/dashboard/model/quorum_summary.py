"""The quorum sizes that requests really wait for, given the consistency level."""

from __future__ import annotations

from collections import Counter

from kvctl.analysis.cluster_view.multi_dc_quorum import MultiDcQuorum
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl_node.config.data_centers import majority


def describe_quorum(view: ClusterView, *, equals: str = "=") -> str:
    """Return a text such as `N=3 R=2 W=2 sloppy`, or `N=6 R=2 W=2+2 each sloppy`.

    The levels `local` and `each` replace R and W with the majorities of the data centers. `2+2`
    means both, and `2/3` means one of them, depending on the client's data center.
    """
    quorum = view.quorum
    r, w, mode = str(quorum.r), str(quorum.w), quorum.mode
    if isinstance(quorum, MultiDcQuorum) and quorum.level != "quorum" and view.ring is not None:
        replicas = Counter(
            dc for dc in quorum.centers for name in view.ring.owners[0] if name in dc
        )
        majorities = [str(majority(count)) for count in replicas.values()]
        r = "/".join(dict.fromkeys(majorities))
        w, mode = "+".join(majorities) if quorum.level == "each" else r, f"{quorum.level} {mode}"
    return f"N{equals}{quorum.n} R{equals}{r} W{equals}{w} {mode}"
