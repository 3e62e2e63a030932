"""Just enough of the CQL native protocol, versions 3 to 5, to count an application's statements.

A message is a 9-byte header and a body. After the handshake, version 5 wraps messages in segments
with checksums: one segment holds several small messages, or part of a large one. A *frame* here is
the smallest run of bytes that can be dropped without corrupting the stream: a bare message, a
segment of whole messages, or all segments of a large message.

Anything else, such as TLS, passes through unchanged, and is never counted.
"""

import re
import struct
from collections.abc import Iterator
from typing import NamedTuple

_HEADER = struct.Struct(">BBhBI")
"""The version, flags, stream ID, opcode and body length of a message."""
_STARTUP, _READY, _AUTHENTICATE, _QUERY, _EXECUTE, _BATCH = 0x01, 0x02, 0x03, 0x07, 0x0A, 0x0D
_COMPRESSED = 0x01
_BODY_BYTES_MAX = 256 << 20
_LENGTH_BITS = 17
_SEGMENT_BYTES_MAX = (1 << _LENGTH_BITS) - 1
_HEADER_CRC_BYTES, _PAYLOAD_CRC_BYTES = 3, 4
_DRIVER_QUERY = re.compile(
    rb"""\s*(USE\s|SELECT\s[^']*?\sFROM\s+"?system(_(virtual_)?schema|_traces)?"?\.)""",
    re.IGNORECASE,
)
"""The queries with which drivers set up a connection and refresh their metadata."""


class _Message(NamedTuple):
    flags: int
    stream: int
    opcode: int
    body: bytes
    """The body, or the start of a large one."""


class _Segment(NamedTuple):
    payload: slice[int, int, None]
    original_bytes: int
    """The payload's size before compression, or 0 if it is not compressed."""
    is_self_contained: bool


class CqlFraming:
    """The framing of both directions of one connection, which it must see from the start."""

    def __init__(self) -> None:
        self._buffers = bytearray(), bytearray()
        self._is_ready = self._is_opaque = self._has_segments = self._uses_lz4 = False

    def split(self, data: bytes, *, is_reply: bool) -> list[bytes]:
        """Return the frames that `data` completes. HOT PATH."""
        buffer, frames = self._buffers[is_reply], []
        buffer += data
        while buffer and (size := self._frame_size(buffer)) <= len(buffer):
            frames.append(bytes(buffer[:size]))
            del buffer[:size]
            if not (self._is_ready or self._is_opaque):
                self._follow_handshake(frames[-1])
        return frames

    @property
    def is_countable(self) -> bool:
        """Whether the frames of the next `split` can be inspected."""
        return self._is_ready and not self._is_opaque

    def streams(self, frame: bytes) -> set[int]:
        """Return the stream IDs of a frame's messages."""
        return {message.stream for message in self._messages(frame)}

    def statements(self, frame: bytes) -> set[int]:
        """Return the stream IDs of the application's statements in a request frame."""
        return {message.stream for message in self._messages(frame) if self._is_statement(message)}

    def _is_statement(self, message: _Message) -> bool:
        if message.opcode != _QUERY:
            return message.opcode in (_EXECUTE, _BATCH)
        body = message.body
        if message.flags & _COMPRESSED and self._uses_lz4 and not self._has_segments:
            body = decompress_lz4(body[4:], _SEGMENT_BYTES_MAX)
        return not _DRIVER_QUERY.match(body[4 : 4 + int.from_bytes(body[:4])])

    def _follow_handshake(self, frame: bytes) -> None:
        version, _, _, opcode, _ = _HEADER.unpack_from(frame)
        if opcode == _STARTUP:
            self._uses_lz4 = b"compression\x00\x03lz4" in frame.lower()
        elif opcode in (_READY, _AUTHENTICATE):
            self._is_ready, self._has_segments = True, version & 0x7F == 5

    def _frame_size(self, buffer: bytearray) -> int:
        """Return the size of the first frame, or more than the buffer holds if it is incomplete."""
        if self._is_opaque:
            return len(buffer)
        if self._has_segments:
            size = self._segments_size(buffer)
        else:
            self._is_opaque = not 3 <= buffer[0] & 0x7F <= 5
            size = _message_size(buffer)
        self._is_opaque |= max(size, len(buffer)) > _BODY_BYTES_MAX
        return len(buffer) if self._is_opaque else size

    def _segments_size(self, buffer: bytearray) -> int:
        end = missing = 0
        while True:
            is_first, segment = not end, self._segment(buffer, end)
            end = segment.payload.stop + _PAYLOAD_CRC_BYTES
            if segment.is_self_contained or end > len(buffer):
                return end
            if is_first:
                missing = _message_size(_content(buffer, segment, _HEADER.size))
            missing -= segment.original_bytes or segment.payload.stop - segment.payload.start
            if missing <= 0:
                return end

    def _segment(self, data: bytes | bytearray, offset: int) -> _Segment:
        """Parse a segment's header. If that is incomplete, the payload lies beyond `data`."""
        crc_at = offset + (5 if self._uses_lz4 else 3)
        bits, size = divmod(int.from_bytes(data[offset:crc_at], "little"), 1 << _LENGTH_BITS)
        bits, original = divmod(bits, 1 << _LENGTH_BITS) if self._uses_lz4 else (bits, 0)
        start = crc_at + _HEADER_CRC_BYTES
        return _Segment(slice(start, start + size), original, bool(bits & 1))

    def _messages(self, frame: bytes) -> Iterator[_Message]:
        if self._has_segments:
            frame = _content(frame, self._segment(frame, 0), _SEGMENT_BYTES_MAX)
        offset = 0
        while (start := offset + _HEADER.size) <= len(frame):
            _, flags, stream, opcode, size = _HEADER.unpack_from(frame, offset)
            offset = start + size
            yield _Message(flags, stream, opcode, frame[start:offset])


def _message_size(data: bytes | bytearray) -> int:
    return _HEADER.size + int.from_bytes(data[5 : _HEADER.size])


def _content(data: bytes | bytearray, segment: _Segment, limit: int) -> bytes:
    payload = bytes(data[segment.payload])
    return decompress_lz4(payload, limit) if segment.original_bytes else payload


def decompress_lz4(block: bytes, limit: int) -> bytes:
    """Return up to `limit` bytes of an LZ4 block, stopping early if it is malformed.

    The `lz4` package is not an option: installing it makes the Python driver compress by default.
    """
    output, offset = bytearray(), 0

    def length(nibble: int) -> int:
        nonlocal offset
        has_more = nibble == 15
        while has_more and offset < len(block):
            nibble, has_more = nibble + block[offset], block[offset] == 255
            offset += 1
        return nibble

    while offset < len(block) and len(output) < limit:
        token, offset = block[offset], offset + 1
        literals = length(token >> 4)
        output += block[offset : offset + literals]
        offset += literals + 2
        distance = int.from_bytes(block[offset - 2 : offset], "little")
        if not 0 < distance <= len(output):
            break
        size, start = min(length(token & 15) + 4, limit), len(output) - distance
        output += (output[start : start + size] * (size // distance + 1))[:size]
    return bytes(output[:limit])
