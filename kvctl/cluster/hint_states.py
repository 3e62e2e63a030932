"""Why a hint queue is or is not draining, for `kvctl hints`, `kvctl handoff` and the dashboard.

A holder knows only part of the reason. For example, a target whose disk is full ignores hints, so
to the holder it looks like a lossy link. The diagnosis therefore combines the holder's report with
the assessment of the cluster. If several obstacles apply, it names the first one in `HintState`.
"""

from collections.abc import Collection, Mapping
from enum import StrEnum
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.health.assessment import Assessment
from kvctl.health.lateness import describe_late_node
from kvctl.health.links import describe_unreachable_links
from kvctl.text.node_names import format_names
from kvctl_node.advice import Advice
from kvctl_node.protocol.admin_messages import HINTS_CORRUPT, HINTS_UNACKNOWLEDGED, HintQueueRow
from kvctl_node.protocol.link_fault import Link
from kvctl_node.protocol.status import NodeSnapshot


class HintState(StrEnum):
    """The state of a queue that has pending hints."""

    STALE = "stale"
    HELD = "held"
    TARGET_DOWN = "target down"
    UNREACHABLE = "unreachable"
    TARGET_LATE = "target late"
    TARGET_FULL = "target full"
    TARGET_BUSY = "target busy"
    HOLDER_FULL = "holder full"
    HOLDER_BUSY = "holder busy"
    UNACKNOWLEDGED = HINTS_UNACKNOWLEDGED
    CORRUPT = HINTS_CORRUPT
    DELIVERING = "delivering"


_REASONS = {
    HintState.STALE: "{holder} is not responding",
    HintState.HELD: "hint delivery is paused",
    HintState.TARGET_DOWN: "no response from {target}",
    HintState.UNREACHABLE: "{holder} gets no response from {target}",
    HintState.TARGET_LATE: "{target} is running but not responding",
    HintState.TARGET_FULL: "the disk of {target} is full",
    HintState.TARGET_BUSY: "{target} is rejecting writes until it has flushed its memtables",
    HintState.UNACKNOWLEDGED: "{target} did not acknowledge the last batch in time",
    HintState.HOLDER_FULL: "{holder} cannot remove delivered hints because its disk is full",
    HintState.HOLDER_BUSY: "{holder} cannot remove delivered hints until it has flushed its "
    "memtables",
    HintState.CORRUPT: "the hinted records are corrupt on {holder}",
    HintState.DELIVERING: "{holder} is sending the hints to {target}",
}
_FREE_SPACE = Advice("free some disk space, or run {} if a fault filled the disk", ("heal",))
_FIND_SILENT = Advice("run {} to find the nodes to start or resume", ("status",))
_FLUSHES = Advice("run {} to check for flush errors", ("logs",))
REMEDIES: Mapping[str, Advice] = {
    HintState.STALE: _FIND_SILENT,
    HintState.HELD: Advice("run {} to resume delivery", ("hints", "release")),
    HintState.TARGET_DOWN: _FIND_SILENT,
    HintState.UNREACHABLE: Advice(
        "run {} or {} to find the broken links", ("faults",), ("gossip",)
    ),
    HintState.TARGET_LATE: Advice("run {} to look for a slow disk or a slow link", ("faults",)),
    HintState.TARGET_FULL: _FREE_SPACE,
    HintState.TARGET_BUSY: _FLUSHES,
    HintState.UNACKNOWLEDGED: Advice("run {} to look for a lossy link or a slow disk", ("faults",)),
    HintState.HOLDER_FULL: _FREE_SPACE,
    HintState.HOLDER_BUSY: _FLUSHES,
    HintState.CORRUPT: Advice("run {} to replace the corrupt records", ("repair",)),
    HintState.DELIVERING: Advice("run {} again, or with a longer --timeout", ("handoff",)),
}
"""What the user can do about a queue in each state."""


