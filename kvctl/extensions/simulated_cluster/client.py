"""A pipelined client that runs on simulated time.

It implements the subset of `kvctl.client` that workloads need.

A real client sends a request as soon as its window has room. In the simulator, processing takes no
time, so such a client would issue tens of thousands of requests per simulated second, each costing
real CPU time. This client therefore paces its requests at `PACE_S`.
"""

from collections.abc import Iterator
from typing import Unpack

from msgspec.structs import replace

from kvctl.client.arguments import as_bytes
from kvctl.client.batch_failures import BatchFailures
from kvctl.client.batch_protocols import OnRequest, ReadWriteBatch
from kvctl.client.operations import (
    DELETE,
    GET,
    PUT,
    AnyOptions,
    GetOptions,
    Operation,
    PutOptions,
    Support,
    WriteOptions,
)
from kvctl.client.outcome import request_error
from kvctl.client.request import Pending, PendingGet, PendingPut
from kvctl.client.request_states import DONE
from kvctl.client.topology import ClusterMap
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import IndeterminateError
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, Failed, PutKind

PACE_S = 0.01
"""The simulated interval between sends."""
TIMEOUT_S = 5.0
BULK_FRAME_REQUESTS = 256
_SUPPORT = Support("the simulated client", {GET: "", PUT: "blind", DELETE: "blind"})


class SimulatedClient:
    """A client that distributes requests round-robin over a simulated cluster's members."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        self.cluster = cluster
        self.cluster_id = cluster.config.cluster_id
        self.monotonic = lambda: cluster.time_s
        self._request_count = 0

    def next_coordinator(self) -> str:
        """Return the next running member in round-robin order."""
        running = self.cluster.running()
        members = [name for name in self.cluster.ring.members if name in running]
        self._request_count += 1
        return members[self._request_count % len(members)]

    def describe(self) -> ClusterMap:
        """Return the cluster's topology and quorum settings."""
        return self.cluster.describe(self.next_coordinator())

    def batch(
        self,
        in_flight: int | None = None,
        *,
        on_done: OnRequest | None = None,
        raise_errors: bool = True,
    ) -> SimulatedBatch:
        """Return a batch that keeps at most `in_flight` requests outstanding.

        If `in_flight` is None, the batch sends requests in bulk instead of one at a time.
        """
        return SimulatedBatch(self, in_flight, on_done, raise_errors=raise_errors)

    def keys(self, prefix: str, *, partial: bool = False) -> Iterator[bytes]:
        """Yield every key with the given prefix. Raise `StoreError` if a node rejects the scan.

        With `partial`, a range that has no read quorum yields the keys on its reachable nodes.
        """
        cursor = (0, b"")
        while cursor[0] >= 0:
            page = self.cluster.scan_keys(
                self.next_coordinator(), cursor, prefix=prefix, partial=partial
            )
            yield from (key for key, _ in page.entries)
            cursor = page.next_partition, page.next_key

    def wait(self, pending: Pending) -> None:
        """Raise `AssertionError`: this client cannot wait for an individual request.

        Callers may inspect only requests that have already completed.
        """
        raise AssertionError(f"request {pending.request.id} is still in flight")


class SimulatedBatch(ReadWriteBatch):
    """A batch of pipelined requests. It is not ordered, so `joins` has no effect."""

    def __init__(
        self,
        client: SimulatedClient,
        in_flight: int | None,
        on_done: OnRequest | None,
        *,
        raise_errors: bool,
    ) -> None:
        self._failures = BatchFailures(raise_errors=raise_errors)
        self._client, self._cluster = client, client.cluster
        self._in_flight = in_flight or BULK_FRAME_REQUESTS
        self._requests_per_frame = 1 if in_flight else BULK_FRAME_REQUESTS
        self._on_done = on_done
        self._unsent: list[ClientPut | ClientGet] = []
        self._waiting: dict[int, Pending] = {}

    def put(
        self,
        key: str | bytes,
        value: bytes | str,
        *,
        joins: bool = False,
        on_done: OnRequest | None = None,
        **options: Unpack[PutOptions],
    ) -> Pending:
        return self._write(PUT, key, as_bytes(value, "value"), options, on_done)

    def delete(
        self,
        key: str | bytes,
        *,
        joins: bool = False,
        on_done: OnRequest | None = None,
        **options: Unpack[WriteOptions],
    ) -> Pending:
        return self._write(DELETE, key, None, options, on_done)

    def get(
        self,
        key: str | bytes,
        *,
        on_done: OnRequest | None = None,
        **options: Unpack[GetOptions],
    ) -> Pending:
        _SUPPORT.validate(GET, options)
        request = replace(self._cluster.get_request(""), key=as_bytes(key, "key"))
        return self._submit(PendingGet, request, on_done)

    def wait(self) -> None:
        self._send()
        while self._waiting:
            self._advance()

    def _write(
        self,
        operation: Operation,
        key: str | bytes,
        value: bytes | None,
        options: AnyOptions,
        on_done: OnRequest | None,
    ) -> Pending:
        _SUPPORT.validate(operation, options)
        kind = PutKind.BLIND if options.get("blind") else PutKind.OVERWRITE
        request = self._cluster.put_request("", None, kind=kind, timeout_s=TIMEOUT_S)
        request = replace(request, key=as_bytes(key, "key"), value=value)
        return self._submit(PendingPut, request, on_done)

    def _submit(
        self, kind: type[Pending], request: ClientPut | ClientGet, on_done: OnRequest | None
    ) -> Pending:
        now_s = self._cluster.time_s
        ends_s = now_s + TIMEOUT_S
        pending = kind(self._client, request, request.key, now_s, ends_s, ends_s)
        pending.on_done = on_done or self._on_done
        self._waiting[request.id] = pending
        self._unsent.append(request)
        if len(self._unsent) >= self._requests_per_frame:
            self._send()
        while len(self._waiting) >= self._in_flight:
            self._advance()
        return pending

    def _send(self) -> None:
        if self._unsent:
            self._cluster.send(self._client.next_coordinator(), *self._unsent)
            self._unsent.clear()
            self._advance()

    def _advance(self) -> None:
        """Advance the clock by `PACE_S`, processing each reply at the instant it arrives."""
        self._cluster.run_until(self._process_replies, PACE_S)

    def _process_replies(self) -> bool:
        """Complete the requests that have a reply or have timed out. Always return False."""
        now_s, replies = self._cluster.time_s, self._cluster.replies
        for request_id, pending in list(self._waiting.items()):
            if request_id in replies:
                reply = replies[request_id]
                if isinstance(reply, Failed):
                    pending.failure = request_error(pending, reply)
                else:
                    pending.reply = reply
            elif now_s >= pending.deadline:
                pending.failure = IndeterminateError("request timed out")
            else:
                continue
            del self._waiting[request_id]
            pending.state, pending.finished_at = DONE, now_s
            if pending.failure is not None:
                self._failures.add(pending, has_callback=pending.on_done is not None)
            if pending.on_done is not None:
                pending.on_done(pending)
        return False
