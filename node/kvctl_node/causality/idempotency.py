"""Idempotency records: which requests were applied to a key, and under which dots.

A client that gets no response retries its request, possibly through another node. Each key
therefore stores and replicates a log that maps request IDs to dots. The log has two uses:

* A coordinator that receives a retry looks up the request ID at a quorum before it creates a dot.
* A merge removes all dots of a request once one of them is superseded (see `dvvset`).

For the second use, a record must be kept as long as any node might hold the write under a dot that
the others do not know. A record can be evicted once it is *stable*: all N primaries held the same
versions, including this one, and no member has any hints (see
`kvctl_node.replication.replica.fully_replicated_records`). Stable records are kept for the retry
window, up to `PER_CLIENT` per client and `entries_max` in total, so a client that constantly
overwrites a key does not grow the log. The records of a live request with several dots are
not stable, because a later put may supersede only one of those dots. Stable records are evicted by
the next put, or by a trim (see `kvctl_node.replication.replica.trim_policy`).

While a primary is unreachable, no record becomes stable, so the log grows. Its *cap* is
`HARD_CAP_FACTOR` times `entries_max`. Whether a record can be evicted then depends on its request:

* A request that was sent once and answered has a single dot, which any retry finds. If such records
  exceed the cap, the oldest are evicted until half of the cap remains. These evictions are logged
  as events.
* A request that was retried, left unfinished or indeterminate may have a second dot that is live on
  an unreachable replica. Its record is *pinned*: it is not evicted until it is stable.

After a restart, a node does not know which requests it had answered. It therefore pins the last
records that it applied to a key before it evicts any (`pin_after_restart`). This pin can come too
late: another node may reach the cap first, or this node may have reached it before responding. The
record is then already evicted, and a retry that was applied elsewhere can reappear as a sibling.

Below the cap, merging two logs is a set union. `floor_ms` is the timestamp of the newest evicted
record. The coordinator responds to a retry with `indeterminate` in two cases:

* The record of the request may have been evicted (`proves_not_applied`).
* The number of pinned records has reached the cap, so no more can be pinned (`has_room`).
"""

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable
from operator import attrgetter

import mmh3
import msgspec
from msgspec.structs import replace

from kvctl_node.causality.causal_context import Dot, split_actor
from kvctl_node.errors import ProtocolError

PER_CLIENT = 3
"""Records kept per client and key, which is how many requests a client can retry concurrently."""

HARD_CAP_FACTOR = 4

BEFORE_RESTART = -1


class IdempotencyRecord(msgspec.Struct, array_like=True, frozen=True, order=True, gc=False):
    """An applied request. All fields but the first match the `Sibling` that it created."""

    stamp_ms: int
    client: int
    sequence: int
    actor: str
    counter: int
    attempt: int
    """The client's attempt number. Any value other than 0 pins the record.

    It is also 1 for a first attempt that the client may retry (see `IdempotencyLog.pin`), and
    `BEFORE_RESTART` for one that its coordinator may not have answered before restarting.
    """
    basis: int

    @property
    def request(self) -> tuple[int, int]:
        """The request ID, (client, sequence)."""
        return self.client, self.sequence

    @property
    def dot(self) -> Dot:
        """The dot under which the request was applied."""
        return Dot(self.actor, self.counter)


