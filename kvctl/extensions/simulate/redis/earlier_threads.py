"""The Redis commands of threads from before the test, which are not simulated.

The `network` option applies to such a thread once a run has handed it work (see `delegation`). Its
other I/O, and the commands of every other thread, are left alone.
"""

import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from importlib import import_module
from typing import Any
from unittest import mock

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.adapters.versions import private_api
from kvctl.extensions.simulate.runs.run import Run, current_actor
from kvctl.extensions.simulate.runtime.delegation import Delegations
from kvctl.extensions.simulate.runtime.locks import REAL_THREAD_WAIT_S, real_threads
from kvctl.extensions.simulate.runtime.network_guard import NetworkPolicy
from kvctl.extensions.simulate.runtime.patches import Function
from kvctl.extensions.simulate.timeline.locations import REDIS_CLIENTS, locate_caller

__tracebackhide__ = True

_HINT = (
    "start that thread or event loop inside the function that you pass to `sim.run`, or call its "
    'job directly, as in `sim.run(job)`; if this I/O is intended, pass `network="allow"`'
)
_METHODS = (
    ("Connection", "_connect"),
    ("UnixDomainSocketConnection", "_connect"),
    ("AbstractConnection", "send_packed_command"),
)


class EarlierThreads:
    """The guard of one search."""

    def __init__(self, policy: NetworkPolicy, stall_s: float) -> None:
        self._policy, self._stall_s = policy, stall_s
        self._delegations = Delegations()
        self._refused = ""
        """The description of the first command that has been refused."""
        self.run: Run | None = None
        """The current run."""

    @contextmanager
    def guarding(self) -> Iterator[None]:
        """Apply the policy until the block has ended and the threads have done the runs' work.

        A refused command is reported in place of any other outcome, which it may have caused.
        """
        with ExitStack() as stack:
            if real_threads():
                stack.enter_context(self._delegations.tracking())
                for library in filter(sys.modules.__contains__, REDIS_CLIENTS):
                    with private_api(library):
                        self._patch(stack, library)
            try:
                yield
            finally:
                self.finish()

    def finish(self) -> list[str]:
        """Wait for the runs' work, and `check`. Return the names of the threads that are busy."""
        busy = self._delegations.await_idle(
            lambda: self._stall_s if self._refused else REAL_THREAD_WAIT_S
        )
        self.check()
        return [thread.name for thread in busy]

    def check(self) -> None:
        """Raise `SimulationError` if a command has been refused."""
        if self._refused:
            raise SimulationError(self._refused, hint=_HINT) from None

    def _patch(self, stack: ExitStack, library: str) -> None:
        # The client would retry a `ConnectionError`, so raise `RedisError` or `ValkeyError`.
        refusal = getattr(import_module(library), f"{library.title()}Error")
        for package in library, f"{library}.asyncio":
            for class_name, name in _METHODS:
                owner = getattr(import_module(f"{package}.connection"), class_name)
                guarded = self._guard(getattr(owner, name), refusal)
                stack.enter_context(mock.patch.object(owner, name, guarded))

    def _guard(self, method: Function, refusal: type[Exception]) -> Function:
        def call(*arguments: Any, **options: Any) -> Any:
            if current_actor.get() is None:
                self._on_command(refusal)
            return method(*arguments, **options)

        return call

    def _on_command(self, refusal: type[Exception]) -> None:
        thread, location = threading.current_thread().name, locate_caller()
        place = f" ({location})" if location else ""
        sender = self._delegations.sender()
        if (run := self.run) and (sender or run.has_running_functions):
            run.outside_thread = (
                run.outside_thread or f"the thread {thread!r} from before the test{place}"
            )
        if not sender or self._policy == "allow":
            return
        self._refused = self._refused or (
            f"{sender} handed work to the thread {thread!r}, which was started before the test "
            f"and so is not simulated; it tried to use a real Redis server{place}"
        )
        raise refusal("`kvctl.simulate` keeps the work of a run from reaching a real server")
