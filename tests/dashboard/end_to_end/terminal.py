"""A test terminal: a process on a pseudo-terminal, and an emulated screen for its output."""

import fcntl
import os
import pty
import select
import signal
import struct
import subprocess
import sys
import termios
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from types import TracebackType

import pyte

from tests.support.waiting import DEADLINE_S, wait_until

ROOT = Path(__file__).parents[3]
_IGNORED_VARIABLES = {"NO_COLOR", "COLUMNS", "LINES"}
"""Environment variables that describe the test runner's terminal instead of this one."""
_KEYBOARD_PROTOCOL = (b"\x1b[>25u", b"\x1b[>1u", b"\x1b[<u", b"\x1b[?2026$p", b"\x1b[?2048$p")
"""Escape sequences that pyte would print as text."""


class Screen(pyte.Screen):
    """A pyte screen that caches its rows, since the text is read more often than it changes."""

    def __init__(self, columns: int, rows: int) -> None:
        super().__init__(columns, rows)
        self._rows = [""] * rows
        self._stream = pyte.ByteStream(self)

    def feed(self, data: bytes) -> None:
        """Interpret a process's output."""
        for sequence in _KEYBOARD_PROTOCOL:
            data = data.replace(sequence, b"")
        self._stream.feed(data)

    @property
    def text(self) -> str:
        """The screen's text. The second cell of a wide character is empty."""
        for y in self.dirty.intersection(range(self.lines)):
            row = self.buffer[y]
            self._rows[y] = "".join([row[x].data for x in range(self.columns)]).rstrip()
        self.dirty.clear()
        return "\n".join(self._rows)


class Terminal:
    """A context manager that runs kvctl, or another program, on a pseudo-terminal.

    The process is killed on exit.
    """

    def __init__(
        self,
        arguments: Sequence[str],
        *,
        columns: int = 120,
        rows: int = 35,
        environment: Mapping[str, str] | None = None,
        program: Sequence[str] = (sys.executable, "-m", "kvctl"),
        folder: Path = ROOT,
    ) -> None:
        self.output = b""
        """Every byte the process wrote."""
        self._screen = Screen(columns, rows)
        self._master, slave = pty.openpty()
        fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))
        self.settings_before = termios.tcgetattr(slave)
        """The terminal attributes before the process started."""
        self._slave = slave
        self.process = subprocess.Popen(
            [*program, *arguments],
            stdin=slave,
            stdout=slave,
            stderr=slave,
            cwd=folder,
            start_new_session=True,
            env={
                **{
                    name: value
                    for name, value in os.environ.items()
                    if name not in _IGNORED_VARIABLES
                },
                "TERM": "xterm-256color",
                **(environment or {}),
            },
        )

    def __enter__(self) -> Terminal:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGKILL)
        self.process.wait(DEADLINE_S)
        os.close(self._master)
        os.close(self._slave)

    @property
    def settings(self) -> list[object]:
        """The current terminal attributes."""
        return list(termios.tcgetattr(self._slave))

    @property
    def text(self) -> str:
        """The screen's text."""
        return self._screen.text

    @property
    def colors(self) -> set[tuple[str, str]]:
        """The (foreground, background) pairs in use. `default` is the terminal's own color."""
        rows = [self._screen.buffer[y] for y in range(self._screen.lines)]
        return {(row[x].fg, row[x].bg) for row in rows for x in range(self._screen.columns)}

    def press(self, keys: str) -> None:
        """Send keystrokes to the process. A surrogate escape stands for a raw byte."""
        os.write(self._master, keys.encode(errors="surrogateescape"))

    def click(self, text: str, *, button: int = 0) -> None:
        """Wait for `text`, and click its lowest occurrence. Button 2 is the right one."""
        self.until(lambda screen: text in screen)
        lines = self.text.split("\n")
        y = max(y for y, line in enumerate(lines) if text in line)
        position = f"\x1b[<{button};{lines[y].index(text) + len(text) // 2 + 1};{y + 1}"
        self.press(f"{position}M{position}m")

    def resize(self, columns: int, rows: int) -> None:
        """Change the size of the window, which starts out blank."""
        self._screen = Screen(columns, rows)
        fcntl.ioctl(self._slave, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))
        self.process.send_signal(signal.SIGWINCH)

    def close_silently(self) -> None:
        """Close the terminal without a signal, as under a script that traps SIGHUP."""
        with Path(os.devnull).open("rb") as null:
            os.dup2(null.fileno(), self._master)

    def hang_up(self) -> None:
        """Close the terminal and send SIGHUP and SIGCONT, as closing its window does."""
        self.close_silently()
        self.process.send_signal(signal.SIGHUP)
        self.process.send_signal(signal.SIGCONT)

    def read(self, timeout_s: float) -> bool:
        """Read the process's output, waiting up to `timeout_s`. Return True if there was any.

        On macOS, the terminal of a process that has exited is always ready, and reads as empty.
        """
        ready, _, _ = select.select([self._master], [], [], timeout_s)
        data = os.read(self._master, 65536) if ready else b""
        self.output += data
        self._screen.feed(data)
        return bool(data)

    def until(self, condition: Callable[[str], object]) -> None:
        """Wait until the screen's text meets the condition. On timeout, fail with that text."""
        wait_until(
            lambda: condition(self.text),
            lambda: f"the screen, which shows\n{self.text}",
            pause=self.read,
        )

    def wait_for_exit(self) -> int:
        """Wait for the process to exit, and return its exit code."""
        wait_until(
            lambda: self.process.poll() is not None,
            lambda: f"the process to exit; the screen shows\n{self.text}",
            pause=self.read,
        )
        while self.read(0):
            pass
        return self.process.returncode
