"""The asyncio client, which shares validation, routing and retries with the blocking client.

The single-key methods are those of `KeyValueClient`, made awaitable by `_awaitable`. The others
have their own bodies, and take their docstrings from `Client`.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Sequence
from functools import partial, update_wrapper
from pathlib import Path
from typing import Any, Concatenate, Self

from kvctl.client.async_loop import AsyncRequestLoop
from kvctl.client.async_scans import AsyncScan
from kvctl.client.client import DEFAULT_TIMEOUT_S, BaseClient, Client
from kvctl.client.contract import KeyValueClient
from kvctl.client.operations import AnyOptions, Operation
from kvctl.client.request import Page, Pending, PendingGet
from kvctl.client.results import GetResult
from kvctl.client.scans import PageQuery, ScanGaps
from kvctl.client.thread_slot import ThreadSlot
from kvctl.client.topology import ClusterMap, decode_topology
from kvctl.paths import open_cluster
from kvctl.paths.selection import default_location
from kvctl_node.config.data_centers import Quorum
from kvctl_node.protocol.client_messages import ClientStatus, Description, StatusDone
from kvctl_node.protocol.status import NodeSnapshot

simulated_connect_async: ThreadSlot[Callable[..., AsyncClient]] = ThreadSlot()
"""The counterpart of `simulated_connect` for `connect_async`."""


def connect_async(
    cluster: str | None = None,
    *,
    home: Path | None = None,
    timeout_s: float = DEFAULT_TIMEOUT_S,
    dc: str | None = None,
    level: str | None = None,
    remember: int = 0,
    allow_stale: bool | None = None,
) -> AsyncClient:
    """Create an asyncio client for the built-in engine. See `kvctl.connect_async`."""
    location = None
    if (create := simulated_connect_async.get()) is None:
        directory, config = open_cluster(cluster, home)
        location = default_location(home, directory.name)
        create = partial(AsyncClient, config, directory.keys)
    client = create(timeout_s=timeout_s, dc=dc, level=level, allow_stale=allow_stale)
    client._default_location = location
    client.remember(remember)
    return client


def _awaitable[**Options, T](
    blocking: Callable[Concatenate[KeyValueClient, Options], T],
) -> Callable[Concatenate[AsyncClient, Options], Coroutine[Any, Any, T]]:
    """Derive a coroutine method from a method that returns the result of `self._run`."""
    start: Callable[..., Any] = blocking

    async def method(*arguments: Any, **options: Any) -> T:
        result: T = await start(*arguments, **options)
        return result

    update_wrapper(method, blocking)
    method.__qualname__ = f"AsyncClient.{blocking.__name__}"
    return method


def _documented_as[MethodT: Callable[..., Any]](
    blocking: Callable[..., object],
) -> Callable[[MethodT], MethodT]:
    """Give a coroutine method the docstring of a `Client` method."""

    def decorate(method: MethodT) -> MethodT:
        method.__doc__ = blocking.__doc__
        return method

    return decorate


class AsyncClient(BaseClient):
    """An asyncio client for one cluster. Create one with `connect_async`.

        async with kvctl.connect_async("shop") as client:
            carts = await asyncio.gather(client.get("cart:17"), client.get("cart:18"))
            await client.put("cart:17", b"...", context=carts[0].context)

    The methods have the same arguments, results and exceptions as those of `Client`. There is no
    `batch`, because concurrent calls are pipelined automatically. Up to `usual_in_flight` requests
    are in flight. Further calls wait for a free slot, and their timeout starts when they get one.

    You can cancel a call at any time, for example with `asyncio.timeout`. The client then stops
    sending and retrying the request, and other calls are unaffected. The outcome of a canceled
    write is unknown, as after `IndeterminateError`. To keep that write from replacing a newer
    value, the client holds its next write of that key until the canceled write has a response or
    has expired. A held write that times out first raises `UnavailableError`.

    Any number of tasks can share a client, but only one event loop can use it at a time. An idle
    client can move to any event loop or thread. A call raises `InvalidRequestError` if the client
    is closed, or if a call is in progress in another event loop.
    """

    _loop_class = AsyncRequestLoop
    _loop: AsyncRequestLoop

    get = _awaitable(KeyValueClient.get)
    put = _awaitable(KeyValueClient.put)
    delete = _awaitable(KeyValueClient.delete)
    increment = _awaitable(KeyValueClient.increment)
    set_add = _awaitable(KeyValueClient.set_add)
    set_remove = _awaitable(KeyValueClient.set_remove)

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
        """Iterate over a `Client.scan` with `async for`.

        An invalid `r` is not reported until the first iteration.
        """
        build = self._page_builder(
            prefix, limit, keys_only=keys_only, conflicts_only=conflicts_only, complete=complete
        )

        async def read_page(query: PageQuery) -> Page:
            pending = await self._call(lambda: build(query))
            return pending.result()

        async def reread(key: bytes, coordinator: str | None) -> PendingGet:
            builder, options = self._builder, {"r": r, "via": coordinator, "repair": "none"}
            encode, loop = builder.encode_get, self._loop
            return await self._call(
                lambda: builder.get(key, encode(options, True), loop.read_bytes_max)
            )

        scan = AsyncScan(read_page, self._config, r=r, via=via, gaps=gaps)
        return scan.results(limit, keys_only=keys_only, reread=reread if conflicts_only else None)

    @_documented_as(Client.check_replicas)
    async def check_replicas(self, *, r: Quorum | None = None, w: Quorum | None = None) -> None:
        encode = self._builder.encode_quorum
        await self._loop.validate(lambda: (encode("r", r), encode("w", w)))

    @_documented_as(Client.status)
    async def status(self, node: str, *, timeout_s: float | None = None) -> NodeSnapshot:
        build = self._builder.generic_request
        pending = await self._call(lambda: build(Pending, ClientStatus(0), node, timeout_s))
        reply = pending.wait_for_reply()
        assert isinstance(reply, StatusDone)
        return reply.snapshot

    @_documented_as(Client.describe)
    async def describe(self, *, via: str | None = None) -> ClusterMap:
        reply = (await self._call(lambda: self._describe_request(via))).wait_for_reply()
        assert isinstance(reply, Description)
        return decode_topology(reply)

    @_documented_as(Client.set_quorum)
    async def set_quorum(
        self, *, r: int, w: int, mode: str, nodes: Sequence[str] = ()
    ) -> tuple[str, ...]:
        described = await self._call(self._describe_request)
        request, names = await self._loop.validate(
            lambda: self._plan_set_quorum(described, r, w, mode, nodes)
        )

        async def update(name: str) -> bool:
            pending = await self._call(
                lambda: self._builder.generic_request(Pending, request, name)
            )
            return pending.error is None

        confirmed = await asyncio.gather(*map(update, names))
        return tuple(name for name, ok in zip(names, confirmed, strict=True) if ok)

    async def aclose(self) -> None:
        """Close the client. This is the awaitable form of `close`, which never waits for nodes."""
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def _run(
        self, operation: Operation, key: str | bytes, argument: Any, options: AnyOptions
    ) -> Any:
        send = partial(self._send, self._builder.build, operation, key, argument, options)
        return (await self._loop.call(send)).result()

    async def _call[PendingT: Pending](self, build: Callable[[], PendingT]) -> PendingT:
        """Send one request and return it once it is done.

        The request is built only after a slot has become free.
        """
        return await self._loop.call(lambda: self._send(build))
