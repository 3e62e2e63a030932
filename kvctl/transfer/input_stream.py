"""Reading of a file or pipe as UTF-8 chunks, without waiting for more input than is available."""

from __future__ import annotations

import codecs
import io
import select
from collections.abc import Callable, Iterator
from itertools import chain
from typing import IO, Any

from kvctl.text.escaping import shell_join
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
ENCODING_HINT = "specify the input's encoding, such as --encoding windows-1252"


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


def as_utf8(chunks: Iterator[bytes], encoding: str | None, file: str) -> Iterator[bytes]:
    """Transcode the input to UTF-8.

    A Unicode encoding detected from the first bytes takes precedence over `encoding`.
    UTF-8 input is not validated, so that an invalid byte affects only one record. Raise
    `InvalidRequestError` if the input is not text or cannot be decoded.
    """
    start = b""
    while len(start) < _SIGNATURE_BYTES and (chunk := next(chunks, b"")):
        start += chunk
    try:
        encoding = detect_text_encoding(start[:8]) or encoding
    except ForeignEncodingError as error:
        raise _not_text_error(error.encoding, start, file) from error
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


def _not_text_error(kind: str, start: bytes, file: str) -> InvalidRequestError:
    if any(part in start for part in (b"[Content_Types].xml", b"xl/", b"opendocument.spread")):
        return InvalidRequestError(
            "the input is a spreadsheet, not text", hint="save the sheet as CSV and load that file"
        )
    argv = _DECOMPRESSORS[kind].split() + [file] * (file != "-")
    return InvalidRequestError(
        f"the input is {kind}, not UTF-8 text",
        hint=f"decompress it first: `{shell_join(*argv)} | kvctl load`",
    )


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
