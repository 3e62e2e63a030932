"""The GC marks: durable bounds on the history that this node has discarded.

Tombstone GC (`replication.tombstone_gc`) removes deleted keys, and clock GC
(`replication.clock_gc`) removes the oldest entries of long vector clocks. A record that only the
discarded history superseded would reappear as a new version, so the stale-disk check
(`bootstrap.stale_disk_check`) uses the marks to find such records on a restored disk.

Each kind of GC has two marks. Its *watermark* bounds what has been discarded, and its *consent
mark* bounds the rounds that this disk has taken part in.

**Disks that missed no round.** The reap watermark is also a Lamport clock. Each member raises its
consent mark whenever it confirms a tombstone, and reports the new value. The second query carries a
value above all responses to the first, which the members adopt, and which becomes the watermark. An
image from before the first query thus has a mark below the watermark, and an image from after the
second does not. Clock GC chooses its marks in the same way.

Any round can stop halfway, so a watermark rises only after every member has recorded its consent.
Once all members have run a round under these rules, an intact disk that is wrongly taken for stale
therefore loses no record, whatever the clocks did and whatever its witness has missed.

In all other cases, the stale-disk check assumes that later writes have later timestamps.
`backdating` detects when they do not.
"""

from collections.abc import Callable
from typing import Final

import msgspec

from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.config import TimingConfig
from kvctl_node.ports import StorageEngine


