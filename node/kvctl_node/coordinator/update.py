"""The coordinator for an update of a counter or a set (see `kvctl_node.causality.crdt`).

An update is a put that always reads first. It merges a read quorum into the local record (in sloppy
mode, whatever is reachable), because it could otherwise miss an acknowledged delete, the key's type
or its expiry. It then applies the operation locally, and replicates the record like any put.

Only a primary replica coordinates an update, which keeps the number of actors small. An update has
no idempotency record, so it is never retried once it may have been applied. If the ring changes
during replication, the coordinator replicates the same version again under the new ring.
"""

from msgspec.structs import replace

from kvctl_node.coordinator import put_responses
from kvctl_node.coordinator.base import UnfinishedRequest
from kvctl_node.coordinator.put import PutCoordinator
from kvctl_node.coordinator.put_states import PutState
from kvctl_node.coordinator.read_before_write import PriorRead
from kvctl_node.errors import FailureKind, InvalidRequestError
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientUpdate, PutDone
from kvctl_node.replication.replica.local_replica import MintedVersion


class UpdateCoordinator(PutCoordinator):
    """Coordinator for a `ClientUpdate` of a key that is not linearizable."""

    _request: ClientUpdate
    _result = 0

    def start(self, now: Instant) -> None:
        here = self.here
        if self._request.attempt and self.origin.applied is None:
            self.fail(
                FailureKind.INDETERMINATE,
                "the update was interrupted, and may or may not have been applied",
            )
        elif self._quorum.is_missed:
            self.reject(self.too_few_reachable())
        elif not here.storage.accepts_writes():
            self.reject(put_responses.storage_backpressure(self.origin.request_id, here))
        elif self.origin.applied is not None:
            self._replicate_applied(*self.origin.applied, now)
        else:
            self._start_read(now)

    def _replicate_applied(self, earlier: MintedVersion, result: int, now: Instant) -> None:
        """Replicate the version that this node stored before a ring change.

        The version is first merged into the local replica again, which is idempotent. The local
        record counts toward W, and may have been lost or handed off in the meantime.
        """
        self._result = result
        sent = earlier.record
        record = self.here.replica.apply(
            self._partition, self._request.key, sent.content, sent.recent
        )
        self.replicate_stored(MintedVersion(record, earlier.dot, 1, earlier.answer), now)

    def unfinished_requests(self) -> list[UnfinishedRequest]:
        if self._state is not PutState.READING:
            self.origin = replace(self.origin, applied=(self._minted, self._result))
        return super().unfinished_requests()

    def _write_after_read(self, prior: PriorRead, now: Instant) -> None:
        replica, request = self.here.replica, self._request
        if self.is_expired(now):
            self.reject(put_responses.expired_after_read(self.origin.request_id))
            return
        if not self.here.storage.accepts_writes():
            self.reject(put_responses.storage_backpressure(self.origin.request_id, self.here))
            return
        if prior.merged.siblings and not prior.is_covered_locally():
            replica.adopt(self._partition, request.key, prior.merged, prior.idempotency_log)
        try:
            minted, self._result = replica.update(self._partition, request, now.wall_ms)
        except InvalidRequestError as error:
            self.fail_with(error, put_responses.failure_kind_of(error))
        else:
            self.replicate_stored(minted, now)

    def _success(self) -> PutDone:
        return replace(super()._success(), result=b"%d" % self._result)
