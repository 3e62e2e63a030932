"""The client that `kvctl.connect_async` returns for a Cassandra cluster.

It runs the steps of a `CassandraClient`, and differs only in how it waits. Whatever can block runs
in the client's setup thread: importing the driver, connecting, creating the table, preparing the
statements, and closing. This module therefore must not import the driver. A record is only ever
sent from the event loop, so a call that is canceled during the setup writes nothing.
"""

import asyncio
import copy
import time
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NoReturn

from kvctl.client import GetResult, Pending, ScanGaps
from kvctl.client.async_client import AsyncClient
from kvctl.client.batch import default_in_flight
from kvctl.client.operations import AnyOptions, Operation
from kvctl.engine.capabilities import UnsupportedError
from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.cassandra.process_owner import ProcessOwner
from kvctl.extensions.cassandra.scan_query import ScanQuery, scan_query
from kvctl_node.advice import Advice, Hint
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError, StoreError

if TYPE_CHECKING:
    from kvctl.extensions.cassandra.client import CassandraClient


class AsyncCassandraClient(AsyncClient):
    """An `AsyncClient` with the methods, results and errors of `CassandraClient`.

    It inherits only the single-key methods, which call `_run`, and none of the built-in client's
    state. A canceled plain write cannot replace a later one, because it has an older timestamp.
    """

    def __init__(self, cluster: str, connect: Callable[[], CassandraClient]) -> None:
        """`connect` creates the blocking client. The first request calls it in the setup thread."""
        self.cluster = cluster
        self._connect = connect
        self._client: CassandraClient | None = None
        self._setup_thread = ThreadPoolExecutor(1, "kvctl-cassandra-setup")
        self._owner = ProcessOwner()
        self._unreachable: tuple[float, ClusterUnreachableError] | None = None
        """The time and the error of the last failure to connect."""
        self._closing: Future[None] | None = None
        self._slots: tuple[asyncio.AbstractEventLoop, asyncio.Semaphore] | None = None

    # ------------------------------------------------------------------ requests

    async def _run(
        self, operation: Operation, key: str | bytes, argument: Any, options: AnyOptions
    ) -> Any:
        async with self._slot():
            request = await self._set_up(
                lambda client: client.new_request(operation, key, argument, options)
            )
            rows = await asyncio.wrap_future(request.send())
        if options.get("explain"):
            return await asyncio.to_thread(request.result, rows)
        return request.result(rows)

    def scan(
        self,
        prefix: str | bytes = "",
        *,
        keys_only: bool = False,
        conflicts_only: bool = False,
        limit: int | None = None,
        r: Quorum | None = None,
        via: str | None = None,
        gaps: ScanGaps | None = None,
        complete: bool = False,
    ) -> AsyncIterator[GetResult]:
        """Iterate over the keys that start with `prefix`. This reads the entire table."""
        if complete:
            raise _only_built_in("complete", 'pass `r="all"` to read every replica')
        query = scan_query(
            prefix,
            keys_only=keys_only,
            conflicts_only=conflicts_only,
            limit=limit,
            r=r,
            via=via,
            gaps=gaps,
        )
        return self._scan(query)

    async def _scan(self, query: ScanQuery) -> AsyncIterator[GetResult]:
        scan = await self._set_up(lambda client: client.new_scan(query))
        while not scan.is_complete:
            async with self._slot():
                self._check_open()
                page = scan.request_page()
                with suppress(StoreError):  # `take_page` raises it, or retries with a smaller page.
                    await asyncio.wrap_future(page)
            for result in scan.take_page(page):
                yield result

    async def check_replicas(self, *, r: Quorum | None = None, w: Quorum | None = None) -> None:
        await self._set_up(lambda client: client.check_replicas(r=r, w=w))

    @property
    def usual_in_flight(self) -> int:
        return default_in_flight(1)

    def _slot(self) -> asyncio.Semaphore:
        """Return the limit on requests in flight. The driver blocks if it runs out of streams."""
        loop = asyncio.get_running_loop()
        if self._slots is None or self._slots[0] is not loop:
            self._slots = loop, asyncio.Semaphore(self.usual_in_flight)
        return self._slots[1]

    # ------------------------------------------------------------------ setup

    async def _set_up[T](self, step: Callable[[CassandraClient], T]) -> T:
        """Run a step that blocks until the client is ready, in the setup thread if it is not."""
        self._check_open()
        self._check_cluster()
        if self._client is not None and self._client.is_ready:
            return step(self._client)
        self._owner.claim()
        job = self._setup_thread.submit(self._run_step, step, time.monotonic())
        result = await asyncio.wrap_future(job)
        self._check_open()
        return result

    def _run_step[T](self, step: Callable[[CassandraClient], T], queued_s: float) -> T:
        """Run a step in the setup thread.

        The steps that were queued behind a failure to connect share it. Otherwise, each would add
        its own timeout to the wait of all the later ones.
        """
        self._check_open()
        if self._unreachable is not None and queued_s < self._unreachable[0]:
            raise copy.copy(self._unreachable[1])
        try:
            if self._client is None:
                self._client = self._connect()
            return step(self._client)
        except ClusterUnreachableError as error:
            self._unreachable = time.monotonic(), error
            raise

    # ------------------------------------------------------------------ closing

    @property
    def closed(self) -> bool:
        return self._closing is not None

    def _check_open(self) -> None:
        if self.closed:
            raise InvalidRequestError("the client is closed")
        self._owner.check()

    def close(self) -> None:
        """Close all connections. Inside an event loop, they close in the background."""
        closing = self._start_closing()
        if not _is_in_event_loop():
            closing.result()

    async def aclose(self) -> None:
        """Close all connections, and wait until they are closed."""
        await asyncio.shield(asyncio.wrap_future(self._start_closing()))

    def _start_closing(self) -> Future[None]:
        if self._owner.is_other_process:  # The setup thread and the connections are the parent's.
            self._closing = Future()
            self._closing.set_result(None)
        elif self._closing is None:
            self._closing = self._setup_thread.submit(self._disconnect)
            self._setup_thread.shutdown(wait=False)
        return self._closing

    def _disconnect(self) -> None:
        if self._client is not None:
            self._client.close()

    # ------------------------------------------------------------------ unsupported

    @property
    def remembered(self) -> tuple[Pending, ...]:
        """Always empty, because only the built-in engine keeps requests."""
        return ()

    def remember(self, count: int) -> NoReturn:
        raise _only_built_in("remember")

    def is_linearizable(self, key: str | bytes) -> NoReturn:
        raise _only_built_in("is_linearizable", "conditional writes work on any key")

    def set_next_request_id(self, number: int) -> NoReturn:
        raise _only_built_in("set_next_request_id")

    def reset_after_fork(self) -> NoReturn:
        raise _only_built_in("reset_after_fork", "create a new client in the child process")

    async def status(self, node: str, *, timeout_s: float | None = None) -> NoReturn:
        raise _only_built_in("status", Advice("run {}", ("status",)))

    async def describe(self, *, via: str | None = None) -> NoReturn:
        raise _only_built_in("describe", Advice("run {}", ("ring",)))

    async def set_quorum(self, *, r: int, w: int, mode: str, nodes: Sequence[str] = ()) -> NoReturn:
        raise _only_built_in("set_quorum", "pass `r` or `w` to each request")


def _only_built_in(name: str, hint: Hint = "") -> UnsupportedError:
    return UnsupportedError(f"the Cassandra client does not support `{name}`", hint=hint)


def _is_in_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
