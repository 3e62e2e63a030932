"""The threads of one function, which pause, crash and exit together, like those of a process."""

from collections.abc import Callable, Hashable
from contextlib import AbstractContextManager, ExitStack
from typing import Any

from kvctl.extensions.simulate.faults.outage import Outage
from kvctl.extensions.simulated_cluster.clock import SimulatedClock
from kvctl.extensions.simulated_cluster.tasks import Signal, Task, current_task

__tracebackhide__ = True


class Process:
    """A function of `sim.run` with its threads, or the test itself, which is number 0."""

    def __init__(
        self,
        clock: SimulatedClock,
        number: int,
        name: str,
        tolerated: tuple[type[Exception], ...] = (),
    ) -> None:
        self.number, self.name, self.tolerated = number, name, tolerated
        self.tasks: list[Task] = []
        """The main thread's task, followed by the others."""
        self.before_exit: list[Callable[[], object]] = []
        """Waits that the main thread performs after the function has ended."""
        self.after_exit: list[Callable[[], object]] = []
        """What the operating system does once the main thread has ended, however it did."""
        self.has_read_pid = False
        """Whether this is the first function, and has read its ID while IDs are separate."""
        self.has_read_shared_pid = False
        """Whether this function has read the process ID that all functions share by default."""
        self.exited = Signal(clock)
        self.outage = Outage(clock)
        self._own: dict[Hashable, Any] = {}

    @property
    def has_exited(self) -> bool:
        return all(task.done for task in self.tasks)

    def own[Value](self, key: Hashable, create: Callable[[], Value]) -> Value:
        """Return this process's instance of something that the test's process has only one of."""
        if key not in self._own:
            self._own[key] = create()
        value: Value = self._own[key]
        return value

    def find_own(self, key: Hashable) -> Any:
        """Return the instance that `own` has created for `key`, or None."""
        return self._own.get(key)

    def join(self) -> None:
        """Perform the waits of `before_exit`, including any that are added meanwhile."""
        while self.before_exit:
            self.before_exit.pop(0)()

    def others_paused(self) -> AbstractContextManager[object]:
        """Suspend every thread but the calling one for the duration of a block."""
        stack = ExitStack()
        for task in self.tasks:
            if task is not current_task.get():
                task.pause()
                stack.callback(task.resume)
        return stack

    def kill(self) -> None:
        """Crash every thread. Each unwinds when the clock next runs, and the caller at once."""
        for task in self.tasks:
            if not task.done:
                task.crashed, task.paused = True, False
                task.wake()
        if (caller := current_task.get()) in self.tasks and caller:
            caller.raise_if_crashed()
