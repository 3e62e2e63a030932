"""Export of a dashboard replay as an asciicast, which asciinema plays in a terminal or web page.

A cast has a header line, followed by one line per chunk of output:

    {"version": 2, "width": 120, "height": 35, ...}
    [0.0, "o", "..."]                elapsed seconds and terminal output
    [1.25, "o", "..."]

The dashboard plays the recording on a hidden pseudo-terminal, whose output is captured. The cast
therefore has the same colors and characters as the dashboard, and takes as long to create as to
play.

The format follows asciinema's asciicast v2 specification.
"""

import codecs
import json
import os
import select
import subprocess
import termios
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import IO, Final

from kvctl.errors import OutputError

WIDTH: Final = 120
HEIGHT: Final = 35
LAST_FRAME_S: Final = 1.0
"""How long the last frame is held, in seconds."""
_START_TIMEOUT_S: Final = 30.0
_EXIT_TIMEOUT_S: Final = 5.0
_READ_BYTES: Final = 64 * 1024
_TERMINAL_VARIABLES: Final = frozenset(("COLUMNS", "LINES", "NO_COLOR"))


def write_cast(out: IO[str], command: Sequence[str], *, seconds: float, title: str) -> int:
    """Capture `command` for `seconds` after its first output, and return the number of events.

    Raise `OutputError` if the dashboard exits early.
    """
    header = {
        "version": 2,
        "width": WIDTH,
        "height": HEIGHT,
        "timestamp": int(time.time()),
        "title": title,
        "env": {"TERM": "xterm-256color"},
    }
    out.write(json.dumps(header) + "\n")
    decode = codecs.getincrementaldecoder("utf-8")("replace").decode
    event_count, started_s, deadline_s = 0, 0.0, time.monotonic() + _START_TIMEOUT_S
    with _hidden_terminal(command) as terminal:
        while (remaining_s := deadline_s - time.monotonic()) > 0:
            if not select.select([terminal], [], [], remaining_s)[0]:
                break
            try:
                data = os.read(terminal, _READ_BYTES)
            except OSError:  # Linux raises this when the other end is closed
                data = b""
            if not data:
                raise OutputError("the replay exited early; see the cast file for its output")
            now_s = time.monotonic()
            if not event_count:
                started_s, deadline_s = now_s, now_s + seconds + LAST_FRAME_S
            event_count += 1
            event = [round(now_s - started_s, 6), "o", decode(data)]
            out.write(json.dumps(event, ensure_ascii=False) + "\n")
    return event_count


@contextmanager
def _hidden_terminal(command: Sequence[str]) -> Iterator[int]:
    """Run `command` on a pseudo-terminal and yield the master end. Stop the command on exit."""
    master, slave = os.openpty()
    termios.tcsetwinsize(slave, (HEIGHT, WIDTH))
    environment = {
        name: text for name, text in os.environ.items() if name not in _TERMINAL_VARIABLES
    }
    process = subprocess.Popen(
        command,
        stdin=slave,
        stdout=slave,
        stderr=slave,
        start_new_session=True,
        env={**environment, "TERM": "xterm-256color", "COLORTERM": "truecolor"},
    )
    os.close(slave)
    try:
        yield master
    finally:
        process.terminate()
        try:
            process.wait(_EXIT_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        os.close(master)
