"""Trimming of idempotency logs as soon as a put has proved them stable.

A put normally evicts the records that an earlier put proved stable, which needs no extra message.
That works only while the proof is cached (`replication.replica.fully_replicated_records`), so the
logs of a large or restarted store would grow to their cap. Every few writes, a growing log is
therefore *due* (`IdempotencyLog.is_trim_due`). Its put asks for reports, and if all primaries
acknowledge without one, the coordinator evicts what the next put could have evicted.

The coordinator then replicates the same versions with the shorter log. A replica adopts that log
only if it still has the one that was proved stable, and otherwise keeps the union. The message is
not awaited: a replica that misses it reports its longer log to a later put.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from kvctl_node.causality.idempotency import (
    TRIM_INTERVAL,
    decode_idempotency_log,
    encode_idempotency_log,
    fingerprint_log,
)
from kvctl_node.coordinator.base import CoordinatingNode, RequestCoordinator
from kvctl_node.coordinator.fanout import fan_out
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.ports import Record
from kvctl_node.protocol.peer_messages import ObjectPut, ReplicaPuts

CONTENT_TO_LOG_RATIO_MAX: Final = 4
"""A trim rewrites the whole record, which does not pay if the log is only a small part of it."""

StableRecord = tuple[int, bytes, Record]
"""The partition, the key and the record of a put that all primaries have confirmed."""


def trim_logs(
    coordinator: RequestCoordinator, plan: ReplicaPlan, records: Iterable[StableRecord]
) -> None:
    """Trim the logs that `coordinator` has proved stable in this turn, on all replicas."""
    here, now_ms = coordinator.here, coordinator.began.wall_ms
    if not here.replica.stability.is_cluster_clean or not here.storage.accepts_writes():
        return
    puts = [put for record in records if (put := _trim_locally(here, *record, now_ms))]
    if puts:
        fan_out(here, plan, ReplicaPuts(here.outbox.next_id(), puts, coordinator.deadline_ms))


def _trim_locally(
    here: CoordinatingNode, partition: int, key: bytes, stable: Record, now_ms: int
) -> ObjectPut | None:
    """Trim the local log, and return the put that does the same on the other replicas.

    Return None if the record has changed since it was `stable`, or would shrink too little.
    """
    if len(stable.content) > CONTENT_TO_LOG_RATIO_MAX * len(stable.recent):
        return None
    local, is_authoritative = here.replica.read_for_quorum(partition, key)
    if local != stable or not is_authoritative:
        return None
    before = decode_idempotency_log(stable.recent)
    after = before.trim(
        oldest_ms=now_ms - here.timing.retry_window_ms, entries_max=here.limits.recent_requests_max
    )
    if len(before.applied) - len(after.applied) < TRIM_INTERVAL / 2:
        return None
    recent = encode_idempotency_log(after)
    here.storage.put(partition, key, replace(stable, recent=recent))
    return ObjectPut(key, stable.content, recent, stable.digest, fingerprint_log(stable.recent))
