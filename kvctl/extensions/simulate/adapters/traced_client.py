"""The real client, with each of its requests as a step of the run and a row of the timeline."""

from asyncio import CancelledError
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any

from kvctl.client.client import BaseClient, Client
from kvctl.client.operations import GET, AnyOptions, Operation, has_condition
from kvctl.client.request import Pending
from kvctl.client.request_loop import RequestLoop
from kvctl.extensions.simulate.faults.expiries import KeyUse
from kvctl.extensions.simulate.faults.kinds import Action, Kind
from kvctl.extensions.simulate.runs.run import Actor, Run, actor_of
from kvctl.extensions.simulate.runs.steps import sleep, take_step
from kvctl.extensions.simulate.timeline.events import Event
from kvctl.extensions.simulate.timeline.summaries import describe_result, short_repr
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl_node.errors import ConditionFailedError, StoreError
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientScan, ClientUpdate

__tracebackhide__ = True

LONG_LIVED_SHARE = 0.75


@contextmanager
def trace_request(
    actor: Actor, client: str, text: str, key: object, *, writes: bool
) -> Iterator[Event]:
    """Make the enclosed request a step of `actor` and a row of the timeline."""
    run, links = actor.run, actor.run.driver.links
    action = Action.WRITE if writes else Action.READ
    keys = (_encode_key(key),)
    step = take_step(actor, action, repr(key), command=text.partition("(")[0])
    with step as fault, ExitStack() as at_end:
        if fault and fault.kind in (Kind.LOST_REQUEST, Kind.LOST_REPLY):
            for node in links.hosts.hosts:
                link = (client, node) if fault.kind is Kind.LOST_REQUEST else (node, client)
                links.faults[link] = StreamFault(drop=True)
                at_end.callback(links.faults.pop, link, None)
        event = run.record(actor.task.name, text, actor.location)
        event.result, started_s = "no reply yet", run.clock.time_s
        event.keys = keys
        event.written = keys if writes else ()
        try:
            yield event
        except (StoreError, TypeError, CancelledError) as error:
            event.result = describe_result(error)
            run.step_log.mark_failed(actor.number)
            if isinstance(error, ConditionFailedError):
                event.written = ()
            raise
        finally:
            event.duration_s = run.clock.time_s - started_s


def _encode_key(key: object) -> bytes:
    return key if isinstance(key, bytes) else str(key).encode(errors="replace")


def track_expiry(actor: Actor, event: Event, options: AnyOptions) -> None:
    """After a successful request, let any lease expire before `actor` acts on the reply."""
    written = dict.fromkeys(event.written, options.get("ttl_s") or 0)
    use = KeyUse(event.keys or (), written, has_condition(options))
    actor.run.expiries.record(actor.process.number, use)
    if actor.holds_lease:
        sleep(actor, 0)


class TracedLoop(RequestLoop):
    """A request loop that traces the requests of batches and scans."""

    run: Run
    name: str

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.is_in_call = False
        """Whether `TracedClient` is already tracing the request."""
        self._traced: dict[Pending, tuple[Event, ExitStack]] = {}

    def trace(self, text: str, key: object, *, writes: bool) -> AbstractContextManager[Event]:
        """Make the enclosed request a step of the calling function."""
        actor = actor_of(self.run)
        if not self._traced:
            actor.think()
        return trace_request(actor, self.name, text, key, writes=writes)

    def submit(self, pending: Pending) -> None:
        if not self.is_in_call and (text := describe_request(pending)):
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


class RunClient(BaseClient):
    """The setup that a run's blocking and asyncio clients share."""

    def __init__(self, run: Run, **options: Any) -> None:
        actor = actor_of(run)
        self._owner, self._name = run, f"client-{actor.rng.getrandbits(64)}"
        super().__init__(run.driver.hosts.config, run.driver.environment(self._name), **options)
        run.clients.append(self)
        self._is_long_lived = actor.process.number > 0 and actor.rng.random() < LONG_LIVED_SHARE
        """Whether to start like a client that routes by key and rotates among the replicas."""
        if self._is_long_lived:
            self.set_next_request_id(actor.rng.randrange(1000))
            router = self._loop.router
            router.to_connect.update(dict.fromkeys(router.connections.values()))


class TracedClient(RunClient, Client):
    """A blocking client of a run's cluster."""

    _loop_class = TracedLoop
    _loop: TracedLoop

    def __init__(self, run: Run, **options: Any) -> None:
        super().__init__(run, **options)
        self._loop.run, self._loop.name = run, self._name
        if self._is_long_lived:
            self._loop.refresh_topology()

    def _run(
        self, operation: Operation, key: str | bytes, argument: Any, options: AnyOptions
    ) -> Any:
        text = describe_call(operation, key, argument, options)
        with self._loop.trace(text, key, writes=operation is not GET) as event:
            self._loop.is_in_call = True
            try:
                result = super()._run(operation, key, argument, options)
            finally:
                self._loop.is_in_call = False
            event.result = describe_result(result)
        track_expiry(actor_of(self._owner), event, options)
        return result


def describe_call(operation: Operation, key: object, argument: Any, options: AnyOptions) -> str:
    """Describe a single-key call as the application wrote it."""
    values: tuple[object, ...] = ()
    if argument is not None:
        values = argument if isinstance(argument, tuple) else (argument,)
    words = [short_repr(value) for value in (key, *values[:4])]
    if len(values) > 4:
        words.append("...")
    for name, value in options.items():
        words.append(f"{name}={'...' if name == 'context' and value else short_repr(value)}")
    return f"{operation.name}({', '.join(words)})"


def describe_request(pending: Pending) -> str:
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
