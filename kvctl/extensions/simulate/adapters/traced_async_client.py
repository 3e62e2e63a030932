"""The real asyncio client, with its requests traced like those of `traced_client`."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from kvctl.client.async_client import AsyncClient
from kvctl.client.async_loop import AsyncRequestLoop
from kvctl.client.loop_attachment import LoopAttachment
from kvctl.client.operations import GET, AnyOptions, Operation
from kvctl.client.request import Pending
from kvctl.extensions.simulate.adapters.traced_client import (
    RunClient,
    describe_call,
    describe_request,
    trace_request,
    track_expiry,
)
from kvctl.extensions.simulate.runs.run import Run, actor_of
from kvctl.extensions.simulate.runtime.event_loop import think
from kvctl.extensions.simulate.timeline.events import Event
from kvctl.extensions.simulate.timeline.summaries import describe_result
from kvctl.extensions.simulated_cluster.client_links import SimulatedTransport

__tracebackhide__ = True


class _TransportWatcher:
    """The `Watcher` of a simulated transport."""

    needs_recheck = False

    def __init__(self, transport: SimulatedTransport) -> None:
        self._attachment: LoopAttachment | None = None
        transport.on_ready = self._schedule_turn

    def mirror_to(self, attachment: LoopAttachment | None) -> None:
        self._attachment = attachment

    def _schedule_turn(self) -> None:
        if self._attachment is not None and not self._attachment.event_loop.is_closed():
            self._attachment.schedule_turn()


class _SimulatedRequestLoop(AsyncRequestLoop):
    def _watch_transport(self) -> _TransportWatcher:
        assert isinstance(self._transport, SimulatedTransport)
        return _TransportWatcher(self._transport)


class TracedAsyncClient(RunClient, AsyncClient):
    """An asyncio client of a run's cluster."""

    _loop_class = _SimulatedRequestLoop

    def __init__(self, run: Run, **options: Any) -> None:
        super().__init__(run, **options)
        self._needs_topology = self._is_long_lived

    @asynccontextmanager
    async def _trace(self, text: str, key: object, *, writes: bool) -> AsyncIterator[Event]:
        actor = actor_of(self._owner)
        if self._needs_topology:
            self._needs_topology = False
            await self._loop.validate(self._loop.refresh_topology)
        await think(actor)
        with trace_request(actor, self._name, text, key, writes=writes) as event:
            yield event

    async def _run(
        self, operation: Operation, key: str | bytes, argument: Any, options: AnyOptions
    ) -> Any:
        text = describe_call(operation, key, argument, options)
        async with self._trace(text, key, writes=operation is not GET) as event:
            result = await super()._run(operation, key, argument, options)
            event.result = describe_result(result)
        track_expiry(actor_of(self._owner), event, options)
        return result

    async def _call[PendingT: Pending](self, build: Callable[[], PendingT]) -> PendingT:
        def build_and_describe() -> PendingT:
            pending = build()
            event.text = describe_request(pending) or "management request"
            return pending

        async with self._trace("request", None, writes=False) as event:
            pending = await super()._call(build_and_describe)
            result = pending.error or (describe_request(pending) and pending.result())
            event.result = "ok" if result == "" else describe_result(result)
        return pending
