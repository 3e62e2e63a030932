"""`kvctl up --fg`, which runs a cluster for the duration of the command.

The nodes are detached processes as usual. The command waits instead of returning, and stops the
nodes on Ctrl-C, on SIGTERM or if it fails. It exits if another command stops the cluster. After a
failure, it stops the cluster only if it created or started it.
"""

from __future__ import annotations

import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from types import FrameType

from kvctl.errors import ClusterNotFoundError
from kvctl_node.errors import StoreError

_POLL_INTERVAL_S = 0.5


def run_in_foreground(
    *, up: Callable[[], None], is_up: Callable[[], bool], down: Callable[[], object]
) -> None:
    """Call `up`, wait while the cluster is running, then call `down`. Use the main thread only.

    Returns only if another command stops the cluster. Raises `KeyboardInterrupt` when interrupted
    (exit code 130), and any error from `up`.
    """
    before, is_unchanged = _running_state(is_up), False
    with interrupt_on_termination():
        try:
            up()
            while is_up():
                time.sleep(_POLL_INTERVAL_S)
        except ClusterNotFoundError:
            return  # another command purged the cluster
        except StoreError:
            is_unchanged = _running_state(is_up) == before
            raise
        finally:
            # Ignore signals, so that a second Ctrl-C cannot leave some nodes running.
            numbers = signal.SIGINT, signal.SIGTERM, signal.SIGHUP
            with _handle_signals(signal.SIG_IGN, *numbers), suppress(ClusterNotFoundError):
                if not is_unchanged:
                    down()


def _running_state(is_up: Callable[[], bool]) -> bool | None:
    """Return whether the cluster is running, or None if it does not exist."""
    try:
        return is_up()
    except ClusterNotFoundError:
        return None


def interrupt_on_termination() -> AbstractContextManager[None]:
    """Return a context manager in which SIGTERM and SIGHUP raise `KeyboardInterrupt`."""
    return _handle_signals(_interrupt, signal.SIGTERM, signal.SIGHUP)


def _interrupt(number: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt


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
