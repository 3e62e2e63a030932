"""Reading of a file or pipe as UTF-8 chunks, without waiting for more input than is available."""

import codecs
import io
import json
import re
import select
import zlib
from collections.abc import Callable, Iterator
from itertools import chain
from typing import IO, Any

from kvctl_node.errors import InvalidRequestError

CHUNK_BYTES = 64 * 1024
IDLE_INTERVAL_S = 0.1
_SIGNATURE_BYTES = 4
"""The number of bytes needed to recognize gzip or a Unicode encoding."""
GZIP_SIGNATURE = b"\x1f\x8b"
_GZIP_WBITS = 16 + zlib.MAX_WBITS
ENCODING_HINT = (
    "specify the input's encoding, such as --encoding windows-1252; if it is an archive or a "
    "spreadsheet, extract it or save it as CSV first"
)
_ARCHIVES = (
    (
        rb"(?s).{257}ustar(?:  )?\0",
        "a tar archive",
        "list its files with `tar -tf FILE` and load one with `tar -xOf FILE MEMBER | kvctl load`, "
        "or extract a backup with `tar -xf FILE` and run `kvctl restore DIR`",
    ),
    (
        rb"PK\x03\x04",
        "a zip archive or a spreadsheet",
        "run `unzip -p FILE MEMBER | kvctl load`, or save the spreadsheet as CSV",
    ),
    (rb"BZh[1-9]1AY&SY", "compressed with bzip2", "run `bzip2 -dc FILE | kvctl load`"),
    (rb"\xfd7zXZ\0", "compressed with xz", "run `xz -dc FILE | kvctl load`"),
    (rb"\x28\xb5\x2f\xfd", "compressed with zstd", "run `zstd -dc FILE | kvctl load`"),
)
"""The signature of each container that `load` does not open, its description, and a hint."""
_ARCHIVE_SIGNATURE_BYTES = 265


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


def reject_archives(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Yield the chunks, but raise `InvalidRequestError` once they show an archive's signature."""
    start = b""
    while len(start) < _ARCHIVE_SIGNATURE_BYTES and (chunk := next(chunks, None)) is not None:
        start += chunk
        for signature, description, hint in _ARCHIVES:
            if re.match(signature, start):
                raise InvalidRequestError(f"the input is {description}", hint=hint)
        yield chunk
    yield from chunks


def as_utf8(chunks: Iterator[bytes], encoding: str | None) -> Iterator[bytes]:
    """Transcode the input to UTF-8 from `encoding`, or else from the Unicode encoding that it has.

    UTF-8 is left for the readers to validate, so that an invalid byte affects only one record.
    Raise `InvalidRequestError` if any other encoding cannot be decoded.
    """
    start = _read_start(chunks)
    encoding = codecs.lookup(encoding or json.detect_encoding(start)).name
    chunks = chain([start], chunks)
    if not encoding.startswith("utf-8"):
        chunks = (text.encode() for text in codecs.iterdecode(chunks, encoding))
    try:
        yield next(chunks, b"").removeprefix(codecs.BOM_UTF8)
        yield from chunks
    except UnicodeError as error:
        raise InvalidRequestError(
            f"the input is not valid {encoding}", hint=ENCODING_HINT
        ) from error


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
