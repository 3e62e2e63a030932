"""The decisions on when an idempotency log is trimmed, and what remains of it.

**Invariant.** Below the cap (`kvctl_node.causality.idempotency`), a request ID is evicted only
after a put has proved its record stable: all N primaries acknowledged the put, none of them
reported a different previous record, and no member is unreachable or holds a hint.

**Proofs.** An overwrite asks the replicas for reports anyway, so its proof is free. The proof is
cached (`fully_replicated_records`), and the key's next put evicts the stable records, which needs
no extra message. Any other put asks for reports only if its log is over the cap, or a trim is due.

**Trims.** A large or restarted store loses its cached proofs, so its logs would grow to the cap.
Every `TRIM_INTERVAL` writes, a growing log is therefore due for a *trim*, in which the coordinator
evicts as soon as it has the proof, and replicates the shorter log
(`kvctl_node.coordinator.log_trimming`).

**Pins.** A stable record can still be needed if a restored disk brings back another dot of its
request. That is possible only for a pinned request, so neither a trim nor a proof that was
requested for one evicts a pinned record. Pins go with an overwrite's proof, with the proof of a log
that is over its cap, or when newer pins fill half of the cap.

**Deferral.** Members gossip whether they hold hints. That takes time, during which a fallback may
hold a retry that no primary has seen. A retry reads first, so a primary that has served a
fallback's read defers trims until gossip has caught up: it starts none, and reports its record to
any put that could start one.
"""

from collections.abc import Collection
from enum import IntEnum
from typing import Final

from kvctl_node.causality.idempotency import (
    HARD_CAP_FACTOR,
    PER_CLIENT,
    IdempotencyLog,
    IdempotencyRecord,
    decode_idempotency_log,
    encode_idempotency_log,
)
from kvctl_node.config import LimitsConfig, TimingConfig
from kvctl_node.ports import Instant, Record
from kvctl_node.replication.replica.fully_replicated_records import StabilityTracker

TRIM_INTERVAL: Final = 8
"""The number of records by which a log grows between two attempts to trim it."""
CONTENT_TO_LOG_RATIO_MAX: Final = 4
"""A trim rewrites the whole record, which does not pay if the log is only a small part of it."""
GOSSIP_ROUNDS: Final = 10
"""The number of gossip rounds allowed for all members to learn of a hint."""


class ProofPlan(IntEnum):
    """What a put does about a proof of stability. Each plan includes those before it."""

    IGNORE = 0
    """The log is too short to lose a record."""
    CACHE = 1
    """Cache the proof if the put gets one anyway, as an overwrite does."""
    REQUEST = 2
    """Ask the replicas for reports, because the log is over its cap."""
    TRIM = 3
    """Trim the log as soon as the proof is complete."""

    @property
    def needs_reports(self) -> bool:
        """Whether a put must ask for reports, even if it is not an overwrite."""
        return self >= _REQUEST


# Use module constants, because accessing an enum member costs as much as a small function call.
_IGNORE: Final = ProofPlan.IGNORE
_CACHE: Final = ProofPlan.CACHE
_REQUEST: Final = ProofPlan.REQUEST
_TRIM: Final = ProofPlan.TRIM


