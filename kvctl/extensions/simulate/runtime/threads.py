"""Threads and thread pools that simulated code starts, as tasks of the function that starts them.

As in a process, a function ends once its other threads have, except for daemon threads, which are
then killed. Each function uses its own copy of a pool, so no work reaches a thread from outside.
"""

import copy
import itertools
import math
import queue
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from typing import Any
from unittest import mock

from kvctl.extensions.simulate.runs.run import Actor, actor_of, current_actor
from kvctl.extensions.simulate.runtime.earlier_locks import simulated_locks
from kvctl.extensions.simulate.runtime.patches import Function, observe, wrap
from kvctl.extensions.simulate.timeline.locations import locate_error
from kvctl.extensions.simulated_cluster.tasks import Signal

__tracebackhide__ = True


class _SimulatedThread:
    """The task of a started thread, and the threads that wait for its end."""

    def __init__(self, parent: Actor, thread: threading.Thread) -> None:
        run, process, main = parent.run, parent.process, thread.run
        self._joiners: list[Signal] = []

        def run_thread() -> None:
            actor_of(run).think()
            with suppress(SystemExit):
                main()

        # The thread's own name usually contains a number that differs on replay.
        target = getattr(getattr(thread, "_target", None), "__name__", type(thread).__name__)
        name = f"{process.name}/{'pool' if target == '_worker' else target.strip('<>_')}"
        if count := sum(f"{task.name}#".startswith(f"{name}#") for task in process.tasks):
            name += f"#{count + 1}"
        self.task = run.spawn(name, run_thread, process, self._wake_joiners).task
        with current_actor.holding(None):
            vars(thread)["_started"] = threading.Event()  # `start` must really wait for this.
            self.task.adopt(thread)

    def join(self, actor: Actor, timeout_s: float = math.inf) -> None:
        if not self.task.done:
            self._joiners.append(Signal(actor.run.clock))
            self._joiners[-1].wait(max(timeout_s, 0))

    def _wake_joiners(self) -> None:
        for joiner in self._joiners:
            joiner.notify()


def _start(start: Function, actor: Actor, thread: threading.Thread) -> None:
    actor.task.raise_if_crashed()
    if thread.ident is not None:
        raise RuntimeError("threads can only be started once")
    vars(thread)["_kvctl_thread"] = simulated = _SimulatedThread(actor, thread)
    if not thread.daemon:
        actor.process.before_exit.append(lambda: simulated.join(actor))


def _join(
    join: Function, actor: Actor, thread: threading.Thread, timeout: float | None = None
) -> None:
    simulated = vars(thread).get("_kvctl_thread")
    if simulated is None or simulated.task is actor.task:
        join(thread, timeout)
    else:
        simulated.join(actor, math.inf if timeout is None else timeout)


def _is_alive(is_alive: Callable[..., bool], actor: Actor, thread: threading.Thread) -> bool:
    simulated = vars(thread).get("_kvctl_thread")
    return is_alive(thread) if simulated is None else not simulated.task.done


def _use_own_pool(
    method: Function, actor: Actor, pool: ThreadPoolExecutor, /, *arguments: Any, **options: Any
) -> Any:
    def create() -> ThreadPoolExecutor:
        own = copy.copy(pool)
        vars(own).update(
            _work_queue=queue.SimpleQueue(),
            _idle_semaphore=threading.Semaphore(0),
            _shutdown_lock=threading.Lock(),
            _threads=set(),
        )
        actor.process.before_exit.insert(0, pool.shutdown)  # Before its threads are joined.
        return own

    return method(actor.process.own(pool, create), *arguments, **options)


def _submit(submit: Function, actor: Actor, /, *arguments: Any, **options: Any) -> Any:
    """Fail the run at the function's exit if the job has raised an exception that nothing read."""
    future = _use_own_pool(submit, actor, *arguments, **options)

    def check() -> None:
        error = future._exception
        is_unread = isinstance(error, Exception) and "_kvctl_is_read" not in vars(future)
        if is_unread and not actor.tolerates(error):
            actor.run.fail(actor, error, locate_error(error))
        elif is_unread:
            actor.run.record_silent_error(actor, "had a pool job that ended", error)

    actor.process.after_exit.append(check)
    return future


def _mark_read(actor: Actor, future: Future[Any], /, *_: object, **__: object) -> None:
    vars(future)["_kvctl_is_read"] = True


def _number_future(actor: Actor, future: Future[Any]) -> None:
    """Give a future the same position in a set on replay, as in `as_completed`."""
    vars(future)["_kvctl_hash"] = next(actor.process.own(Future, itertools.count))


def _hash_future(future: Future[Any]) -> int:
    return int(vars(future).get("_kvctl_hash", object.__hash__(future)))


@contextmanager
def simulated_threads() -> Iterator[None]:
    """Install the replacements for threads, pools and locks."""
    with simulated_locks(), ExitStack() as stack:
        for name, wrapper in ("start", _start), ("join", _join), ("is_alive", _is_alive):
            stack.enter_context(wrap(threading.Thread, name, wrapper))
        stack.enter_context(wrap(ThreadPoolExecutor, "submit", _submit))
        stack.enter_context(wrap(ThreadPoolExecutor, "shutdown", _use_own_pool))
        for name in "result", "exception", "cancel":  # After an error, `map` cancels the rest.
            stack.enter_context(observe(Future, name, _mark_read))
        stack.enter_context(observe(Future, "__init__", _number_future))
        stack.enter_context(mock.patch.object(Future, "__hash__", _hash_future))
        yield
