"""The decision whether a starting node can trust its disk. `identity` explains and applies it."""

from typing import NamedTuple

from kvctl_node.membership.rebuild_reason import RebuildReason


class DiskEvidence(NamedTuple):
    """What a node knows about its disk before it writes to it."""

    is_new: bool
    """Whether the disk has no identity."""
    is_inherited: bool
    """Whether the disk comes from a cluster that this one was cloned from."""
    has_started_before: bool
    """Whether kvctl's registry knows of an earlier start."""
    members_changed: bool
    is_behind_generation: bool
    """Whether kvctl's registry has a higher generation than the disk."""
    is_behind_actor_epoch: bool
    """Whether kvctl's registry has a higher actor epoch than the disk."""
    doubt: RebuildReason | None
    """Why the disk may not be the one last used here, or None."""
    fits_power_failure: bool
    """Whether the host has rebooted, and a power failure would explain `doubt`."""
    has_lost_commits: bool
    """Whether the host has rebooted while the disk may have had unsynced, acknowledged commits."""
    may_have_lost_sent_commit: bool
    """Whether the disk may lack an unacknowledged commit whose writes have reached replicas."""


class DiskAssessment(NamedTuple):
    """What a node must do before it uses its disk."""

    rebuild_reason: RebuildReason | None
    must_retire_actors: bool
    """Whether the disk's actors may have minted dots that it lacks."""


def assess_disk(disk: DiskEvidence) -> DiskAssessment:
    """Decide whether the node must rebuild, and whether it can keep its actors."""
    is_copy = disk.doubt is RebuildReason.OLD_COPY
    is_excused = disk.fits_power_failure and (disk.has_lost_commits or is_copy)
    reason = None
    if disk.is_new:
        if disk.has_started_before or disk.doubt:
            reason = RebuildReason.WIPED
        elif disk.members_changed:
            reason = RebuildReason.NEW_DISK
    elif disk.doubt and not (is_excused or (disk.is_inherited and is_copy)):
        reason = disk.doubt
    elif disk.is_behind_generation:
        reason = RebuildReason.OLD_COPY
    elif disk.has_lost_commits:
        reason = RebuildReason.LOST_COMMITS
    elif disk.is_behind_actor_epoch:
        reason = RebuildReason.OLD_COPY
    has_forgotten = disk.may_have_lost_sent_commit and not disk.is_new
    return DiskAssessment(reason, bool(reason) or disk.is_inherited or is_excused or has_forgotten)
