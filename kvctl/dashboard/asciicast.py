"""Writes a replay of the dashboard as an asciicast, for asciinema in a terminal or a web page.

    {"version": 2, "width": 120, "height": 35, ...}
    [0.0, "o", "..."]                seconds, and the output to the terminal
    [1.25, "o", "..."]

The dashboard plays the recording on a hidden terminal, and its output is kept. So the cast has the
same colours and characters, and making it takes as long as playing it.

Source: asciinema's description of the asciicast format, version 2.
"""

from __future__ import annotations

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
STILL_S: Final = 1.0
"""How long the last picture stays, in seconds."""
_START_S: Final = 30.0
_LEAVE_S: Final = 5.0
_READ_BYTES: Final = 64 * 1024
_OF_THIS_TERMINAL: Final = frozenset(("COLUMNS", "LINES", "NO_COLOR"))


def write_cast(out: IO[str], command: Sequence[str], *, seconds: float, title: str) -> int:
    """Run a dashboard for `seconds` after its first picture. Returns the number of events written.

    Raises `OutputError` if the dashboard ends early.
    """
    head = {
        "version": 2,
        "width": WIDTH,
        "height": HEIGHT,
        "timestamp": int(time.time()),
        "title": title,
        "env": {"TERM": "xterm-256color"},
    }
    out.write(json.dumps(head) + "\n")
    decode = codecs.getincrementaldecoder("utf-8")("replace").decode
    pieces, began_s, ends_s = 0, 0.0, time.monotonic() + _START_S
    with _hidden_terminal(command) as terminal:
        while (left_s := ends_s - time.monotonic()) > 0:
            if not select.select([terminal], [], [], left_s)[0]:
                break
            try:
                data = os.read(terminal, _READ_BYTES)
            except OSError:  # Linux raises it when the other side is closed
                data = b""
            if not data:
                raise OutputError("the replay exited early; see the cast file for its output")
            now_s = time.monotonic()
            if not pieces:
                began_s, ends_s = now_s, now_s + seconds + STILL_S
            pieces += 1
            piece = [round(now_s - began_s, 6), "o", decode(data)]
            out.write(json.dumps(piece, ensure_ascii=False) + "\n")
    return pieces


@contextmanager
def _hidden_terminal(command: Sequence[str]) -> Iterator[int]:
    """Run a command on a pseudo-terminal; gives its near end. The command ends with the block."""
    near, far = os.openpty()
    termios.tcsetwinsize(far, (HEIGHT, WIDTH))
    environment = {name: text for name, text in os.environ.items() if name not in _OF_THIS_TERMINAL}
    process = subprocess.Popen(
        command,
        stdin=far,
        stdout=far,
        stderr=far,
        start_new_session=True,
        env={**environment, "TERM": "xterm-256color", "COLORTERM": "truecolor"},
    )
    os.close(far)
    try:
        yield near
    finally:
        process.terminate()
        try:
            process.wait(_LEAVE_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        os.close(near)
