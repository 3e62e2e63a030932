"""The JSON objects in a stream, however its writer has laid them out.

    {"key":"a","value":"1"}          one a line: JSON Lines
    {
      "key": "a",                    over several lines, as `jq` writes them
      "value": "1"
    }
    [{"key":"a","value":"1"},        in an array, of any size
     {"key":"b","value":"2"},]

Objects follow one another; commas and brackets between them say nothing more. So they are read one
by one, and memory is bounded by the largest of them. Lines that end with a carriage return, marks
at the start of files that were joined, and other encodings of Unicode are no obstacle.

**Damage stays where it is.** An object ends with its last bracket. One that lacks a bracket would
take all that follows for its own; it ends where a line begins as it did, with as many blanks before
the bracket. In a list such a line may also be an item, as where nothing is indented: then it counts
only if the object turns out to have no end. What belongs to no object is told too, line by line.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator
from functools import partial
from itertools import chain
from typing import IO

import msgspec

from kvctl_node.config.parsing import UNREADABLE, mended_json, unicode_encoding

PIECE_BYTES = 16 * 1024 * 1024
"""At most so much of a line is read at once."""

Text = tuple[int, bytes | None]
"""The number of the line where it begins, and its bytes unless there are too many."""

UNCLOSED = b"["
"""The text that stands for an array whose end never came."""

_BETWEEN = re.compile(rb"(?:[\s,\]}\x1e]|\xef\xbb\xbf|\[(?=\s*(?:[{\]]|\Z)))*")
"""What may stand between two objects: also the mark of JSON text sequences, which `jq --seq`
writes, and what is left of a damaged one."""
_TOKEN = re.compile(
    rb'"[^"\\\n]*+(?:\\.[^"\\\n]*+)*+(?P<closed>"?)|[][{}]|\n(?P<indent>[ \t]*),?(?={)'
)
"""A string, a bracket, or the beginning of a line that may be that of the next object."""
_OPENS = {b"{": 1, b"}": -1}
_OPENS_LIST = {b"[": 1, b"]": -1}
_whole = msgspec.json.Decoder(msgspec.Raw)


def json_texts(stream: IO[bytes], *, bytes_max: int, whole: bool = False) -> Iterator[Text]:
    """Every object, and every line that belongs to none; None for what is longer than `bytes_max`.

    An object that lacks little to be JSON is given as such (`mended_json`). If the stream has to be
    `whole` and ends between the objects of an array, the last text is `UNCLOSED`. Raises
    `ForeignEncodingError` if it is no text, and `UnicodeDecodeError` if it is damaged UTF-16 or
    UTF-32.
    """
    held = _Held(bytes_max)
    number = 1
    for piece in _pieces(stream, min(PIECE_BYTES, bytes_max + 1)):
        if held.is_empty and piece.startswith(b"{") and _is_whole(piece):
            yield number, piece
        else:
            held.add(piece, number)
            yield from held.texts()
        number += piece.count(b"\n")
    yield from held.texts(is_end=True)
    if whole and held.arrays:
        yield held.first_array_line, UNCLOSED


def _pieces(stream: IO[bytes], bytes_max: int) -> Iterator[bytes]:
    """The lines in UTF-8, long ones in pieces. What ends a line may come with the next one."""
    first = stream.readline(bytes_max)
    encoding = unicode_encoding(first[:8])
    pieces = chain([first], iter(partial(stream.readline, bytes_max), b""))
    if not encoding:
        return pieces
    return (text.encode() for text in codecs.iterdecode(pieces, encoding))


def _is_whole(text: bytes) -> bool:
    try:
        _whole.decode(text)
    except UNREADABLE:
        return False
    return True


class _Held:
    """What was read and not yet given on: the beginning of an object, as a rule."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._bytes = bytearray()
        self._line = 1
        """Where it begins, and the blanks before it."""
        self._indent = b""
        self._skips_line = False
        """After a text that was too long."""
        self._scanned = 0
        """So much of the object is known, and how many brackets are open there."""
        self._open = self._open_lists = 0
        self._end_if_damaged = 0
        """The first line in it that began as it did, and was taken for an item of a list."""
        self.arrays = self.first_array_line = 0
        """How many arrays are open around the objects, and where the outermost begins."""

    @property
    def is_empty(self) -> bool:
        return not self._bytes and not self._skips_line

    def add(self, piece: bytes, line: int) -> None:
        """More of the stream, which begins in this line."""
        if self._skips_line:
            _, ending, piece = piece.partition(b"\n")
            self._skips_line = not ending
            line += 1
        if not self._bytes:
            self._line = line
        self._bytes += piece

    def texts(self, *, is_end: bool = False) -> Iterator[Text]:
        """All that is complete by now; at the end of the stream, everything."""
        while True:
            if not self._scanned:
                self._drop_between()
            if not self._bytes:
                return
            size = len(self._bytes)
            end = self._end() if self._bytes.startswith(b"{") else self._bytes.find(b"\n") + 1
            if not end and (is_end or size > self._bytes_max):
                end = self._end_if_damaged or size
                self._skips_line = not self._bytes.endswith(b"\n", 0, end)
            if not end:
                return
            line, text = self._line, bytes(self._bytes[:end])
            self._drop(end)
            if not text.rstrip().endswith(b"}"):
                self.arrays = 0  # the closing bracket may be in it, and it is told anyway
            if len(text.rstrip(b"\r\n")) > self._bytes_max:
                yield line, None
            else:
                yield line, text if _is_whole(text) else mended_json(text)

    def _drop_between(self) -> None:
        """Go on to the next object, or whatever it is."""
        match = _BETWEEN.match(self._bytes)
        between = match[0] if match else b""
        if not self.arrays:
            self.first_array_line = self._line + between.partition(b"[")[0].count(b"\n")
        self.arrays = max(0, self.arrays + between.count(b"[") - between.count(b"]"))
        self._drop(len(between))

    def _drop(self, end: int) -> None:
        """Something else begins there."""
        before = self._bytes[:end]
        self._line += before.count(b"\n")
        blanks = bytes(before[before.rfind(b"\n") + 1 :])
        self._indent = b"" if blanks.strip(b" \t") else blanks
        del self._bytes[:end]
        self._scanned = self._open = self._open_lists = self._end_if_damaged = 0

    def _end(self) -> int:
        """Where the object ends, or the next one begins; 0 if that is not yet known."""
        for token in _TOKEN.finditer(self._bytes, self._scanned):
            if token["closed"] == b"" and self._bytes.find(b"\n", token.end()) < 0:
                return 0  # the rest of the string is still to come
            if token["indent"] == self._indent:
                self._end_if_damaged = self._end_if_damaged or token.start() + 1
                before = self._bytes[self._scanned - 1 : token.end()].rstrip()
                if self._open_lists <= 0 or not before.endswith((b"[", b",")):
                    return self._end_if_damaged
            self._open += _OPENS.get(token[0], 0)
            self._open_lists += _OPENS_LIST.get(token[0], 0)
            self._scanned = token.end()
            if not self._open:
                return self._scanned
        return 0
