"""The record of the force-removals that have begun, which kvctl writes and the nodes read.

A node that is force-removed while it is stopped cannot learn of that until it meets the remaining
members. If it served in the meantime, the cluster would be split. kvctl therefore lists the node in
`CLUSTER_DIR/removals.json` before it proposes the removal, and a listed node is *blocked*: it
serves no data, but still gossips and votes, so that it can rejoin.

The record has a file of its own, because the node's directory may be the lost disk, and earlier
releases reject new fields in `cluster.json`. `kvctl.cluster.membership.blocking` maintains it, and
lists its states and invariants.
"""

from collections.abc import Collection, Mapping, Sequence

import msgspec

from kvctl_node.advice import Advice, Hint

REMOVALS_FILE = "removals.json"


class ForcedRemoval(msgspec.Struct, frozen=True):
    """The force-removal of one node."""

    epoch: int
    """The node has rejoined once a topology after this epoch has admitted its disk."""
    skips_vote: bool = False
    """Whether the node may have been marked as lost without a vote."""
    is_overruled: bool = False
    """Whether the node's disk is on the losing side of a split, and must move to `lost+found`."""
    informed: tuple[str, ...] = ()
    """The nodes that may know the result: those that responded, and those blocked since then."""


Removals = Mapping[str, ForcedRemoval]
"""The removals by node name."""


def describe_block(*names: str) -> str:
    """Return why these blocked nodes serve no data."""
    verb, whose = ("serves", "its") if len(names) == 1 else ("serve", "their")
    return f"{', '.join(names)} {verb} no reads or writes, because {whose} force-removal has begun"


def block_hint(
    configured: Sequence[str], removals: Removals, running: Collection[str] = ()
) -> Hint:
    """Return how to go on with blocked nodes.

    A complete removal command is suggested only if none of the other members is `running`. It omits
    `--force`, so that the CLI rejects it if they respond by the time it is run.
    """
    start = Advice("run {} to start the other members, and heal any partition", ("up",))
    others = [name for name in configured if name not in removals]
    if others and not any(name in running for name in others):
        wording = (
            "if they are gone for good, run {}, which asks for --force to overrule the removal"
        )
        return Advice.join(start, Advice(wording, ("node", "rm", *others, "--lost")))
    if silent := ", ".join(name for name in configured if name not in running):
        wording = "there is no response from {silent}, so remove any that are gone for good with {}"
        return Advice.join(
            start, Advice(wording, ("node", "rm", "NODE...", "--lost"), silent=silent)
        )
    return Advice("heal any partition, and run {} to resolve the removal", ("up",))
