"""The rules by which the stale-disk check drops a record, as pure predicates.

A record is dropped only if it passes all three steps:

1. The stale node asks a witness about it (`predates_watermarks`).
2. The witness reports it as obsolete (`is_obsolete`).
3. The stale node can trust its timestamps (`has_untrusted_version`).

`replica.gc_marks` explains the marks that the rules compare.
"""

from typing import NamedTuple

import msgspec

from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import StoredObject
from kvctl_node.causality.register import ACTOR, is_proposal
from kvctl_node.replication.replica.gc_marks import GcMarks, newest_stamp_ms, oldest_stamp_ms


class DiskAge(NamedTuple):
    """The GC rounds that a stale disk has seen."""

    reap_consent_ms: int
    prune_consent_ms: int
    predates_clock_gc: bool
    """Whether clocks may have been pruned by age alone since the disk was last in use."""


class Evidence(msgspec.Struct, frozen=True, kw_only=True):
    """Everything that a witness knows about one record on a stale disk."""

    stale: CausalContext
    """The causal context of the record."""
    disk: DiskAge
    held: StoredObject | None
    """The witness's own object for the key, or None if it has none."""
    marks: GcMarks
    """The witness's marks."""
    clock_entries: int
    """The configured limit of a vector clock."""
    loss_ms: int = 0
    """The latest loss of the key's partition that the witness knows of, or 0."""
    disk_loss_ms: int = 0
    """The latest such loss that the stale disk knows of, or 0."""


def predates_watermarks(stale: CausalContext, reaped_ms: int, pruned_ms: int) -> bool:
    """Return whether a record is old enough for a witness to have reaped or pruned it."""
    return newest_stamp_ms(stale) <= reaped_ms or oldest_stamp_ms(stale) <= pruned_ms


def is_obsolete(evidence: Evidence) -> bool:
    """Return whether discarded history may supersede the record, so that a merge is unsafe."""
    stale, held = evidence.stale, evidence.held
    if may_be_lost(evidence):
        return False
    predates_reap = may_be_reaped(stale, evidence.disk, evidence.marks.reap_watermark_ms)
    if held is None:
        return predates_reap
    if is_proposal(held):
        # The witness's proposal may never be chosen, so the merge cannot be relied on.
        return has_lower_ballot(stale, held) and predates_reap
    if may_be_pruned(evidence, held):
        return True
    return is_unrelated(stale, held) and (predates_reap or may_be_pruned_by_age(evidence, held))


def may_be_lost(evidence: Evidence) -> bool:
    """Return whether the witness may lack the record because all replicas lost their data.

    That requires a loss that the disk does not know of, and a record with a write from before it
    (see `replica.range_losses`).
    """
    has_missed_loss = evidence.disk_loss_ms < evidence.loss_ms
    return has_missed_loss and oldest_stamp_ms(evidence.stale) <= evidence.loss_ms


def may_be_reaped(stale: CausalContext, disk: DiskAge, watermark_ms: int) -> bool:
    """Return whether the disk has missed a reap, and the record has no later write."""
    return disk.reap_consent_ms < watermark_ms and newest_stamp_ms(stale) <= watermark_ms


def has_lower_ballot(stale: CausalContext, held: StoredObject) -> bool:
    """Return whether the record of a linearizable key is older than the witness's proposal."""
    return stale.highest_counter(ACTOR) < held.siblings[0].counter


def is_unrelated(stale: CausalContext, held: StoredObject) -> bool:
    """Return whether the witness's object may belong to a key that was recreated after a reap.

    If its context includes the record's, an ordinary merge removes whatever was superseded. If the
    record knows one of its versions, the key has not been reaped since, and the witness has only
    missed a write. A recreated key has only new versions, because every primary started a new actor
    epoch. A shared actor proves nothing, however, because a client may supply an old context.
    """
    knows_a_version = any(stale.covers(*sibling.dot) for sibling in held.siblings)
    return not (knows_a_version or held.context.includes(stale))


def may_be_pruned(evidence: Evidence, held: StoredObject) -> bool:
    """Return whether the disk has missed a round of clock GC that may have covered the record.

    The witness's clock must be full, and must lack none of the record's writes since that round.
    Even if the clock still has the entries that supersede the record, any write can prune them
    before the rebuild merges it. The rebuild restores the versions that are still live. A record
    that knows all of the witness's versions is safe, because it also knows what they superseded.
    """
    stale, marks = evidence.stale, evidence.marks
    unseen_ms = [stamp_ms for _, _, stamp_ms in held.context.missing(stale)]
    return (
        evidence.disk.prune_consent_ms < marks.prune_watermark_ms
        and marks.may_be_pruned(held.context, evidence.clock_entries)
        and not all(stale.covers(*sibling.dot) for sibling in held.siblings)
        and max(unseen_ms, default=oldest_stamp_ms(stale)) <= marks.prune_watermark_ms
    )


def may_be_pruned_by_age(evidence: Evidence, held: StoredObject) -> bool:
    """Return whether the disk predates clock GC, and pruning by age may have covered the record."""
    return (
        evidence.disk.predates_clock_gc
        and len(held.context.vector) >= evidence.clock_entries
        and newest_stamp_ms(evidence.stale) <= oldest_stamp_ms(held.context)
    )


def has_untrusted_version(stored: StoredObject, untrusted_through_ms: int) -> bool:
    """Return whether a version may have been written while the clock was behind a watermark."""
    actors = {sibling.actor for sibling in stored.siblings}
    entries = (*stored.context.vector, *stored.context.detached)
    written_ms = min((stamp_ms for actor, _, stamp_ms in entries if actor in actors), default=0)
    return untrusted_through_ms > 0 and written_ms <= untrusted_through_ms
