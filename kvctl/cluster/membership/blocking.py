"""The states of a force-removal, and the transitions between them.

A force-removal is recorded for each node in `removals.json` (`kvctl_node.config.forced_removals`).
A node is *clear* without a record, *blocked* with one, and *overruled* if the record also has
`is_overruled`. An overruled node is blocked too. The caller must hold the cluster's lock.

    FROM       TO         WHEN                                         MADE BY
    clear      blocked    its removal is about to be proposed          `block_nodes`
    blocked    blocked    the removal is retried or forced, or         `block_nodes`
                          another node is blocked
    any        overruled  the side that it removed removes it          `block_nodes` (`overruling`)
    blocked    clear      it is on that side                           the same write
    overruled  blocked    its disk has moved to `lost+found`           `save_overruled_disks`
    blocked    clear      it was readmitted after `epoch`              `release_nodes`
    blocked    clear      the proposal came to nothing (`_has_lapsed`) `release_nodes`
    any        clear      it has been discarded                        `release_nodes`
    any        clear      all data is erased                           `reset --purge`

    INVARIANT                                                     OTHERWISE
    A node is stopped and blocked before its removal is proposed. It could serve without the others.
    A timeout, an interrupt or a rollback keeps the record.       It may still be marked as lost.
    `epoch`, `skips_vote` and `informed` only grow.               A retry could weaken the block.
    A lapse needs the response of a node that knows any result.   A stale view could end the block.
    An overruled disk moves before its node starts or is cleared. Conflicting revisions would merge.

`release_nodes` applies one rule, `open_removals`, so calling it more often is harmless. It runs
when nodes start or resume, before, during and after a membership change, and in `doctor --fix`. A
readmitted node does not wait for it: the node notices its readmission, and serves at once.

The run state (`kvctl.cluster.state.process_registry`) has what must outlast a block. `given_up` and
`was_split` keep directories from being deleted, `forced_epoch` orders the forced topologies, and
`proposed_epoch` shows which nodes joined after one.

A *disregarded* disk is a different matter. The node itself detects that a newer topology ignores
what it did (`kvctl_node.topology.transitions.disregards`), whether or not it has a record.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

from msgspec.structs import replace

from kvctl.cluster.membership.progress import (
    active_members,
    are_voting,
    has_quorum,
    newest_response,
)
from kvctl_node.config import ClusterConfig
from kvctl_node.config.forced_removals import ForcedRemoval, Removals
from kvctl_node.protocol.admin_messages import ChangesAnswer


class RemovalRecorder(Protocol):
    """Exclusive access to a cluster's record of force-removals."""

    @property
    def config(self) -> ClusterConfig: ...

    @property
    def removals(self) -> Removals: ...

    def record_removals(self, removals: Removals) -> None: ...


def block_nodes(
    cluster: RemovalRecorder,
    names: Collection[str],
    removal: ForcedRemoval,
    released: Collection[str] = (),
) -> None:
    """Block stopped nodes and release others, in one write. No existing block is weakened.

    A node that has served until now may have learned the result of any earlier removal.
    """
    before = cluster.removals
    newly_blocked = set(names) - before.keys()
    after = {
        name: replace(earlier, informed=tuple(sorted({*earlier.informed, *newly_blocked})))
        for name, earlier in before.items()
        if name not in released
    }
    for name in names:
        earlier = after.get(name, removal)
        after[name] = ForcedRemoval(
            epoch=max(removal.epoch, earlier.epoch),
            skips_vote=removal.skips_vote or earlier.skips_vote,
            is_overruled=removal.is_overruled or earlier.is_overruled,
            informed=tuple(sorted({*removal.informed, *earlier.informed})),
        )
    if after != before:
        cluster.record_removals(after)


def release_nodes(cluster: RemovalRecorder, responses: Mapping[str, ChangesAnswer]) -> None:
    """Clear the removals that the responses show to be over."""
    before = cluster.removals
    if before and (after := open_removals(before, cluster.config.names, responses)) != before:
        cluster.record_removals(after)


def open_removals(
    removals: Removals, configured: Sequence[str], responses: Mapping[str, ChangesAnswer]
) -> Removals:
    """Return the removals that must still block their nodes."""
    newest = newest_response(responses)
    remaining = {name for name in configured if name not in removals} or set(configured)

    def is_over(name: str, removal: ForcedRemoval) -> bool:
        if removal.is_overruled or newest is None or name not in active_members(newest):
            return False
        is_readmitted = newest.joined_epochs.get(name, 0) > removal.epoch
        # A later removal may have blocked the only nodes that know the result of this one. They
        # count until they are marked as lost, which an older topology cannot show.
        marked = newest.lost if newest.epoch >= removal.epoch else ()
        informed = {name for name in removal.informed if name in configured and name not in marked}
        return is_readmitted or _has_lapsed(removal, remaining | informed, responses, newest)

    return {
        name: removal
        for name, removal in removals.items()
        if name in configured and not is_over(name, removal)
    }


def _has_lapsed(
    removal: ForcedRemoval,
    remaining: Collection[str],
    responses: Mapping[str, ChangesAnswer],
    newest: ChangesAnswer,
) -> bool:
    """Return True if no unresponsive node can know a topology that marks the node as lost.

    Any quorum includes a voter that has accepted or learned the result of a vote. A topology that
    skipped the vote may be on a single node, so every remaining member has to respond. That
    includes those that `newest` lists as lost, because it may be a blocked node's outdated view.
    """
    if are_voting(responses):
        return False
    if responses.keys() >= set(remaining):
        return True
    return newest.epoch >= removal.epoch and not removal.skips_vote and has_quorum(responses)


def stuck_nodes(
    removals: Removals, configured: Sequence[str], responses: Mapping[str, ChangesAnswer]
) -> list[str]:
    """Return the blocked nodes that the responding nodes can neither readmit nor release."""
    if (newest := newest_response(responses)) is None:
        return []
    can_vote = has_quorum(responses) or responses.keys() >= set(configured)

    def may_return(name: str) -> bool:
        is_undecided = name in newest.lost or are_voting(responses)
        return can_vote and is_undecided and name in newest.members

    return [name for name in removals if name in responses and not may_return(name)]
