"""A splitter that extracts the JSON objects from a stream, regardless of their layout.

    {"key":"a","value":"1"}          one per line (JSON Lines)
    {
      "key": "a",                    pretty-printed, as by `jq`
      "value": "1"
    }
    [{"key":"a","value":"1"},        in an array of any size
     {"key":"b","value":"2"},]

Commas and brackets between objects are ignored. Objects are read one at a time, so memory use is
bounded by the largest object. CRLF line endings, byte order marks from concatenated files, UTF-16
and UTF-32 are all accepted.

**A malformed object does not affect the objects after it.** An object normally ends at its closing
brace. If that brace is missing, the object ends at the next line that opens a brace at the same
indentation. Inside a list, such a line could also be a list item (for example in unindented input),
so it is used as the boundary only if the object is never closed. Text outside any object is yielded
too, one line at a time.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator
from functools import partial
from itertools import chain
from typing import IO

import msgspec

from kvctl_node.config.parsing import DECODE_ERRORS, detect_text_encoding, repair_json

CHUNK_BYTES_MAX = 16 * 1024 * 1024
"""The maximum number of bytes of a line to read in one call."""

Fragment = tuple[int, bytes | None]
"""The starting line number and bytes of a fragment of input. The bytes are None if oversized."""

UNCLOSED = b"["
"""The sentinel fragment that reports an unterminated array."""

_SEPARATORS = re.compile(rb"(?:[\s,\]}\x1e]++|\xef\xbb\xbf|\[(?=\s*(?:[{\]]|\Z))){1,1000}")
"""Matches what can appear between objects. This includes the record separator that `jq --seq`
writes and the stray closing brackets of a malformed object. The repetition is bounded because each
one takes memory in the regular expression engine.
"""
_TOKEN = re.compile(
    rb'"[^"\\\n]*+(?:\\.[^"\\\n]*+)*+(?P<closed>"?)|[][{}]|\n(?P<indent>[ \t]*),?(?={)'
)
"""Matches a string, a bracket, or the start of a line that may begin the next object."""
_BRACE_DEPTH = {b"{": 1, b"}": -1}
_BRACKET_DEPTH = {b"[": 1, b"]": -1}
_raw_decoder = msgspec.json.Decoder(msgspec.Raw)


def split_json_stream(
    stream: IO[bytes], *, bytes_max: int, require_complete: bool = False
) -> Iterator[Fragment]:
    """Yield each JSON object in the stream, and each line that is outside any object.

    A fragment longer than `bytes_max` is yielded with None in place of its bytes. An object that is
    almost valid JSON is repaired with `repair_json`. If `require_complete` is true and the stream
    ends between the objects of an array, the last fragment is `UNCLOSED`.

    Raises `ForeignEncodingError` if the stream is not text, and `UnicodeDecodeError` if it is
    invalid UTF-16 or UTF-32.
    """
    buffer = _FragmentBuffer(bytes_max)
    line = 1
    for chunk in _read_chunks(stream, min(CHUNK_BYTES_MAX, bytes_max + 1)):
        if buffer.is_empty and chunk.startswith(b"{") and _is_valid_json(chunk):
            yield line, chunk
        else:
            buffer.add(chunk, line)
            yield from buffer.take_fragments()
        line += chunk.count(b"\n")
    yield from buffer.take_fragments(is_end=True)
    if require_complete and buffer.open_arrays:
        yield buffer.first_array_line, UNCLOSED


def _read_chunks(stream: IO[bytes], bytes_max: int) -> Iterator[bytes]:
    """Yield the stream's lines as UTF-8, splitting long lines into chunks.

    A line terminator may arrive at the start of the next chunk.
    """
    first = stream.readline(bytes_max)
    encoding = detect_text_encoding(first[:8])
    chunks = chain([first], iter(partial(stream.readline, bytes_max), b""))
    if not encoding:
        return chunks
    return (text.encode() for text in codecs.iterdecode(chunks, encoding))


def _is_valid_json(text: bytes) -> bool:
    try:
        _raw_decoder.decode(text)
    except DECODE_ERRORS:
        return False
    return True


class _FragmentBuffer:
    """Input that has been read but not yet yielded, usually the start of an object."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._bytes = bytearray()
        self._line = 1
        """The line number at which the buffer starts. `_indent` is the whitespace before that
        point.
        """
        self._indent = b""
        self._is_skipping_line = False
        """Whether the rest of the current line is being discarded after an oversized fragment."""
        self._scanned = 0
        """The number of bytes scanned so far. The nesting depths below refer to this offset."""
        self._brace_depth = self._bracket_depth = 0
        self._recovery_end = 0
        """Where to end the object if it is never closed: the offset of the first line that opens a
        brace at the object's indentation but was treated as a list item.
        """
        self.open_arrays = self.first_array_line = 0
        """The number of open top-level arrays, and the line on which the outermost one starts."""

    @property
    def is_empty(self) -> bool:
        return not self._bytes and not self._is_skipping_line

    def add(self, chunk: bytes, line: int) -> None:
        """Append a chunk of input that starts on the given line."""
        if self._is_skipping_line:
            _, ending, chunk = chunk.partition(b"\n")
            self._is_skipping_line = not ending
            line += 1
        if not self._bytes:
            self._line = line
        self._bytes += chunk

    def take_fragments(self, *, is_end: bool = False) -> Iterator[Fragment]:
        """Remove and yield the complete fragments, or all remaining input if `is_end` is true."""
        while True:
            if not self._scanned:
                self._skip_separators()
            if not self._bytes:
                return
            size = len(self._bytes)
            end = (
                self._find_object_end()
                if self._bytes.startswith(b"{")
                else self._bytes.find(b"\n") + 1
            )
            if not end and (is_end or size > self._bytes_max):
                end = self._recovery_end or size
                self._is_skipping_line = not self._bytes.endswith(b"\n", 0, end)
            if not end:
                return
            line, text = self._line, bytes(self._bytes[:end])
            self._drop(end)
            if not text.rstrip().endswith(b"}"):
                self.open_arrays = (
                    0  # The fragment may hold the closing bracket, and is reported anyway.
                )
            if len(text.rstrip(b"\r\n")) > self._bytes_max:
                yield line, None
            else:
                yield line, text if _is_valid_json(text) else repair_json(text)

    def _skip_separators(self) -> None:
        """Discard separators up to the next fragment, tracking array brackets along the way."""
        end = 0
        while match := _SEPARATORS.match(self._bytes, end):
            end = match.end()
        separators = self._bytes[:end]
        if not self.open_arrays:
            self.first_array_line = self._line + separators.partition(b"[")[0].count(b"\n")
        self.open_arrays = max(
            0, self.open_arrays + separators.count(b"[") - separators.count(b"]")
        )
        self._drop(len(separators))

    def _drop(self, end: int) -> None:
        """Discard the first `end` bytes and reset the scanner for the next fragment."""
        dropped = self._bytes[:end]
        self._line += dropped.count(b"\n")
        indent = bytes(dropped[dropped.rfind(b"\n") + 1 :])
        self._indent = b"" if indent.strip(b" \t") else indent
        del self._bytes[:end]
        self._scanned = self._brace_depth = self._bracket_depth = self._recovery_end = 0

    def _find_object_end(self) -> int:
        """Return the offset at which the current object ends or the next one starts.

        Return 0 if neither is known yet.
        """
        for token in _TOKEN.finditer(self._bytes, self._scanned):
            if token["closed"] == b"" and self._bytes.find(b"\n", token.end()) < 0:
                return 0  # The rest of the string has not been read yet.
            if token["indent"] == self._indent:
                self._recovery_end = self._recovery_end or token.start() + 1
                before = self._bytes[self._scanned - 1 : token.end()].rstrip()
                if self._bracket_depth <= 0 or not before.endswith((b"[", b",")):
                    return self._recovery_end
            self._brace_depth += _BRACE_DEPTH.get(token[0], 0)
            self._bracket_depth += _BRACKET_DEPTH.get(token[0], 0)
            self._scanned = token.end()
            if not self._brace_depth:
                return self._scanned
        return 0