class GcMarks(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The marks of one disk. Each is 0 until it is first set."""

    reap_watermark_ms: int = 0
    """No key whose last write is later than this time has been reaped."""
    reap_consent_ms: int = 0
    """The disk reflects every reap whose watermark is no higher."""
    prune_watermark_ms: int = 0
    """A bound on all writes in the records that clock GC has ruled out."""
    prune_consent_ms: int = 0
    """The disk reflects every round of clock GC whose watermark is no higher."""
    pruned_length: int = 0
    """The fewest entries to which clock GC may have pruned a clock.

    Unlike `limits.clock_entries`, this still identifies such clocks after the limit is raised.
    """
    prune_estimate_ms: int = 0
    """A bound on the entries that may have been pruned by age alone, before clock GC was in use."""
    untrusted_through_ms: int = 0
    """Timestamps up to this time cannot be compared with a watermark."""

    @classmethod
    def from_metadata(
        cls, metadata: Callable[[str], bytes | None], *, inherits_watermark: bool = True
    ) -> GcMarks:
        """Return the marks in a disk's metadata.

        A disk that stores no watermark for clock GC inherits its consent mark as the watermark,
        which may therefore include an unfinished round. If `inherits_watermark` is false, such a
        watermark is 0 instead.
        """
        marks = {mark: int(text) for mark, key in _METADATA_KEYS.items() if (text := metadata(key))}
        if inherits_watermark:
            marks.setdefault("prune_watermark_ms", marks.get("prune_consent_ms", 0))
        return cls(**marks)

    @property
    def has_reap_consent(self) -> bool:
        """Whether the consent mark is meaningful, which it is not after a reap without one."""
        return self.reap_consent_ms >= self.reap_watermark_ms

    def has_missed_round_of(self, other: GcMarks) -> bool:
        """Return whether this disk predates a GC round that another disk has seen finish."""
        has_missed_reap = other.has_reap_consent and self.reap_consent_ms < other.reap_watermark_ms
        return has_missed_reap or self.prune_consent_ms < other.prune_watermark_ms

    @property
    def pruned_through_ms(self) -> int:
        """A time such that no later clock entry has been pruned."""
        return max(self.prune_consent_ms, self.prune_estimate_ms)

    def future_watermark_ms(self, now_ms: int, timing: TimingConfig) -> int:
        """Return the highest watermark of any member if it is later than `now_ms`, or else 0."""
        exact_ms = max(self.reap_watermark_ms, self.prune_consent_ms, self.reap_consent_ms)
        # The estimate can be a peer's current time, so it must be ahead by more than clock skew.
        estimate_ms = self.prune_estimate_ms
        is_ahead = exact_ms > now_ms or estimate_ms > now_ms + 2 * timing.clock_skew_ms
        return max(exact_ms, estimate_ms) if is_ahead else 0

    def may_be_pruned(self, clock: CausalContext, clock_entries: int) -> bool:
        """Return whether a clock is long enough to have lost entries under the given limit."""
        return len(clock.vector) >= (self.pruned_length or clock_entries)


_METADATA_KEYS: Final = {
    "reap_watermark_ms": "reaped_through",
    "reap_consent_ms": "reap_consented_through",
    "prune_watermark_ms": "clock_gc_watermark",
    "prune_consent_ms": "obsolete_through",
    "pruned_length": "pruned_length",
    "prune_estimate_ms": "shortened_through",
    "untrusted_through_ms": "untrusted_through",
}
"""Where each mark is stored, as a decimal number."""


class GcMarkStore:
    """The `GcMarks` in a node's metadata. Every update is durable with the current turn."""

    def __init__(self, storage: StorageEngine) -> None:
        self._storage = storage

    def read(self) -> GcMarks:
        """Return the current marks."""
        return GcMarks.from_metadata(self._storage.metadata)

    def _write(self, **marks: int) -> None:
        for mark, value in marks.items():
            self._storage.set_metadata(_METADATA_KEYS[mark], str(value).encode())

    def advance_reap_watermark(self, through_ms: int) -> None:
        """Record that keys last written up to `through_ms` may be reaped."""
        if through_ms > self.read().reap_watermark_ms:
            self._write(reap_watermark_ms=through_ms)
        self.advance_reap_consent(through_ms)

    def advance_reap_consent(self, through_ms: int) -> None:
        """Raise the consent mark of tombstone GC to `through_ms`."""
        if through_ms > self.read().reap_consent_ms:
            self._write(reap_consent_ms=through_ms)

    def consent_to_reap(self, through_ms: int) -> int:
        """Raise the consent mark by at least one and to at least `through_ms`, and return it.

        The turn is synced, so that a power failure cannot bring back what a tombstone replaced.
        """
        consent_ms = max(through_ms, self.read().reap_consent_ms + 1)
        self._write(reap_consent_ms=consent_ms)
        self._storage.sync()
        return consent_ms

    def advance_prune_watermark(self, through_ms: int) -> None:
        """Record that every member's consent mark for clock GC is at least `through_ms`."""
        if through_ms > self.read().prune_watermark_ms:
            self._write(prune_watermark_ms=through_ms)

    def advance_prune_consent(self, through_ms: int, length: int) -> None:
        """Consent to pruning clocks to `length`, by dropping entries up to `through_ms`."""
        marks = self.read()
        is_covered = 0 < marks.pruned_length <= length  # A length of 0 means that none is set.
        if length and not is_covered:
            self._write(pruned_length=length)
        if through_ms > marks.prune_consent_ms:
            # Store the watermark too. If it is missing, `GcMarks.from_metadata` takes the consent
            # mark for it, so it would rise before the other members have consented.
            self._write(prune_watermark_ms=marks.prune_watermark_ms, prune_consent_ms=through_ms)

    def advance_prune_estimate(self, full_clock: CausalContext) -> None:
        """Record that this full clock may have been pruned by age, before clock GC was in use.

        The pruned entries are assumed to be older than the oldest one that remains.
        """
        through_ms = oldest_stamp_ms(full_clock)
        if through_ms > self.read().pruned_through_ms:
            self._write(prune_estimate_ms=through_ms)

    def distrust_timestamps(self, through_ms: int) -> None:
        """Mark the timestamps up to `through_ms` as untrusted."""
        if through_ms > self.read().untrusted_through_ms:
            self._write(untrusted_through_ms=through_ms)

    def check_inherited_watermarks(self, last_used_ms: int, timing: TimingConfig) -> None:
        """On a disk that was never checked, distrust a watermark that is ahead of its last use."""
        if self._storage.metadata(_METADATA_KEYS["untrusted_through_ms"]) is None:
            self._write(untrusted_through_ms=self.read().future_watermark_ms(last_used_ms, timing))


def newest_stamp_ms(context: CausalContext) -> int:
    """Return the timestamp of the latest write in a causal context, or 0 if it is empty."""
    return max((stamp for _, _, stamp in (*context.vector, *context.detached)), default=0)


def oldest_stamp_ms(context: CausalContext) -> int:
    """Return the oldest timestamp in a context's vector clock, or 0 if the clock is empty."""
    return min((stamp for _, _, stamp in context.vector), default=0)
