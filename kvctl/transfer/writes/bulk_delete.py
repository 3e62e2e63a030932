"""Deletion of the keys that a scan returned."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from kvctl.client import Pending
from kvctl.client.results import cover_requests
from kvctl.transfer.writes.backpressure import Backpressure, backlog_error, bulk_in_flight
from kvctl.transfer.writes.unknown_attempt import UnknownAttempt
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import IndeterminateError, StoreError

if TYPE_CHECKING:
    from kvctl.client import GetResult, KeyValueClient
    from kvctl.client.batch_protocols import BatchRequest
    from kvctl.client.operations import WriteOptions

BATCH_KEYS = 1000
"""The number of keys that are deleted before any failed deletes are repeated."""


def context_for_delete(result: GetResult) -> str | None:
    """Return the causal context with which a delete supersedes every version that a scan returned.

    A scan queries all nodes, whereas a plain delete reads from a quorum that may not have those
    versions yet. A linearizable key needs no context, and one would make its delete conditional.
    """
    return None if result.revision else result.context


def delete_keys(
    client: KeyValueClient,
    contexts: Mapping[bytes, str | None],
    options: WriteOptions,
    backpressure: Backpressure | None,
) -> dict[bytes, StoreError]:
    """Delete each key with its causal context, and return the errors of those that failed.

    A repeated delete removes nothing that another client has written since the scan. It does
    replace the tombstone of an earlier attempt, if a read can find it. That tombstone may be on a
    single replica, where the next write of the key would miss it, and later conflict with it.

    A delete without a context is repeated only if it was rejected, because it could otherwise also
    delete a lock that was taken after its first attempt. The exception is one that a backlog kept
    from checking enough replicas, which cannot happen to a linearizable key.
    """
    contexts = dict(contexts)
    unknown_attempts: dict[bytes, list[UnknownAttempt]] = {}
    unchecked: set[bytes] = set()

    def delete(keys: Sequence[bytes]) -> dict[bytes, StoreError]:
        requests: list[BatchRequest] = []
        with client.batch(bulk_in_flight(client, backpressure), raise_errors=False) as batch:
            if backpressure is not None:
                backpressure.pace(batch)
            for key in keys:
                with_context: WriteOptions = {**options, "context": contexts[key]}
                requests.append(batch.delete(key, **with_context))
        errors: dict[bytes, StoreError] = {}
        for request in requests:
            if request.error is not None:
                errors[request.key] = request.error
                if isinstance(request.error, IndeterminateError) and isinstance(request, Pending):
                    unknown_attempts.setdefault(request.key, []).append(UnknownAttempt(request))
            elif (error := backlog_error(request)) is not None:
                errors[request.key] = error
                unchecked.add(request.key)
        return errors

    def delete_again(keys: Sequence[bytes]) -> dict[bytes, StoreError]:
        assert backpressure is not None
        attempted = [key for key in keys if key in unknown_attempts]
        # If this read fails, the delete is still sent.
        for key, read in backpressure.attempt_finder().read_replicas(attempted).items():
            if read.error is None and (context := contexts[key]) is not None:
                requests = {attempt.request_id for attempt in unknown_attempts[key]}
                contexts[key] = cover_requests(read.result(), context, requests)
        return delete(keys)

    errors = delete(list(contexts))
    if backpressure is None:
        return errors
    return backpressure.repeat(
        errors,
        delete_again,
        is_idempotent=lambda key: contexts[key] is not None or key in unchecked,
    )


def delete_scanned(
    client: KeyValueClient,
    results: Iterable[GetResult],
    *,
    w: Quorum | None = None,
    backpressure: Backpressure | None = None,
    on_deleted: Callable[[int], None] = lambda keys: None,
) -> int:
    """Delete the versions that a scan returned, and return the number of keys.

    `on_deleted` receives the number of keys that each batch deleted. Raise the error of the first
    failed delete.
    """
    contexts = [(result.key, context_for_delete(result)) for result in results]
    first_error: StoreError | None = None
    for start in range(0, len(contexts), BATCH_KEYS):
        chunk = dict(contexts[start : start + BATCH_KEYS])
        errors = delete_keys(client, chunk, {"w": w}, backpressure)
        on_deleted(len(chunk) - len(errors))
        first_error = first_error or next(iter(errors.values()), None)
    if first_error is not None:
        raise first_error
    return len(contexts)
