"""Tests that streamed output survives short writes and pipes that several commands share."""

import io
import select
import sys

import pytest

from kvctl.terminal.output import Output

LINES = [f"key{number}\t{'v' * (number % 200)}" for number in range(1000)]


class UnbufferedPipe(io.RawIOBase):
    """Standard output under `PYTHONUNBUFFERED`, which accepts at most `write_bytes_max` at a time.

    A real write is cut short like this when the process is suspended, or the disk fills up.
    """

    def __init__(self, write_bytes_max: int) -> None:
        self._write_bytes_max = write_bytes_max
        self.writes: list[bytes] = []

    def writable(self) -> bool:
        return True

    def write(self, data) -> int:
        self.writes.append(bytes(data[: self._write_bytes_max]))
        return len(self.writes[-1])


def writes_of_batch(lines: list[str], write_bytes_max: int = sys.maxsize) -> list[bytes]:
    pipe = UnbufferedPipe(write_bytes_max)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "stdout", io.TextIOWrapper(pipe, write_through=True))
        out = Output(None)
        with out.batched():
            for line in lines:
                out.line(line)
    return pipe.writes


def test_batch_is_written_as_whole_lines_that_a_pipe_keeps_together() -> None:
    """Otherwise, `(kvctl dump a & kvctl dump b) | gzip` would mix parts of different records."""
    writes = writes_of_batch(LINES)
    assert b"".join(writes).decode().splitlines() == LINES
    assert all(data.endswith(b"\n") for data in writes)
    assert max(map(len, writes)) <= select.PIPE_BUF
    assert len(writes) < len(LINES) / 2


def test_short_write_loses_no_output() -> None:
    lines = [*LINES[:10], "long" * select.PIPE_BUF, *LINES[10:]]
    writes = writes_of_batch(lines, write_bytes_max=select.PIPE_BUF)
    assert b"".join(writes).decode().splitlines() == lines
