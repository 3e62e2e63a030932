"""Postponing signals until the end of a short critical section."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType


@contextmanager
def defer_signal(number: signal.Signals) -> Iterator[None]:
    """Deliver the signal after the block, if it arrives during it.

    A signal mask is not enough, since any other thread would receive the signal. Only the main
    thread can install a handler, so this has no effect in other threads.
    """
    previous = signal.getsignal(number)
    if previous is None or threading.current_thread() is not threading.main_thread():
        yield
        return
    frames: list[FrameType | None] = []
    signal.signal(number, lambda _, frame: frames.append(frame))
    try:
        yield
    finally:
        signal.signal(number, previous)
        if frames and callable(previous):
            previous(number, frames[0])
        elif frames:
            signal.raise_signal(number)
