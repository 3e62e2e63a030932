r"""An incremental parser for commands in the Redis serialization protocol (RESP2 and RESP3).

    *2\r\n$3\r\nGET\r\n$6\r\nuser:1\r\n      an array of bulk strings, sent by programs
    GET user:1\r\n                            an inline command, typed by people
    SET user:1 "two words"\r\n               quoting works as in redis-cli

A frame can arrive in any number of chunks. A frame that violates the protocol or a limit raises
`FrameError`. Nothing after it can be parsed, so the connection must be closed.

Programs usually send many complete commands together, so the fast path splits the input at line
endings. If every piece has the length declared on the preceding line, no argument contains a line
ending and the split is valid. All other input is parsed one argument at a time, which is slower.

hiredis is faster, but parsing is a small part of a request, and it enforces no limits and cannot
parse inline commands. The redis-py parser is tied to its own sockets.

Source: redis.io, Redis serialization protocol specification.
"""

import re
from collections.abc import Iterator
from typing import Final

from kvctl_node.causality.crdt import INTEGER_MAX, INTEGER_MIN, parse_integer
from kvctl_node.errors import InvalidRequestError

NOT_AN_INTEGER: Final = "value is not an integer or out of range"
ARGUMENTS_MAX: Final = 1024 * 1024
ARGUMENT_BYTES_MAX: Final = 16 * 1024 * 1024
"""Larger than any valid value, so that an oversized value gets an error that reports its size."""
LINE_BYTES_MAX: Final = 64 * 1024
UNAUTHENTICATED_ARGUMENTS_MAX: Final = 10
UNAUTHENTICATED_BYTES_MAX: Final = 16 * 1024
"""The limits that apply before a client authenticates."""
_DIGITS_MAX = 10
_ARGUMENT_DIGITS_MAX = 20
_END = b"\r\n"
_COUNTS = {b"*%d" % count: count for count in range(1, 17)}
"""The array headers that the fast path recognizes, mapped to their argument counts."""
_SIZES = [b"$%d" % size for size in range(1025)]
"""Precomputed bulk string headers by length, because a lookup is faster than formatting."""
_ARRAY, _BULK = ord("*"), ord("$")
_INLINE_ARGUMENT = re.compile(
    rb"""\s*+ ([^\s"']*+) (?: "((?:[^"\\]|\\.)*+)" | '((?:[^'\\]|\\'|\\(?!'))*+)' )? (?=\s|\Z)""",
    re.VERBOSE | re.DOTALL,
)
"""Matches one argument of an inline command, which may end in a quoted section."""
_ESCAPE = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|(.))", re.DOTALL)
_CONTROLS = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


class FrameError(Exception):
    """The input is not a valid command. The message gives the reason."""