class TrimPolicy:
    """One node's part in trimming, as a coordinator and as a replica."""

    def __init__(
        self, stability: StabilityTracker, limits: LimitsConfig, timing: TimingConfig
    ) -> None:
        self._stability = stability
        self._entries_max = limits.recent_requests_max
        self._cap = HARD_CAP_FACTOR * limits.recent_requests_max
        self._retry_window_ms = timing.retry_window_ms
        self._deferred_until_s: float | None = None
        """Set while a fallback may hold a write that gossip has not reported yet."""
        detection_ms = timing.link_dead_after_ms + GOSSIP_ROUNDS * timing.gossip_interval_ms
        self._deferral_s = (timing.replica_timeout_ms + detection_ms) / 1000

    def on_fallback_read(self, now: Instant) -> None:
        """Defer trims, because the fallback that sent a read may be about to store a retry."""
        self._deferred_until_s = now.monotonic_s + self._deferral_s

    def on_membership_tick(self, now: Instant) -> None:
        """End a deferral that has expired."""
        if self._deferred_until_s is not None and now.monotonic_s >= self._deferred_until_s:
            self._deferred_until_s = None

    def plan_put(self, before: IdempotencyLog, after: IdempotencyLog, siblings: int) -> ProofPlan:
        """Return the plan of a put that has changed a log from `before` to `after`. HOT PATH."""
        length = len(after.applied)
        if length < PER_CLIENT:
            return _IGNORE
        if (
            length > len(before.applied)
            and siblings == 1  # A sibling may still need its record.
            and self._deferred_until_s is None
            and _is_trim_length(length)
        ):
            return _TRIM
        return _REQUEST if length > self._cap else _CACHE

    def must_report(self, merged: bytes, received: bytes, wants_report: bool) -> bool:
        """Return whether a replica must report a record that equaled the put's base. HOT PATH.

        `received` is the put's encoded log, and `merged` is the replica's after the put. A replica
        learns of an eviction only from a put whose coordinator started from the same log as its
        own. Otherwise it keeps the union of both, which would never shrink. It therefore reports
        such a log if it is long or has pins, and the coordinator merges it, so that a later put
        evicts everywhere.
        """
        if merged != received:
            log = decode_idempotency_log(merged)
            return log.has_pins or (wants_report and _is_long(len(log.applied)))
        return (
            self._deferred_until_s is not None
            and wants_report
            and _is_trim_length(len(decode_idempotency_log(received).applied))
        )

    def on_proof(
        self, key: bytes, record: Record, plan: ProofPlan, now_ms: int, *, is_overwrite: bool
    ) -> bytes | None:
        """Cache a put's proof that `record` is stable, and return its trimmed log if a trim is due.

        The caller may store that log only in place of this very record. HOT PATH.
        """
        if plan is not _TRIM:
            if plan is not _IGNORE:
                self._stability.mark_stable(key, record.recent)
            return None
        log, oldest_ms = decode_idempotency_log(record.recent), now_ms - self._retry_window_ms
        pins = self._pins_to_keep(log, oldest_ms)
        if is_overwrite or not pins or len(log.applied) > self._cap:
            self._stability.mark_stable(key, record.recent)
        else:
            evictable = tuple([entry for entry in log.applied if entry not in pins])
            proved = IdempotencyLog(log.floor_ms, evictable)
            self._stability.mark_stable(key, encode_idempotency_log(proved))
        is_large = len(record.content) > CONTENT_TO_LOG_RATIO_MAX * len(record.recent)
        if is_large or not self._stability.is_cluster_clean:
            return None
        trimmed = log.trim(oldest_ms=oldest_ms, entries_max=self._entries_max)
        if pins:
            trimmed = IdempotencyLog(trimmed.floor_ms, tuple(sorted({*trimmed.applied, *pins})))
        if len(log.applied) - len(trimmed.applied) < TRIM_INTERVAL / 2:
            return None
        return encode_idempotency_log(trimmed)

    def _pins_to_keep(self, log: IdempotencyLog, oldest_ms: int) -> Collection[IdempotencyRecord]:
        """Return the records of the pinned requests that a trim must not evict.

        Those are the newest, up to half of the cap, so that the log keeps room for further retries.
        A request since `oldest_ms` is kept anyway, because another attempt may still be in flight.
        """
        if not log.has_pins:
            return ()
        pinned = {entry.request for entry in log.applied if entry.attempt}
        pins = [entry for entry in log.applied if entry.request in pinned]
        return {*pins[-self._cap // 2 :], *(pin for pin in pins if pin.stamp_ms >= oldest_ms)}


def _is_long(length: int) -> bool:
    """Return whether a log has enough records to be worth trimming."""
    return length >= PER_CLIENT + TRIM_INTERVAL


def _is_trim_length(length: int) -> bool:
    """Return whether a log has one of the lengths at which a trim can be due."""
    return (length - PER_CLIENT) % TRIM_INTERVAL == 0 and _is_long(length)