class IdempotencyLog(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The requests recently applied to a key, oldest first."""

    floor_ms: int = 0
    applied: tuple[IdempotencyRecord, ...] = ()

    def find(self, client: int, sequence: int) -> Dot | None:
        """Return the latest dot under which a request was applied, or None if it is not logged."""
        for record in reversed(self.applied):
            if record.client == client and record.sequence == sequence:
                return record.dot
        return None

    def find_other_dot(self, client: int, sequence: int, dot: Dot) -> Dot | None:
        """Return a dot other than `dot` under which the request was applied, or None."""
        for record in self.applied:
            if record.client == client and record.sequence == sequence and record.dot != dot:
                return record.dot
        return None

    def proves_not_applied(self, client: int, sequence: int, started_ms: int, skew_ms: int) -> bool:
        """Return whether a request's absence from the log proves that it was never applied.

        `started_ms` is the time of the request's first attempt.
        """
        sequences = sorted(record.sequence for record in self.applied if record.client == client)
        latest = sequences[-PER_CLIENT:]
        if len(latest) == PER_CLIENT and sequence < latest[0]:
            return False
        return started_ms - skew_ms > self.floor_ms

    def has_room(self, *, entries_max: int) -> bool:
        """Return whether another record can be pinned without exceeding the hard cap."""
        return sum(record.attempt > 0 for record in self.applied) < HARD_CAP_FACTOR * entries_max

    @property
    def has_pins(self) -> bool:
        """Whether any record is pinned."""
        return any(map(attrgetter("attempt"), self.applied))

    def trim(self, *, oldest_ms: int, entries_max: int) -> IdempotencyLog:
        """Return what remains of the log if all of its records are stable.

        `oldest_ms` is the start of the retry window.
        """
        expired = bisect_left(self.applied, oldest_ms, key=attrgetter("stamp_ms"))
        floor_ms = max(self.floor_ms, self.applied[expired - 1].stamp_ms if expired else 0)
        return _apply_soft_limits(floor_ms, list(self.applied[expired:]), entries_max)

    def pin(self, client: int, sequence: int, *, entries_max: int) -> IdempotencyLog:
        """Return a copy in which the request's records are kept until they are stable.

        Use this method when the client may retry at replicas that have not seen the write. The log
        is unchanged if it has no room.
        """
        if not self.has_room(entries_max=entries_max):
            return self
        applied = [
            replace(record, attempt=max(1, record.attempt))
            if record.request == (client, sequence)
            else record
            for record in self.applied
        ]
        return IdempotencyLog(self.floor_ms, tuple(applied))

    def pin_after_restart(self, node: str, *, started_ms: int, entries_max: int) -> IdempotencyLog:
        """Return a copy that pins the last requests that `node` applied before `started_ms`.

        The node may have crashed before responding to them. At most `entries_max` records are
        pinned for this reason.
        """
        room = entries_max - sum(record.attempt == BEFORE_RESTART for record in self.applied)
        earlier = [
            record
            for record in self.applied
            if record.stamp_ms < started_ms and split_actor(record.actor)[0] == node
        ]
        last = {record for record in earlier[-room:] if not record.attempt} if room > 0 else set()
        applied = [
            replace(record, attempt=BEFORE_RESTART) if record in last else record
            for record in self.applied
        ]
        return IdempotencyLog(self.floor_ms, tuple(applied))

    def union(self, other: IdempotencyLog, *, entries_max: int) -> IdempotencyLog:
        """Return the union of both logs, subject to the hard cap."""
        if self == other:
            return self
        # Unlike a set, a dict keeps the two sorted runs, which makes the sort a merge.
        applied = sorted(dict.fromkeys(self.applied + other.applied))
        return _apply_hard_cap(max(self.floor_ms, other.floor_ms), applied, entries_max)

    def with_request(
        self,
        applied: IdempotencyRecord,
        *,
        entries_max: int,
        retry_window_ms: int,
        stable: Collection[IdempotencyRecord] = (),
    ) -> IdempotencyLog:
        """Return a copy of the log with `applied` added.

        Records in `stable` are evicted if no retry can need them. In the common case that all
        records are stable, pass `self.applied` itself as `stable` to enable a fast path.
        """
        before = self.applied
        if not before:
            return IdempotencyLog(self.floor_ms, (applied,))
        if not stable:
            if before[-1] < applied and len(before) < entries_max:  # This is the common case.
                return IdempotencyLog(self.floor_ms, (*before, applied))
            return _apply_hard_cap(self.floor_ms, sorted([*before, applied]), entries_max)
        oldest_ms = applied.stamp_ms - retry_window_ms
        if (
            stable is before
            and len(before) == PER_CLIENT < entries_max
            and before[0].stamp_ms >= oldest_ms
            and before[-1] < applied
            and _are_in_sequence(before, applied)
        ):
            return IdempotencyLog(self.floor_ms, (*before[1:], applied))
        grown = IdempotencyLog(self.floor_ms, tuple(sorted([*before, applied])))
        bounded = grown.trim(oldest_ms=oldest_ms, entries_max=entries_max)
        if stable is before and applied in bounded.applied:
            return bounded
        # The new record is not stable yet, even if it arrived out of order.
        kept = {applied, *bounded.applied, *(record for record in before if record not in stable)}
        return _apply_hard_cap(bounded.floor_ms, sorted(kept), entries_max)


def _are_in_sequence(before: tuple[IdempotencyRecord, ...], applied: IdempotencyRecord) -> bool:
    """Return whether all records come from one client and were applied in sequence order."""
    client, sequence = applied.client, applied.sequence
    for record in reversed(before):
        if record.client != client or record.sequence >= sequence:
            return False
        sequence = record.sequence
    return True


def _apply_hard_cap(
    floor_ms: int, applied: list[IdempotencyRecord], entries_max: int
) -> IdempotencyLog:
    """Build a log that respects the hard cap.

    If the unpinned records exceed the cap, only the newest are kept, up to half of the cap.
    """
    cap = HARD_CAP_FACTOR * entries_max
    if len(applied) > cap:
        pinned = {record.request for record in applied if record.attempt}
        unpinned = [record for record in applied if record.request not in pinned]
        if len(unpinned) > cap:
            evicted = unpinned[: len(unpinned) - cap // 2]
            floor_ms = max(floor_ms, evicted[-1].stamp_ms)
            applied = sorted({*applied}.difference(evicted))
    return IdempotencyLog(floor_ms, tuple(applied))


def _apply_soft_limits(
    floor_ms: int, applied: list[IdempotencyRecord], entries_max: int
) -> IdempotencyLog:
    if len(applied) > PER_CLIENT:
        floor_ms, applied = _trim_per_client(floor_ms, applied)
    excess = len(applied) - entries_max
    if excess > 0:
        floor_ms = max(floor_ms, applied[excess - 1].stamp_ms)
        applied = applied[excess:]
    return IdempotencyLog(floor_ms, tuple(applied))


def _trim_per_client(
    floor_ms: int, applied: list[IdempotencyRecord]
) -> tuple[int, list[IdempotencyRecord]]:
    """Keep each client's `PER_CLIENT` highest sequence numbers, preserving timestamp order.

    Returns the new floor and the remaining records. An evicted record is normally older than its
    client's remaining records, so evicting those later raises the floor past it. If a client's
    requests were applied out of order, the floor is raised immediately.
    """
    by_client: dict[int, list[IdempotencyRecord]] = {}
    for record in applied:
        by_client.setdefault(record.client, []).append(record)
    evicted: set[IdempotencyRecord] = set()
    for requests in by_client.values():
        if len(requests) > PER_CLIENT:
            requests.sort(key=attrgetter("sequence"))
            oldest_kept_ms = min(record.stamp_ms for record in requests[-PER_CLIENT:])
            for record in requests[:-PER_CLIENT]:
                evicted.add(record)
                if record.stamp_ms > oldest_kept_ms:
                    floor_ms = max(floor_ms, record.stamp_ms)
    return floor_ms, [record for record in applied if record not in evicted] if evicted else applied


EMPTY_IDEMPOTENCY_LOG = IdempotencyLog()

_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(IdempotencyLog)
encode_idempotency_log: Callable[[IdempotencyLog], bytes] = _encoder.encode
"""Encode an idempotency log for storage and replication."""
_DECODE_ERRORS = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
"""The exceptions that msgspec raises for malformed input."""


def decode_idempotency_log(data: bytes) -> IdempotencyLog:
    """Decode an idempotency log, treating b"" as empty. Raises `ProtocolError` if malformed."""
    if not data:
        return EMPTY_IDEMPOTENCY_LOG
    try:
        return _decoder.decode(data)
    except _DECODE_ERRORS as error:
        raise ProtocolError(f"cannot decode idempotency records: {error}") from error


def validate_idempotency_logs(encoded_logs: Iterable[bytes]) -> None:
    """Raise `ProtocolError` if any of the encoded logs is malformed."""
    try:
        list(map(_decoder.decode, filter(None, encoded_logs)))
    except _DECODE_ERRORS as error:
        raise ProtocolError(f"cannot decode idempotency records: {error}") from error


def fingerprint_log(recent: bytes) -> int:
    """Return a 64-bit hash for comparing encoded idempotency logs, or 0 if `recent` is empty."""
    return mmh3.mmh3_x64_128_utupledigest(recent)[0]


def may_contain_request(recent: bytes, client: int, sequence: int) -> bool:
    """Return whether an encoded log may contain a request. False positives are possible."""
    return recent.find(_encoder.encode((client, sequence))[1:]) >= 0  # Faster than `in`.
