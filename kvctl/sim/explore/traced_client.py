"""The real client, with each of its requests as a step of the run and a row of the timeline."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from kvctl.client.client import Client
from kvctl.client.operations import GET, AnyOptions, Operation, has_condition
from kvctl.client.request import Pending
from kvctl.client.request_loop import RequestLoop
from kvctl.sim.explore.run import Run, actor_of
from kvctl.sim.explore.schedule import AT_READ, AT_WRITE
from kvctl.sim.explore.timeline import Event, describe_result, short_repr
from kvctl_node.errors import StoreError
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientScan, ClientUpdate

__tracebackhide__ = True

LONG_LIVED_SHARE = 0.75
LEASE_S_MAX = 300
"""Pauses do not try to outlast a longer TTL, because simulated time costs CPU time."""


class TracedLoop(RequestLoop):
    """A request loop that traces the requests of batches and scans."""

    run: Run
    name: str
    catch_up = RequestLoop.catch_up  # Inside a run, `patches` disables it for real clients.

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.is_in_call = False
        """Whether `TracedClient` is already tracing the request."""
        self._traced: dict[Pending, tuple[Event, ExitStack]] = {}

    @contextmanager
    def trace(self, text: str, key: object, *, writes: bool) -> Iterator[Event]:
        """Make the enclosed request a step of the calling function."""
        actor = actor_of(self.run)
        if not self._traced:
            actor.think()
        with actor.step(AT_WRITE if writes else AT_READ, repr(key), self.name):
            event = self.run.record(actor.task.name, text, actor.location)
            event.result, started_s = "no reply yet", self.monotonic()
            try:
                yield event
            finally:
                event.duration_s = self.monotonic() - started_s

    def submit(self, pending: Pending) -> None:
        if not self.is_in_call and (text := _describe_request(pending)):
            step = ExitStack()
            event = step.enter_context(self.trace(text, pending.key, writes=pending.writes))
            self._traced[pending] = event, step
            pending.restart_clock()
        super().submit(pending)

    def turn(self, *, blocks: bool = True) -> None:
        actor_of(self.run)
        super().turn(blocks=blocks)
        for pending in [pending for pending in self._traced if pending.done]:
            event, step = self._traced.pop(pending)
            event.result = describe_result(pending.error or pending.result())
            step.close()


class TracedClient(Client):
    """A client of a run's cluster."""

    _loop_class = TracedLoop
    _loop: TracedLoop

    def __init__(self, run: Run, **options: Any) -> None:
        actor = actor_of(run)
        name = f"client-{actor.rng.getrandbits(64)}"
        super().__init__(run.cluster.config, run.driver.environment(name), **options)
        self._loop.run, self._loop.name = run, name
        run.clients.append(self)
        if actor.number and actor.rng.random() < LONG_LIVED_SHARE:
            # Behave like a long-lived client, which routes by key and rotates among the replicas.
            self.set_next_request_id(actor.rng.randrange(1000))
            self._loop.router.to_connect.update(
                dict.fromkeys(self._loop.router.connections.values())
            )
            self._loop.refresh_topology()

    def _run(
        self, operation: Operation, key: str | bytes, argument: Any, options: AnyOptions
    ) -> Any:
        text = _describe_call(operation, key, argument, options)
        with self._loop.trace(text, key, writes=operation is not GET) as event:
            self._loop.is_in_call = True
            try:
                result = super()._run(operation, key, argument, options)
            except (StoreError, TypeError) as error:
                event.result = describe_result(error)
                raise
            finally:
                self._loop.is_in_call = False
            event.result = describe_result(result)
        actor = actor_of(self._loop.run)
        if has_condition(options) and 0 < (ttl_s := options.get("ttl_s") or 0) <= LEASE_S_MAX:
            actor.lease_s = ttl_s
        if actor.lease_s:
            actor.sleep(0)  # The lease can expire before the function acts on this reply.
        return result


def _describe_call(operation: Operation, key: object, argument: Any, options: AnyOptions) -> str:
    values = argument if isinstance(argument, tuple) else () if argument is None else (argument,)
    words = [short_repr(value) for value in (key, *values[:4])] + ["..."] * (len(values) > 4)
    for name, value in options.items():
        words.append(f"{name}={'...' if name == 'context' and value else short_repr(value)}")
    return f"{operation.name}({', '.join(words)})"


def _describe_request(pending: Pending) -> str:
    """Describe a request of a batch or a scan. Return "" for a management request."""
    request, key = pending.request, short_repr(pending.key)
    if isinstance(request, ClientScan):
        return f"scan({short_repr(request.prefix)})"
    if isinstance(request, ClientGet):
        return f"batch.get({key})"
    if not isinstance(request, ClientPut):
        return ""
    if isinstance(request, ClientUpdate):
        return f"batch update of {key}"
    if request.value is None:
        return f"batch.delete({key})"
    return f"batch.put({key}, {short_repr(request.value)})"
