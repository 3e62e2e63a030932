"""A cluster that lives as long as a command: `kvctl up --fg`.

The nodes are the same detached processes as ever; only this command waits instead of returning, and
stops them when it is told to end (ctrl-c, SIGTERM) or when it fails. If somebody else stops the
cluster, it ends by itself. A command that fails stops only a cluster that it has made or started.
"""

from __future__ import annotations

import signal
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from types import FrameType

from kvctl.errors import ClusterNotFoundError
from kvctl_node.errors import StoreError

_LOOK_S = 0.5


def run_in_foreground(
    *, up: Callable[[], None], is_up: Callable[[], bool], down: Callable[[], object]
) -> None:
    """`up`, wait while the cluster runs, `down`. Must run in the main thread.

    Raises `KeyboardInterrupt` when it was interrupted (exit code 130), and what `up` raises;
    returns only when the cluster was stopped from elsewhere.
    """
    before, is_as_before = _state(is_up), False
    with ended_like_interrupts():
        try:
            up()
            while is_up():
                time.sleep(_LOOK_S)
        except ClusterNotFoundError:
            return  # stopped and purged from elsewhere
        except StoreError:
            is_as_before = _state(is_up) == before
            raise
        finally:
            # An impatient second ctrl-c does not leave half of it running.
            numbers = signal.SIGINT, signal.SIGTERM, signal.SIGHUP
            with _signals(signal.SIG_IGN, *numbers), suppress(ClusterNotFoundError):
                if not is_as_before:
                    down()


def _state(is_up: Callable[[], bool]) -> bool | None:
    """Whether the cluster runs; None if there is none."""
    try:
        return is_up()
    except ClusterNotFoundError:
        return None


def ended_like_interrupts() -> AbstractContextManager[None]:
    """In the block SIGTERM, and SIGHUP from a closed terminal, raise `KeyboardInterrupt`."""
    return _signals(_interrupt, signal.SIGTERM, signal.SIGHUP)


def _interrupt(number: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt


@contextmanager
def _signals(
    handler: Callable[[int, FrameType | None], None] | signal.Handlers, *numbers: int
) -> Iterator[None]:
    before = {number: signal.signal(number, handler) for number in numbers}
    try:
        yield
    finally:
        for number, former in before.items():
            signal.signal(number, former)