class RespParser:
    """A parser that converts bytes to commands, which are lists of arguments led by the name."""

    def __init__(self) -> None:
        self.trusted = True
        """True if the client is authenticated, so that the regular limits apply."""
        self._buffer = b""
        self._offset = 0
        self._arguments: list[bytes] = []
        self._missing = 0
        """The number of arguments of the current command that have yet to arrive."""

    def read(self, data: bytes) -> Iterator[list[bytes]]:
        """Yield the commands that `data` completes, with [] for an empty command.

        Raise `FrameError` on invalid input. Exhaust the iterator before calling `read` again. HOT
        PATH.
        """
        if not self._missing and not self._buffer:
            pieces = data.split(_END)
            begin, last = 0, len(pieces) - 1
            while (count := _COUNTS.get(pieces[begin])) is not None:
                end = begin + 2 * count + 1
                arguments = pieces[begin + 2 : end : 2]
                sizes = [
                    _SIZES[size] if (size := len(argument)) <= 1024 else b"$%d" % size
                    for argument in arguments
                ]
                if end > last or pieces[begin + 1 : end : 2] != sizes:
                    break
                begin = end
                yield arguments
            data = pieces[last] if begin == last else _END.join(pieces[begin:])
        self._buffer = self._buffer[self._offset :] + data
        self._offset = 0
        while (command := self._next_command()) is not None:
            yield command
        if self._offset == len(self._buffer):
            self._buffer = b""
            self._offset = 0

    def _next_command(self) -> list[bytes] | None:
        """Return the next command, or None if it is incomplete."""
        buffer = self._buffer
        if not self._missing:
            if self._offset >= len(buffer):
                return None
            if buffer[self._offset] != _ARRAY:
                return self._next_inline_command()
            count = self._read_argument_count()
            if count is None:
                return None
            if not count:
                return []
            self._missing, self._arguments = count, []
        while self._missing:
            before = self._offset
            if before >= len(buffer):
                return None
            if buffer[before] != _BULK:
                raise FrameError(f"expected '$', got {buffer[before : before + 1]!r}")
            size = self._read_length("the argument length")
            if size is None:
                return None
            if size > (ARGUMENT_BYTES_MAX if self.trusted else UNAUTHENTICATED_BYTES_MAX):
                raise FrameError(f"argument is too large ({size} bytes)")
            start = self._offset
            end = start + size
            if len(buffer) < end + 2:
                self._offset = before
                return None
            if buffer[end : end + 2] != _END:
                raise FrameError("argument is longer than its declared length")
            self._arguments.append(buffer[start:end])
            self._offset = end + 2
            self._missing -= 1
        return self._arguments

    def _read_argument_count(self) -> int | None:
        """Parse and check a command's first line. Return None if the line is incomplete."""
        count = self._read_length("the argument count")
        count_max = ARGUMENTS_MAX if self.trusted else UNAUTHENTICATED_ARGUMENTS_MAX
        if count is not None and count > count_max:
            raise FrameError(f"too many arguments ({count}; the limit is {count_max})")
        return count

    def _read_length(self, what: str) -> int | None:
        """Parse the number after a line's type byte. Return None if the line is incomplete."""
        start = self._offset + 1
        end = self._buffer.find(_END, start, start + _DIGITS_MAX + 2)
        if end < 0:
            if len(self._buffer) - start >= _DIGITS_MAX + 2:
                raise FrameError(f"{what} is not a number")
            return None
        digits = self._buffer[start:end]
        if not digits.isdigit():
            raise FrameError(f"{what} is not a number: {digits!r}")
        self._offset = end + 2
        return int(digits)

    def _next_inline_command(self) -> list[bytes] | None:
        end = self._buffer.find(b"\n", self._offset, self._offset + LINE_BYTES_MAX)
        if end < 0:
            if len(self._buffer) - self._offset >= LINE_BYTES_MAX:
                raise FrameError("inline command is too long")
            return None
        arguments = _split_inline(self._buffer[self._offset : end])
        self._offset = end + 1
        if arguments and (arguments[-1].startswith(b"HTTP/") or arguments[0].lower() == b"host:"):
            # A web page can make a browser send an HTTP request with commands in its body.
            raise FrameError("received an HTTP request on the Redis port")
        return arguments


def parse_int(argument: bytes) -> int:
    """Parse a signed 64-bit integer in canonical form, or raise `InvalidRequestError`."""
    number = parse_integer(argument)
    if number is None or not INTEGER_MIN <= number <= INTEGER_MAX:
        raise InvalidRequestError(NOT_AN_INTEGER)
    return number


def parse_uint(argument: bytes) -> int:
    """Parse a non-negative integer. Return -1 if it is invalid or too long for Redis."""
    return int(argument) if argument.isdigit() and len(argument) <= _ARGUMENT_DIGITS_MAX else -1


def split_script_arguments(arguments: list[bytes]) -> tuple[list[bytes], list[bytes]]:
    """Return the KEYS and ARGV of an EVAL or EVALSHA, or raise `InvalidRequestError`."""
    count, words = parse_int(arguments[2]), arguments[3:]
    if count < 0:
        raise InvalidRequestError("Number of keys can't be negative")
    if count > len(words):
        raise InvalidRequestError("Number of keys can't be greater than number of args")
    return words[:count], words[count:]


def _split_inline(line: bytes) -> list[bytes]:
    """Split an inline command. Raise `FrameError` if a quote is unclosed or closes mid-argument."""
    if b'"' not in line and b"'" not in line:
        return line.split()
    line, offset = line.strip(), 0
    arguments = []
    while offset < len(line):
        match = _INLINE_ARGUMENT.match(line, offset)
        if match is None:
            raise FrameError("unbalanced quotes in request")
        plain, double, single = match.groups(b"")
        arguments.append(plain + _ESCAPE.sub(_unescape, double) + single.replace(b"\\'", b"'"))
        offset = match.end()
    return arguments


def _unescape(match: re.Match[bytes]) -> bytes:
    digits, letter = match.groups()
    return bytes.fromhex(digits.decode()) if digits else _CONTROLS.get(letter, letter)