class HintDiagnoser(NamedTuple):
    """The facts about a cluster that determine whether its hint queues can drain."""

    assessment: Assessment
    dcs: Mapping[str, str]
    """The data center of each node."""

    def diagnose(self, queue: HintQueueRow) -> HintQueueRow:
        """Return a holder's report with its `state` and `reason` filled in."""
        state, targets = self._find_state(queue)
        reason = _REASONS[state].format(holder=queue.holder, target=format_names(targets))
        if state is HintState.DELIVERING and self._snapshots[queue.holder].slow_motion:
            reason += " in slow motion"
        findings = "; ".join(self._findings(state, queue.holder, targets))
        return replace(queue, state=state.value, reason=findings or reason)

    def is_stuck(self, queue: HintQueueRow, cut: Collection[Link]) -> bool:
        """Return whether a diagnosed queue needs an intervention, so that waiting is pointless.

        `cut` has the links that any fault cuts, including a hidden one.
        """
        holder, targets = queue.holder, target_nodes(queue, self.dcs)
        lost = {name for name in targets if (holder, name) in cut or (name, holder) in cut}
        if queue.state in (HintState.TARGET_DOWN, HintState.UNREACHABLE):
            # If the holder still sees a target as up, they may be just about to reconnect.
            members = self._snapshots[holder].members
            lost.update(name for name, member in members.items() if member.state != "up")
        blocked = (HintState.HELD, HintState.TARGET_FULL, HintState.HOLDER_FULL)
        return queue.state in blocked or lost.issuperset(targets)

    @property
    def _snapshots(self) -> Mapping[str, NodeSnapshot]:
        return self.assessment.evidence.snapshots

    def _find_state(self, queue: HintQueueRow) -> tuple[HintState, list[str]]:
        """Return the queue's state, and the target nodes that the state refers to."""
        snapshots, targets = self._snapshots, target_nodes(queue, self.dcs)
        if queue.holder not in snapshots:
            return HintState.STALE, targets
        if queue.held:
            return HintState.HELD, targets
        holder = snapshots[queue.holder]
        running = [name for name in targets if name in (*snapshots, *self.assessment.missed_poll)]
        if not running:
            return HintState.TARGET_DOWN, targets
        broken = self.assessment.links.broken
        linked = [name for name in running if broken.isdisjoint(_both_ways(queue.holder, name))]
        reachable = [
            name
            for name in linked
            if name in snapshots and (name not in holder.peers or holder.peers[name].reachable)
        ]
        if not reachable:
            slow = (*self.assessment.lateness.nodes, *self.assessment.missed_poll)
            late = [name for name in linked if name in slow]
            return (HintState.TARGET_LATE, late) if late else (HintState.UNREACHABLE, running)
        if rejecting := [name for name in reachable if not snapshots[name].accepts_writes]:
            full = [name for name in rejecting if _is_full(snapshots[name])]
            return (HintState.TARGET_FULL, full) if full else (HintState.TARGET_BUSY, rejecting)
        if not holder.accepts_writes:
            return HintState.HOLDER_FULL if _is_full(holder) else HintState.HOLDER_BUSY, reachable
        is_reported = queue.state in (HintState.UNACKNOWLEDGED, HintState.CORRUPT)
        return HintState(queue.state) if is_reported else HintState.DELIVERING, reachable

    def _findings(self, state: HintState, holder: str, targets: list[str]) -> list[str]:
        """Return what `kvctl status` says about the links or the lateness behind a state."""
        links, late = self.assessment.links, self.assessment.lateness.nodes
        if state is HintState.UNREACHABLE:
            ways = (link for name in targets for link in _both_ways(holder, name))
            failed = links.cut.union(links.unreachable)
            return describe_unreachable_links(link for link in ways if link in failed)
        if state is HintState.TARGET_LATE:
            return [describe_late_node(name, late[name]) for name in targets if name in late]
        return []


def _both_ways(first: str, second: str) -> tuple[Link, Link]:
    return (first, second), (second, first)


def target_nodes(queue: HintQueueRow, dcs: Mapping[str, str]) -> list[str]:
    """Return the nodes that a queue is for: its target, or the nodes of a target such as `@b`."""
    return [name for name, dc in dcs.items() if queue.target == f"@{dc}"] or [queue.target]


def _is_full(node: NodeSnapshot) -> bool:
    """Return whether a node rejects writes for lack of space rather than for a flush backlog."""
    error = node.storage.background_error
    return not node.storage.frozen_memtables or "space" in error or "full" in error
