"""Reading of a file or pipe as UTF-8 chunks, without waiting for more input than is available."""

from __future__ import annotations

import codecs
import io
import select
import zlib
from collections.abc import Callable, Iterator
from itertools import chain
from typing import IO, Any

from kvctl_node.config.parsing import ForeignEncodingError, detect_text_encoding
from kvctl_node.errors import InvalidRequestError

CHUNK_BYTES = 64 * 1024
IDLE_INTERVAL_S = 0.1
_SIGNATURE_BYTES = 6
"""The number of bytes needed to recognize a byte order mark or a compression format."""
_DECOMPRESSORS = {
    "compressed with gzip": "gzip -dc",
    "compressed with zstd": "zstd -dc",
    "compressed with bzip2": "bzip2 -dc",
    "compressed with xz": "xz -dc",
    "a zip archive": "unzip -p",
}
GZIP_SIGNATURE = b"\x1f\x8b"
_GZIP_WBITS = 16 + zlib.MAX_WBITS
_TAR_SIGNATURES, _TAR_SIGNATURE_OFFSET = (b"ustar\0", b"ustar  \0"), 257
ENCODING_HINT = "specify the input's encoding, such as --encoding windows-1252"


class PackedInputError(InvalidRequestError):
    """The input is compressed or archived in a format that another program has to unpack."""

    kind = "usage"

    def __init__(self, packing: str) -> None:
        super().__init__(f"the input is {packing}, not UTF-8 text", hint="decompress it first")
        self.command = _DECOMPRESSORS[packing].split()
        """The command that writes the content to stdout."""


def read_chunks(stream: IO[bytes], on_idle: Callable[[], None]) -> Iterator[bytes]:
    """Yield data as it arrives, and call `on_idle` repeatedly while none is available."""
    read = getattr(stream, "read1", stream.read)
    try:
        descriptors = [stream.fileno()]
    except io.UnsupportedOperation:  # An in-memory stream never blocks.
        descriptors = []
    while True:
        timeout_s = 0.0
        while descriptors and not select.select(descriptors, [], [], timeout_s)[0]:
            on_idle()
            timeout_s = IDLE_INTERVAL_S
        chunk = read(CHUNK_BYTES)
        if not chunk:
            return
        yield chunk


def _read_start(chunks: Iterator[bytes]) -> bytes:
    """Return enough chunks to hold a signature."""
    start = b""
    while len(start) < _SIGNATURE_BYTES and (chunk := next(chunks, b"")):
        start += chunk
    return start


def decompress(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Decompress the input if it is gzip. Raise `InvalidRequestError` if the data is corrupt."""
    start = _read_start(chunks)
    chunks = chain([start], chunks)
    return _gunzip(chunks) if start.startswith(GZIP_SIGNATURE) else chunks


def _gunzip(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Yield the content of each gzip member. Unlike `gzip.open`, never wait to fill a buffer."""
    hint = "load an intact copy of the file; reloading the same records is safe"
    member = zlib.decompressobj(_GZIP_WBITS)
    for chunk in chunks:
        data, content = chunk, b""
        while data or content:
            if member.eof:
                if not (data := data.lstrip(b"\0")):  # Zeros can pad the end of a file.
                    break
                member = zlib.decompressobj(_GZIP_WBITS)
            try:
                content = member.decompress(data, CHUNK_BYTES)
            except zlib.error as error:
                raise InvalidRequestError("the gzip data is corrupt", hint=hint) from error
            data = member.unused_data if member.eof else member.unconsumed_tail
            if content:
                yield content
    if not member.eof:
        raise InvalidRequestError("the gzip data is truncated", hint=hint)


def as_utf8(chunks: Iterator[bytes], encoding: str | None) -> Iterator[bytes]:
    """Transcode the input to UTF-8.

    A Unicode encoding detected from the first bytes takes precedence over `encoding`.
    UTF-8 input is not validated, so that an invalid byte affects only one record. Raise
    `InvalidRequestError` if the input is not text or cannot be decoded.
    """
    start = _read_start(chunks)
    if start.startswith(_TAR_SIGNATURES, _TAR_SIGNATURE_OFFSET):
        raise InvalidRequestError(
            "the input is a tar archive, not text", hint="extract it and load each file"
        )
    try:
        encoding = detect_text_encoding(start[:8]) or encoding
    except ForeignEncodingError as error:
        raise _not_text_error(error.encoding, start) from error
    if start.startswith(codecs.BOM_UTF8) or not encoding:
        yield from chain([start.removeprefix(codecs.BOM_UTF8)], chunks)
        return
    try:
        for text in codecs.iterdecode(chain([start], chunks), encoding):
            yield text.encode()
    except UnicodeError as error:
        raise InvalidRequestError(
            f"the input is not valid {encoding}", hint=ENCODING_HINT
        ) from error


def _not_text_error(kind: str, start: bytes) -> InvalidRequestError:
    if any(part in start for part in (b"[Content_Types].xml", b"xl/", b"opendocument.spread")):
        return InvalidRequestError(
            "the input is a spreadsheet, not text", hint="save the sheet as CSV and load that file"
        )
    return PackedInputError(kind)


def as_stream(chunks: Iterator[bytes]) -> io.BufferedReader:
    """Wrap `chunks` in a binary stream."""
    return io.BufferedReader(_ChunkReader(chunks), CHUNK_BYTES)


class _ChunkReader(io.RawIOBase):
    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = filter(None, chunks)
        self._rest = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        rest = self._rest or memoryview(next(self._chunks, b""))
        size = min(len(buffer), len(rest))
        buffer[:size], self._rest = rest[:size], rest[size:]
        return size
