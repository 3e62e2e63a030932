"""Why a hint queue is or is not draining, for `kvctl hints`, `kvctl handoff` and the dashboard.

A holder knows only part of the reason. For example, a target whose disk is full ignores hints, so
to the holder it looks like a lossy link. The diagnosis therefore combines the holder's report with
the status of both nodes. If several obstacles apply, it names the first one in `HintState`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import StrEnum
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.text.node_names import format_names
from kvctl_node.protocol.admin_messages import HINTS_CORRUPT, HINTS_UNACKNOWLEDGED, HintQueueRow
from kvctl_node.protocol.link_fault import Link
from kvctl_node.protocol.status import NodeSnapshot


class HintState(StrEnum):
    """The state of a queue that has pending hints."""

    STALE = "stale"
    HELD = "held"
    TARGET_DOWN = "target down"
    UNREACHABLE = "unreachable"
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
    HintState.UNREACHABLE: "{holder} cannot reach {target}",
    HintState.TARGET_FULL: "the disk of {target} is full",
    HintState.TARGET_BUSY: "{target} is rejecting writes until it has flushed its memtables",
    HintState.UNACKNOWLEDGED: "{target} did not acknowledge the last batch in time",
    HintState.HOLDER_FULL: "{holder} cannot remove delivered hints because its disk is full",
    HintState.HOLDER_BUSY: "{holder} cannot remove delivered hints until it has flushed its "
    "memtables",
    HintState.CORRUPT: "the hinted records are corrupt on {holder}",
    HintState.DELIVERING: "{holder} is sending the hints to {target}",
}
_FREE_SPACE = "free some disk space, or run `kvctl heal` if a fault filled the disk"
_FIND_SILENT = "run `kvctl status` to find the nodes to start or resume"
_FLUSHES = "run `kvctl logs` to check for flush errors"
REMEDIES: Mapping[str, str] = {
    HintState.STALE: _FIND_SILENT,
    HintState.HELD: "run `kvctl hints release` to resume delivery",
    HintState.TARGET_DOWN: _FIND_SILENT,
    HintState.UNREACHABLE: "run `kvctl faults` or `kvctl gossip` to find the broken links",
    HintState.TARGET_FULL: _FREE_SPACE,
    HintState.TARGET_BUSY: _FLUSHES,
    HintState.UNACKNOWLEDGED: "run `kvctl faults` to look for a lossy link or a slow disk",
    HintState.HOLDER_FULL: _FREE_SPACE,
    HintState.HOLDER_BUSY: _FLUSHES,
    HintState.CORRUPT: "run `kvctl repair` to replace the corrupt records",
    HintState.DELIVERING: "run `kvctl handoff` again, or with a longer --timeout",
}
"""What the user can do about a queue in each state."""


class HintDiagnoser(NamedTuple):
    """The facts about a cluster that determine whether its hint queues can drain."""

    snapshots: Mapping[str, NodeSnapshot]
    """The status of each responding node."""
    dcs: Mapping[str, str]
    """The data center of each node."""
    cut: Collection[Link]
    """The directed links that faults cut, which the nodes may not have noticed yet."""

    def diagnose(self, queue: HintQueueRow) -> HintQueueRow:
        """Return a holder's report with its `state` and `reason` filled in."""
        state, targets = self._find_state(queue)
        reason = _REASONS[state].format(holder=queue.holder, target=format_names(targets))
        if state is HintState.DELIVERING and self.snapshots[queue.holder].slow_motion:
            reason += " in slow motion"
        return replace(queue, state=state.value, reason=reason)

    def is_stuck(self, queue: HintQueueRow) -> bool:
        """Return whether a diagnosed queue needs an intervention, so that waiting is pointless."""
        if queue.state in (HintState.TARGET_DOWN, HintState.UNREACHABLE):
            members = self.snapshots[queue.holder].members
            lost = {name for name, member in members.items() if member.state != "up"}
            return all(  # Otherwise, the nodes may be just about to reconnect.
                name in lost or self._is_cut(queue.holder, name)
                for name in target_nodes(queue, self.dcs)
            )
        return queue.state in (HintState.HELD, HintState.TARGET_FULL, HintState.HOLDER_FULL)

    def _find_state(self, queue: HintQueueRow) -> tuple[HintState, list[str]]:
        """Return the queue's state, and the target nodes that the state refers to."""
        targets = target_nodes(queue, self.dcs)
        if queue.holder not in self.snapshots:
            return HintState.STALE, targets
        if queue.held:
            return HintState.HELD, targets
        responding = [name for name in targets if name in self.snapshots]
        if not responding:
            return HintState.TARGET_DOWN, targets
        reachable = [name for name in responding if self._can_reach(queue.holder, name)]
        if not reachable:
            return HintState.UNREACHABLE, responding
        if rejecting := [name for name in reachable if not self.snapshots[name].accepts_writes]:
            full = [name for name in rejecting if _is_full(self.snapshots[name])]
            return (HintState.TARGET_FULL, full) if full else (HintState.TARGET_BUSY, rejecting)
        holder = self.snapshots[queue.holder]
        if not holder.accepts_writes:
            return HintState.HOLDER_FULL if _is_full(holder) else HintState.HOLDER_BUSY, reachable
        is_reported = queue.state in (HintState.UNACKNOWLEDGED, HintState.CORRUPT)
        return HintState(queue.state) if is_reported else HintState.DELIVERING, reachable

    def _can_reach(self, holder: str, target: str) -> bool:
        peer = self.snapshots[holder].peers.get(target)
        return (peer is None or peer.reachable) and not self._is_cut(holder, target)

    def _is_cut(self, holder: str, target: str) -> bool:
        return (holder, target) in self.cut or (target, holder) in self.cut


def target_nodes(queue: HintQueueRow, dcs: Mapping[str, str]) -> list[str]:
    """Return the nodes that a queue is for: its target, or the nodes of a target such as `@b`."""
    return [name for name, dc in dcs.items() if queue.target == f"@{dc}"] or [queue.target]


def _is_full(node: NodeSnapshot) -> bool:
    """Return whether a node rejects writes for lack of space rather than for a flush backlog."""
    error = node.storage.background_error
    return not node.storage.frozen_memtables or "space" in error or "full" in error
