"""anyio and Starlette's test client, whose threads would otherwise serve several functions.

A fault strikes the function whose thread sends a request. Each function therefore gets its own
worker threads, and its own event loop for a test client that something else has opened. The
application's lifespan stays in the thread that opened the client.
"""

import asyncio
import copy
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from functools import cache, partial
from importlib import import_module
from typing import Any

from kvctl.extensions.simulate.adapters.versions import private_api
from kvctl.extensions.simulate.runs.run import Actor
from kvctl.extensions.simulate.runtime.event_loop import SimulatedEventLoop
from kvctl.extensions.simulate.runtime.patches import Function, observe, wrap

__tracebackhide__ = True

GRACE_PERIOD_S = 30
"""How long a function's exit waits for the asyncio tasks that its handlers have left running."""


def _use_own_workers(submit: Function, actor: Actor, pool: Any, /, *arguments: Any) -> Any:
    """Submit a job to the function's own pool. Since 4.17, anyio has one for all event loops."""
    return submit(actor.process.own(pool, type(pool)), *arguments)


def _forget_loop(actor: Actor, loop: SimulatedEventLoop) -> None:
    """Remove what anyio keeps about a killed event loop, which would keep its run in memory."""
    backend = _anyio_backend()
    getattr(backend, "_run_vars", {}).pop(loop, None)
    for task in loop.tasks:
        getattr(backend, "_task_states", {}).pop(task, None)


def _claim_portal(actor: Actor, portal: object, /, *_: object, **__: object) -> None:
    actor.process.own(portal, lambda: portal)


def _use_own_transport(method: Function, actor: Actor, transport: Any, /, *arguments: Any) -> Any:
    """Call a method on the function's own copy of a test client's transport."""

    def create() -> Any:
        own = copy.copy(transport)
        own._open_requests = set()  # Closing the client must not wait for a crashed function.
        with private_api("starlette"):
            own.portal_factory = partial(_find_portal, actor, transport.portal_factory.__self__)
        return own

    return method(actor.process.own(transport, create), *arguments)


def _find_portal(actor: Actor, client: Any) -> AbstractContextManager[Any]:
    """Return the portal to an event loop that belongs to the calling function."""
    process = actor.process
    if client.portal is None or process.find_own(client.portal):
        usual: AbstractContextManager[Any] = client._portal_factory()
        return usual
    return nullcontext(process.own((client, client.portal), partial(_start_portal, actor)))


def _start_portal(actor: Actor) -> Any:
    """Start an event loop that lasts until the function exits, and return a portal to it."""
    started: Future[Any] = Future()

    async def serve() -> None:
        async with import_module("anyio.from_thread").BlockingPortal() as portal:
            await_tasks = partial(portal.call, _await_tasks, asyncio.current_task())
            actor.process.before_exit.append(await_tasks)
            started.set_result(portal)
            await portal.sleep_until_stopped()

    def run_app() -> None:
        import_module("anyio").run(serve)

    threading.Thread(target=run_app, daemon=True).start()
    return started.result()


async def _await_tasks(server: asyncio.Task[Any] | None) -> None:
    """Wait for every task but the one that serves the portal."""
    loop: Any = asyncio.get_running_loop()
    for _ in range(GRACE_PERIOD_S):  # A pause of the function uses up only one of these waits.
        tasks = {task for task in loop.tasks if not task.done()} - {server, asyncio.current_task()}
        if not tasks:
            return
        await asyncio.wait(tasks, timeout=1)


@cache
def _anyio_backend() -> Any:
    """Import anyio, if it is installed, because it loads its backend only on first use."""
    try:
        return import_module("anyio._backends._asyncio")
    except ImportError:
        return None


@contextmanager
def simulated_asgi() -> Iterator[None]:
    """Install the replacements."""
    with ExitStack() as stack:
        if _anyio_backend():
            stack.enter_context(observe(SimulatedEventLoop, "close", _forget_loop))
        if pool := getattr(_anyio_backend(), "WorkerThreadPool", None):
            with private_api("anyio"):
                stack.enter_context(wrap(pool, "submit", _use_own_workers))
        if test_client := sys.modules.get("starlette.testclient"):
            portal = import_module("anyio.from_thread").BlockingPortal
            stack.enter_context(observe(portal, "__init__", _claim_portal))
            with private_api("starlette"):
                for name in "handle_request", "close":
                    transport = test_client._TestClientTransport
                    stack.enter_context(wrap(transport, name, _use_own_transport))
        yield
