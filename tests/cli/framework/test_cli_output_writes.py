"""Tests that streamed output survives pipes that several commands share."""

import io
import select
import sys

import pytest

from kvctl.terminal.output import Output

LINES = [f"key{number}\t{'v' * (number % 200)}" for number in range(1000)]


class UnbufferedPipe(io.RawIOBase):
    """Standard output that records each write."""

    def __init__(self) -> None:
        self.writes: list[bytes] = []

    def writable(self) -> bool:
        return True

    def write(self, data) -> int:
        self.writes.append(bytes(data))
        return len(self.writes[-1])


def writes_of_batch(lines: list[str]) -> list[bytes]:
    pipe = UnbufferedPipe()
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
