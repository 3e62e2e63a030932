"""Handling of SIGTERM, SIGINT and `RELOAD_SIGNAL`, which wake the event loop and ask it to stop.

A signal handler can run between any two bytecodes, so it only sets a flag. The interpreter also
writes a byte to the wakeup socket, which makes the poller return. The signal alone would not do
that, because an interrupted poll is retried (PEP 475).
"""

import signal
import socket
from types import FrameType, TracebackType

RELOAD_SIGNAL = signal.SIGUSR1
"""Asks the node to close everything and pause, and to start again when it is resumed."""
_STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT, RELOAD_SIGNAL)


def pause_process() -> None:
    """Stop this process with SIGSTOP, and return once it has been resumed."""
    signal.raise_signal(signal.SIGSTOP)


class StopSignal:
    """A context manager that sets `requested` on any of the signals. Main thread only."""

    def __init__(self) -> None:
        self.requested = False
        self.reloads = False
        """Whether the only signal so far is `RELOAD_SIGNAL`."""
        self._reader, self._writer = socket.socketpair()
        self._reader.setblocking(False)
        self._writer.setblocking(False)

    @property
    def descriptor(self) -> int:
        """A file descriptor that becomes readable when a signal arrives."""
        return self._reader.fileno()

    def __enter__(self) -> StopSignal:
        self._previous_descriptor = signal.set_wakeup_fd(self._writer.fileno())
        self._previous_handlers = [
            signal.signal(signum, self._on_signal) for signum in _STOP_SIGNALS
        ]
        return self

    def __exit__(
        self,
        _kind: type[BaseException] | None,
        _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        for signum, handler in zip(_STOP_SIGNALS, self._previous_handlers, strict=True):
            signal.signal(signum, handler)
        signal.set_wakeup_fd(self._previous_descriptor)
        self._reader.close()
        self._writer.close()

    def _on_signal(self, number: int, _frame: FrameType | None) -> None:
        self.reloads = number == RELOAD_SIGNAL and (self.reloads or not self.requested)
        self.requested = True
