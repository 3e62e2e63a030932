r"""Reads commands from a stream of bytes in the Redis protocol (RESP 2 and 3).

    *2\r\n$3\r\nGET\r\n$6\r\nuser:1\r\n      an array of bulk strings; programs send it
    GET user:1\r\n                            an inline command; people type it
    SET user:1 "two words"\r\n               quotes work as in redis-cli

A frame may arrive in any number of pieces. One that breaks the protocol or a limit raises
`FrameError`: nothing after it can be parsed, so the connection has to end.

Programs send many whole commands at once. These are split at line ends. If each piece has the
length that the line before it gives, no argument contains a line end. Everything else is parsed
argument by argument, which is slower.

hiredis is three times as fast, which would save 1 µs of 40 µs for a request, but it has no limits
and reads no inline commands. The parser of redis-py is tied to its sockets.

Source: redis.io, Redis serialization protocol specification.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

ARGUMENTS_MAX: Final = 65_536
ARGUMENT_BYTES_MAX: Final = 16 * 1024 * 1024
"""Larger than any valid value, so that the refusal of a larger one can name its size."""
LINE_BYTES_MAX: Final = 64 * 1024
STRANGER_ARGUMENTS_MAX: Final = 10
STRANGER_BYTES_MAX: Final = 16 * 1024
"""Limits before authentication."""
_DIGITS_MAX = 10
_ARGUMENT_DIGITS_MAX = 20
_END = b"\r\n"
_COUNTS = {b"*%d" % count: count for count in range(1, 17)}
"""The first lines of commands that the fast path reads."""
_SIZES = [b"$%d" % size for size in range(1025)]
"""The lines before arguments of these lengths; formatting them takes longer than a look."""
_ARRAY, _BULK = ord("*"), ord("$")
_WORD = re.compile(
    rb"""\s*+ ([^\s"']*+) (?: "((?:[^"\\]|\\.)*+)" | '((?:[^'\\]|\\'|\\(?!'))*+)' )? (?=\s|\Z)""",
    re.VERBOSE | re.DOTALL,
)
"""Of an inline command: it may end with a part in quotes."""
_ESCAPE = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|(.))", re.DOTALL)
_CONTROLS = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


class FrameError(Exception):
    """The bytes are not a command; the text says why."""


class RespParser:
    """Turns bytes into commands: lists of byte strings, the name first."""

    def __init__(self) -> None:
        self.trusted = True
        """Whether the client is authenticated, so that the full limits apply."""
        self._buffer = b""
        self._at = 0
        self._arguments: list[bytes] = []
        self._missing = 0
        """Arguments of the current command that have not arrived."""

    @property
    def is_amid_command(self) -> bool:
        """Whether a part of a command has arrived."""
        return self._missing > 0 or self._at < len(self._buffer)

    def read(self, data: bytes) -> Iterator[list[bytes]]:
        """The commands that these bytes complete; [] is an empty one. Raises `FrameError`.

        Use up one iterator before the next `read`. HOT PATH.
        """
        if not self._missing and not self._buffer:
            pieces = data.split(_END)
            begin, last = 0, len(pieces) - 1
            while (count := _COUNTS.get(pieces[begin])) is not None:
                end = begin + 2 * count + 1
                arguments = pieces[begin + 2 : end : 2]
                sizes = [
                    _SIZES[size] if (size := len(one)) <= 1024 else b"$%d" % size
                    for one in arguments
                ]
                if end > last or pieces[begin + 1 : end : 2] != sizes:
                    break
                begin = end
                yield arguments
            data = pieces[last] if begin == last else _END.join(pieces[begin:])
        self._buffer = self._buffer[self._at :] + data
        self._at = 0
        while (command := self._next_command()) is not None:
            yield command
        if self._at == len(self._buffer):
            self._buffer = b""
            self._at = 0

    def _next_command(self) -> list[bytes] | None:
        """The next command; None until it is complete."""
        buffer = self._buffer
        if not self._missing:
            if self._at >= len(buffer):
                return None
            if buffer[self._at] != _ARRAY:
                return self._next_line()
            count = self._number("the argument count")
            if count is None:
                return None
            if count > (ARGUMENTS_MAX if self.trusted else STRANGER_ARGUMENTS_MAX):
                raise FrameError(f"too many arguments ({count})")
            if not count:
                return []
            self._missing, self._arguments = count, []
        while self._missing:
            before = self._at
            if before >= len(buffer):
                return None
            if buffer[before] != _BULK:
                raise FrameError(f"expected '$', got {buffer[before : before + 1]!r}")
            size = self._number("the argument length")
            if size is None:
                return None
            if size > (ARGUMENT_BYTES_MAX if self.trusted else STRANGER_BYTES_MAX):
                raise FrameError(f"argument is too large ({size} bytes)")
            start = self._at
            end = start + size
            if len(buffer) < end + 2:
                self._at = before
                return None
            if buffer[end : end + 2] != _END:
                raise FrameError("argument is longer than its declared length")
            self._arguments.append(buffer[start:end])
            self._at = end + 2
            self._missing -= 1
        return self._arguments

    def _number(self, what: str) -> int | None:
        """The number after the first byte of a line; None until the line is complete."""
        start = self._at + 1
        end = self._buffer.find(_END, start, start + _DIGITS_MAX + 2)
        if end < 0:
            if len(self._buffer) - start >= _DIGITS_MAX + 2:
                raise FrameError(f"{what} is not a number")
            return None
        digits = self._buffer[start:end]
        if not digits.isdigit():
            raise FrameError(f"{what} is not a number: {digits!r}")
        self._at = end + 2
        return int(digits)

    def _next_line(self) -> list[bytes] | None:
        end = self._buffer.find(b"\n", self._at, self._at + LINE_BYTES_MAX)
        if end < 0:
            if len(self._buffer) - self._at >= LINE_BYTES_MAX:
                raise FrameError("inline command is too long")
            return None
        words = _words(self._buffer[self._at : end])
        self._at = end + 1
        if words and (words[-1].startswith(b"HTTP/") or words[0].lower() == b"host:"):
            # A web page can make a browser send HTTP here, with commands in the body.
            raise FrameError("received an HTTP request on the Redis port")
        return words


def number_in(word: bytes) -> int:
    """An argument as a number from 0 on; -1 if it is none, or too long for Redis."""
    return int(word) if word.isdigit() and len(word) <= _ARGUMENT_DIGITS_MAX else -1


def _words(line: bytes) -> list[bytes]:
    """The arguments in a line. Raises `FrameError` if a quote does not end, or ends in a word."""
    if b'"' not in line and b"'" not in line:
        return line.split()
    line, at = line.strip(), 0
    words = []
    while at < len(line):
        found = _WORD.match(line, at)
        if found is None:
            raise FrameError("unbalanced quotes in request")
        plain, double, single = found.groups(b"")
        words.append(plain + _ESCAPE.sub(_unescaped, double) + single.replace(b"\\'", b"'"))
        at = found.end()
    return words


def _unescaped(found: re.Match[bytes]) -> bytes:
    digits, letter = found.groups()
    return bytes.fromhex(digits.decode()) if digits else _CONTROLS.get(letter, letter)
