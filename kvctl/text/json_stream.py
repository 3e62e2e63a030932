"""A splitter that extracts the JSON objects from a stream, regardless of their layout.

    {"key":"a","value":"1"}          one per line (JSON Lines)
    {
      "key": "a",                    pretty-printed, as by `jq`
      "value": "1"
    }
    [{"key":"a","value":"1"},        in an array of any size
     {"key":"b","value":"2"},]

Commas and brackets between objects are ignored. Objects are read one at a time, so memory use is
bounded by the largest object. The stream is UTF-8, and may have CRLF line endings and the byte
order marks of concatenated files.

**A malformed object does not affect the objects after it.** An object normally ends at its closing
brace. If that brace is missing, the object ends at the next line that opens a brace at the same
indentation. Inside a list, such a line could also be a list item (for example in unindented input),
so it is used as the boundary only if the object is never closed. Text outside any object is yielded
too, one line at a time.

**An oversized object is reported once.** If it spans several lines or is in an array, it is scanned
to its end without being kept, so that its members are not mistaken for objects of their own.
Otherwise, the rest of its line is skipped.
"""

import re
from collections.abc import Iterator
from functools import partial
from typing import IO

import msgspec

from kvctl_node.config.parsing import DECODE_ERRORS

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
_STRING_OR_NAN = re.compile(rb'(?s)("[^"\\]*+(?:\\.[^"\\]*+)*+"?)|\bNaN\b')
_INDENT = re.compile(rb"[ \t]*+")
_BRACE_DEPTH = {b"{": 1, b"}": -1}
_BRACKET_DEPTH = {b"[": 1, b"]": -1}
_raw_decoder = msgspec.json.Decoder(msgspec.Raw)


def split_json_stream(
    stream: IO[bytes], *, bytes_max: int, require_complete: bool = False
) -> Iterator[Fragment]:
    """Yield each JSON object in the stream, and each line that is outside any object.

    A fragment longer than `bytes_max` is yielded with None in place of its bytes. Python's `NaN`
    becomes `null`. If `require_complete` is true and the stream
    ends between the objects of an array, the last fragment is `UNCLOSED`.
    """
    buffer = _FragmentBuffer(bytes_max)
    line = 1
    for chunk in iter(partial(stream.readline, min(CHUNK_BYTES_MAX, bytes_max + 1)), b""):
        if buffer.is_empty and chunk.startswith(b"{") and _is_valid_json(chunk):
            yield line, chunk
        else:
            buffer.add(chunk, line)
            yield from buffer.take_fragments()
        line += chunk.count(b"\n")
    yield from buffer.take_fragments(is_end=True)
    if require_complete and buffer.open_arrays:
        yield buffer.first_array_line, UNCLOSED


def _is_valid_json(text: bytes) -> bool:
    try:
        _raw_decoder.decode(text)
    except DECODE_ERRORS:
        return False
    return True


def _is_truncated_json(text: bytearray) -> bool:
    """Return True if `text` is the valid start of a JSON value."""
    try:
        _raw_decoder.decode(text)
    except DECODE_ERRORS as error:
        return "truncated" in str(error)
    return False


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
        self._open_string_end = 0
        """The offset up to which the last string is known to be unterminated, or 0 if it is not."""
        self._is_oversized = False
        """Whether part of the current object has been discarded."""
        self._discarded_lines = 0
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
        # The decoder recognizes an unfinished line far faster than the scanner.
        is_unfinished = self._is_lone_object_line() and _is_truncated_json(self._bytes)
        while True:
            if not self._scanned:
                self._skip_separators()
            if not self._bytes:
                return
            end = 0 if is_unfinished else self._find_fragment_end()
            if not end and (is_end or len(self._bytes) > self._bytes_max):
                end = self._recovery_end or len(self._bytes)
                self._is_skipping_line = not self._bytes.endswith(b"\n", 0, end)
            if not end:
                return
            yield self._take(end)

    def _take(self, end: int) -> Fragment:
        """Remove and return the fragment that ends at this offset."""
        line, text = self._line, None
        if not self._is_oversized and end <= self._bytes_max + len(b"\r\n"):
            text = bytes(self._bytes[:end])
        if not (text or self._bytes[end - 1 : end]).rstrip().endswith(b"}"):
            # The fragment may hold the closing bracket, and is reported anyway.
            self.open_arrays = 0
        self._drop(end)
        if text is None or len(text.rstrip(b"\r\n")) > self._bytes_max:
            return line, None
        if b"NaN" in text:
            text = _STRING_OR_NAN.sub(lambda match: match[1] or b"null", text)
        return line, text

    def _find_fragment_end(self) -> int:
        """Return the offset at which the first fragment ends, or 0 if that is not known yet."""
        if not self._bytes.startswith(b"{"):
            return self._bytes.find(b"\n") + 1
        end = self._find_object_end()
        is_too_large = not end and len(self._bytes) > self._bytes_max
        if is_too_large and not self._recovery_end and not self._is_lone_object_line():
            self._discard_scanned()
        return end

    def _is_lone_object_line(self) -> bool:
        """Return True if the buffer starts an object outside any array, and has no line break."""
        if self.open_arrays or self._is_oversized:
            return False
        return self._bytes.startswith(b"{") and b"\n" not in self._bytes

    def _discard_scanned(self) -> None:
        """Shorten an oversized object to the few bytes that the scanner needs to continue."""
        self._is_oversized = True
        last = max(1, self._scanned - 1)
        self._discarded_lines += self._bytes.count(b"\n", 1, last)
        if self._open_string_end:
            quote = self._bytes.index(b'"', self._scanned)
            del self._bytes[quote + 1 : self._open_string_end]
            self._open_string_end = quote + 1 - (last - 1)
        del self._bytes[1:last]
        self._scanned -= last - 1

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
        self._line += self._bytes.count(b"\n", 0, end) + self._discarded_lines
        indent = _INDENT.fullmatch(self._bytes, self._bytes.rfind(b"\n", 0, end) + 1, end)
        self._indent = bytes(indent[0]) if indent else b""
        del self._bytes[:end]
        self._scanned = self._brace_depth = self._bracket_depth = self._recovery_end = 0
        self._open_string_end = self._discarded_lines = 0
        self._is_oversized = False

    def _find_object_end(self) -> int:
        """Return the offset at which the current object ends or the next one starts.

        Return 0 if neither is known yet.
        """
        if self._open_string_end and not self._has_string_ended():
            return 0
        for token in _TOKEN.finditer(self._bytes, self._scanned):
            if token["closed"] == b"" and self._bytes.find(b"\n", token.end()) < 0:
                self._open_string_end = token.end()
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
        # Do not search numbers again. Trailing separators may belong to the next token.
        self._scanned += len(self._bytes[self._scanned :].rstrip(b" \t\r\n,"))
        return 0

    def _has_string_ended(self) -> bool:
        """Search only the new input for the end of the open string, much faster than `_TOKEN`."""
        unescaped = self._bytes[self._open_string_end :].replace(b"\\\\", b"").replace(b'\\"', b"")
        if b'"' in unescaped or b"\n" in unescaped:
            self._open_string_end = 0
            return True
        self._open_string_end = len(self._bytes) - unescaped.endswith(b"\\")
        return False
