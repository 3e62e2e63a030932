"""What it costs to give members up: the last copies may be on their disks.

That is sure where they are all owners of a partition. It is possible wherever they are as many as
a write waits for: the other owners may never have got it. Nobody who is left can tell.

Until the owners of a partition have changed, reads go to the old ones. So while something moves,
new owners do not count, though they may hold some of it already: the cost is never told too low.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from kvctl.cluster.monitoring.admin_client import ANSWER_TIMEOUT_S, NodeCommands
from kvctl.errors import ClusterUnreachableError
from kvctl.text.plural import counted
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Level, majority
from kvctl_node.protocol.admin_messages import CHANGES, ChangesAnswer
from kvctl_node.protocol.client_messages import ClientDescribe, Description
from kvctl_node.ring.partition_map import PartitionMap


class Cost(NamedTuple):
    """What giving up some members means."""

    running: tuple[str, ...] = ()
    """Those of them that answer, and could hand over what they have."""
    partitions: int = 0
    """How many partitions keep no copy."""
    of: int = 0
    """How many partitions there are."""
    keys: int | None = 0
    """About how many keys are in them; None if nobody can say."""
    enough_for_writes: int = 0
    """How many disks were enough for a write, if so many are given up; else 0."""

    def warnings(self) -> Iterator[str]:
        """What a person should know before."""
        if self.partitions:
            keys = "" if self.keys is None else f" (about {counted(self.keys, 'key')})"
            yield (
                f"{self.partitions} of {self.of} token ranges{keys} would lose all of their "
                "replicas"
            )
        if self.enough_for_writes:
            yield (
                "acknowledged writes may be lost: a write needed only "
                f"{counted(self.enough_for_writes, 'replica')}, so it may not have reached any of "
                "the remaining nodes"
            )

    def needless(self, option: str) -> str:
        """Who need not be given up, as `option` says, "" if nobody."""
        if not self.running:
            return ""
        verb, whose = ("is", "its") if len(self.running) == 1 else ("are", "their")
        return (
            f"{', '.join(self.running)} {verb} still running; without {option}, {whose} data "
            "would be streamed to other nodes before removal"
        )


def cost_of(nodes: NodeCommands, names: Collection[str], config: ClusterConfig) -> Cost:
    """What it costs to give these members up. Raises `ClusterUnreachableError`.

    Without any other member that answers, only who is running is known; then nothing can begin.
    """
    answers = nodes.told(CHANGES)
    running = tuple(name for name in names if name in answers)
    staying = {name: answer for name, answer in answers.items() if name not in names}
    if not staying:
        return Cost(running)
    newest = max(staying, key=lambda name: staying[name].epoch)
    asked = {newest: ClientDescribe(0)}
    reply = nodes.connections.ask(asked, timeout_s=ANSWER_TIMEOUT_S)[newest]
    if not isinstance(reply, Description):
        raise ClusterUnreachableError(
            f"{newest} did not respond to a request for the ring topology",
            hint="run `kvctl status` to check the node",
        )
    ring = PartitionMap.from_document(reply.ring)
    lost = {*names, *staying[newest].lost}
    without_copy, enough = partitions_without(ring, lost), _fewest_for_a_write(config)
    return Cost(
        running,
        partitions=without_copy,
        of=ring.partitions,
        keys=_keys_in(without_copy, staying),
        enough_for_writes=enough if len(lost) >= enough else 0,
    )


def _fewest_for_a_write(config: ClusterConfig) -> int:
    """How many nodes have a write when it is acknowledged, unless it asked for fewer."""
    if Level.parse(config.level) is Level.LOCAL:
        return min(map(majority, config.replicas.values()))
    return config.quorum.w


def partitions_without(ring: PartitionMap, lost: Collection[str]) -> int:
    """How many partitions have no owner but these."""
    return sum(set(row) <= set(lost) for row in ring.owners)


def _keys_in(partitions: int, answers: Mapping[str, ChangesAnswer]) -> int | None:
    """About how many keys are in so many partitions, if they are like those of the others."""
    owned = sum(one.owned for one in answers.values())
    if not partitions or not owned:
        return None if partitions else 0
    return round(partitions * sum(one.keys for one in answers.values()) / owned)
