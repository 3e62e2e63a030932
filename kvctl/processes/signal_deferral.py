"""Postponing signals until the end of a critical section."""

import signal
import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
"""The signals with which a user, a supervisor or a closed terminal ends a command."""


@contextmanager
def defer_signals(numbers: Iterable[int] = STOP_SIGNALS) -> Iterator[Sequence[int]]:
    """Yield the signals that arrive during the block, and deliver the first of them after it.

    A signal mask is not enough, since any other thread would receive the signal, and a child
    process would inherit the mask. An ignored signal stays ignored. Only the main thread can
    install a handler, so this has no effect in other threads.
    """
    received: list[int] = []
    previous = {}
    if threading.current_thread() is threading.main_thread():
        for number in numbers:
            if signal.getsignal(number) not in (signal.SIG_IGN, None):
                previous[number] = signal.signal(number, lambda number, _: received.append(number))
    try:
        yield received
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
        if received and callable(handler := previous[received[0]]):
            handler(received[0], None)  # An event loop would see a raised signal twice.
        elif received:
            signal.raise_signal(received[0])
