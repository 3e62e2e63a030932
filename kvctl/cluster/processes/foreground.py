"""`kvctl up --fg`, which runs a cluster for the duration of the command.

The nodes are detached processes as usual. The command waits instead of returning, and stops the
nodes on Ctrl-C, SIGTERM or SIGHUP. It exits if another command stops the cluster (see
`kvctl.processes.foreground_marker`), but not if nodes crash or restart. After a failure, it stops
the cluster only if it created or started it.
"""

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType

from kvctl.errors import ClusterNotFoundError, ContradictionError, LockedError, Terminated
from kvctl_node.errors import StoreError


def run_in_foreground(
    *,
    up: Callable[[], None],
    wait: Callable[[], None],
    is_up: Callable[[], bool],
    down: Callable[[], object],
) -> None:
    """Call `up`, and then `wait`, which returns when another command has stopped the cluster.

    Calls `down` before raising `KeyboardInterrupt` for a signal, or an error from `up`. Signals are
    handled only in the main thread.
    """
    before = _running_state(is_up)
    should_stop = True
    with interrupt_on_termination():
        try:
            up()
            wait()
            should_stop = False  # The cluster may already have been started again.
        except ClusterNotFoundError:
            should_stop = False  # Another command purged the cluster.
        except StoreError as error:
            should_stop = False
            if not isinstance(error, ContradictionError | LockedError):  # These change nothing.
                should_stop = _running_state(is_up) != before
            raise
        finally:
            # Ignore signals, so that a second Ctrl-C cannot leave some nodes running.
            numbers = signal.SIGINT, signal.SIGTERM, signal.SIGHUP
            with _handle_signals(signal.SIG_IGN, *numbers), suppress(ClusterNotFoundError):
                if should_stop:
                    down()


def _running_state(is_up: Callable[[], bool]) -> bool | None:
    """Return whether the cluster is running, or None if it does not exist."""
    try:
        return is_up()
    except ClusterNotFoundError:
        return None


@contextmanager
def interrupt_on_termination(*other_signals: int) -> Iterator[None]:
    """Make SIGTERM, SIGHUP and `other_signals` raise `Terminated` during the block.

    Only the first signal raises it, so that another cannot interrupt the cleanup: `timeout` signals
    both its child and its process group. A signal that is ignored, as under `nohup`, stays ignored.

    The block may handle it like Ctrl-C and raise `KeyboardInterrupt` later. The caller still
    receives `Terminated`.
    """
    received: int | None = None

    def terminate(number: int, frame: FrameType | None) -> None:
        nonlocal received
        if received is None:
            received = number
            raise Terminated(number)

    numbers = signal.SIGTERM, signal.SIGHUP, *other_signals
    handled = (number for number in numbers if signal.getsignal(number) is not signal.SIG_IGN)
    try:
        with _handle_signals(terminate, *handled):
            yield
    except KeyboardInterrupt as interrupt:
        if received is None:
            raise
        raise Terminated(received) from interrupt


def finish_cleanup(clean_up: Callable[[], object]) -> None:
    """Call an idempotent function, and call it again if `Terminated` interrupts it."""
    try:
        clean_up()
    except Terminated:
        clean_up()
        raise


@contextmanager
def _handle_signals(
    handler: Callable[[int, FrameType | None], None] | signal.Handlers, *numbers: int
) -> Iterator[None]:
    if threading.current_thread() is not threading.main_thread():
        numbers = ()  # Only the main thread can set handlers, and only it runs them.
    before = {number: signal.signal(number, handler) for number in numbers}
    try:
        yield
    finally:
        for number, former in before.items():
            signal.signal(number, former)
