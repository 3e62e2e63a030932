"""The opening of the standard streams, which then read all input and write all output, or fail.

A descriptor shares its `O_NONBLOCK` flag with other processes, and any of them can set the flag at
any time, as Node.js does when a program first uses `process.stdin`. Python's own streams then take
a pause in the input for its end, and drop output or raise an error when a pipe is full. Clearing
the flag would not last, and would block the other process. These streams wait instead.
"""

import io
import os
import select
import sys
from collections.abc import Buffer


class BlockingFile(io.FileIO):
    """A file that waits until it is ready, whatever its mode, and never writes only a part."""

    # The versions in `FileIO` bypass `readinto`.
    read = io.RawIOBase.read  # type: ignore[assignment]
    readall = io.RawIOBase.readall

    def readinto(self, buffer: Buffer, /) -> int:
        while (count := super().readinto(buffer)) is None:
            select.select([self], [], [])
        return count

    def write(self, data: Buffer, /) -> int:
        whole = rest = memoryview(data).cast("B")
        while rest:
            if (count := super().write(rest)) is None:
                select.select([], [self], [])
            else:
                rest = rest[count:]
        return len(whole)


def open_standard_streams() -> None:
    """Replace Python's standard streams with ones that are built on `BlockingFile`."""
    for descriptor, name in enumerate(("stdin", "stdout", "stderr")):
        original = getattr(sys, name) or _reserve(descriptor)
        original.flush()
        file = BlockingFile(descriptor, "w" if descriptor else "r", closefd=False)
        file.name = f"<{name}>"
        stream = io.TextIOWrapper(
            # After a Ctrl-C inside `write`, a `BufferedWriter` would write the same data again.
            file if descriptor else io.BufferedReader(file),
            encoding=original.encoding,
            errors=original.errors,
            newline="\n",
            line_buffering=original.line_buffering,
            write_through=original.write_through,
        )
        setattr(sys, name, stream)
        setattr(sys, f"__{name}__", stream)  # Textual uses these.


def _reserve(descriptor: int) -> io.TextIOWrapper:
    """Reserve the descriptor of a stream that the parent process closed, and return a stream.

    Otherwise the next file or socket would reuse the descriptor and receive output meant for
    stdout. /dev/null is opened in the wrong direction, so reading stdin or writing stdout fails. A
    closed stream is therefore not mistaken for empty input or for delivered output.
    """
    opened = os.open(os.devnull, os.O_RDONLY if descriptor == 1 else os.O_WRONLY)
    if opened != descriptor:
        os.dup2(opened, descriptor)
        os.close(opened)
    return open(descriptor, encoding="utf-8", errors="surrogateescape", closefd=False)
