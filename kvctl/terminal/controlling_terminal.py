"""The terminal that kvctl shares with the programs that it runs, whatever its streams are."""

import os
from contextlib import suppress


class ControllingTerminal:
    """The process's terminal, if it has one, and the modes that it had when it was opened."""

    def __init__(self) -> None:
        import termios  # noqa: PLC0415 - not in a browser

        self._descriptor = -1
        self._modes = None
        with suppress(OSError, termios.error):  # There is no terminal, or it has been closed.
            self._descriptor = os.open(os.ctermid(), os.O_RDONLY)
            if self.is_foreground():
                self._modes = termios.tcgetattr(self._descriptor)

    def is_foreground(self) -> bool:
        """Return True if this process's group receives the keyboard's input and signals."""
        try:
            return os.tcgetpgrp(self._descriptor) == os.getpgrp()
        except OSError:
            return False

    def restore(self) -> None:
        """Restore the modes, which a program that was killed may have left raw."""
        import termios  # noqa: PLC0415 - not in a browser

        if self._modes is not None and self.is_foreground():
            with suppress(termios.error):  # The terminal has just been closed.
                termios.tcsetattr(self._descriptor, termios.TCSANOW, self._modes)

    def close(self) -> None:
        if self._descriptor >= 0:
            os.close(self._descriptor)
