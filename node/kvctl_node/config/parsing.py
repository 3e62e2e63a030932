"""Documents that people and other programs wrote: JSON and TOML, and what can be wrong with them.

People's editors, spreadsheets and scripts write the same content in many ways. What can only mean
one thing is read: other encodings of Unicode, any ends of lines, commas after the last element, NaN
where there is no value, and whole numbers written as `3.0` or `"3"`.

So read a document by `read_json` or `read_toml`, and catch `UNREADABLE`: everything they raise on
broken syntax, a wrong shape, bytes that are no text, and nesting too deep. `why_unreadable` puts
each of them into words, and `unknown_names` says what a name with a typo was meant to be.

    try:
        document = read_json(data, decoder)
    except UNREADABLE as error:
        raise ConfigError(f"{path} is no document: {why_unreadable(error, data)}.") from error

A stream of many documents is `kvctl.text.json_stream`.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TypeVar

import msgspec

T = TypeVar("T")


class ForeignEncodingError(ValueError):
    """The bytes are not text: `encoding` says what they are."""

    def __init__(self, encoding: str) -> None:
        super().__init__(f"the input is {encoding}, not plain text")
        self.encoding = encoding


UNREADABLE = (msgspec.DecodeError, UnicodeDecodeError, RecursionError, ForeignEncodingError)
"""What `plain_text` and the decoders of msgspec raise on bytes they cannot read."""

BYTE_ORDER_MARK = b"\xef\xbb\xbf"
_STARTS = (
    # UTF-32 first: its mark begins with that of UTF-16.
    (b"\xff\xfe\0\0", "UTF-32"),
    (b"\0\0\xfe\xff", "UTF-32"),
    (b"\xff\xfe", "UTF-16"),
    (b"\xfe\xff", "UTF-16"),
    (b"\x1f\x8b", "compressed with gzip"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd"),
    (b"BZh", "compressed with bzip2"),
    (b"\xfd7zXZ\0", "compressed with xz"),
    (b"PK\x03\x04", "a zip archive"),
)
_ZEROS = {(1, 2, 3): "UTF-32LE", (0, 1, 2): "UTF-32BE", (1, 3): "UTF-16LE", (0, 2): "UTF-16BE"}
"""Which of the first four bytes are zero, where two characters of ASCII begin the text."""
_NOT_JSON = re.compile(rb'("[^"\\]*(?:\\.[^"\\]*)*")|,(?=\s*[}\]])|\bNaN\b', re.DOTALL)
_LINE = re.compile(r"\(at line (\d+), column \d+\)$")
_LOOKALIKES = {"\u00a0": "a non-breaking space"} | dict.fromkeys("“”„‘’«»", "a typographic quote")
_INVALID = re.compile(r"invalid character \(byte (\d+)\)$")
_ESCAPE = re.compile(rb"\\(?:u([0-9a-fA-F]{4})|.)", re.DOTALL)


def foreign_encoding(start: bytes) -> str:
    """What bytes that begin so are: `UTF-16`, `UTF-16LE`, `compressed with gzip`; "" for UTF-8.

    UTF-16 without a mark, hence named with its order, gives itself away by ASCII's zero bytes.
    """
    for mark, name in _STARTS:
        if start.startswith(mark):
            return name
    zeros = tuple(at for at, byte in enumerate(start[:4]) if byte == 0)
    return _ZEROS.get(zeros, "")


def unicode_encoding(start: bytes) -> str:
    """The encoding of text that begins so, "" for UTF-8. Raises `ForeignEncodingError`."""
    encoding = foreign_encoding(start)
    if encoding and not encoding.startswith("UTF"):
        raise ForeignEncodingError(encoding)
    return encoding


def plain_text(data: bytes) -> bytes:
    """The text in UTF-8, without a byte order mark, and with ends of lines that TOML knows.

    Raises `ForeignEncodingError` and `UnicodeDecodeError`.
    """
    encoding = unicode_encoding(data[:8])
    if encoding:
        data = data.decode(encoding).encode()
    if b"\n" not in data:
        data = data.replace(b"\r", b"\n")
    return data.removeprefix(BYTE_ORDER_MARK)


def mended_json(text: bytes) -> bytes:
    """JSON without commas before a closing bracket, and with null for Python's NaN: no value."""
    return _NOT_JSON.sub(lambda match: match[1] or (b"null" if match[0] == b"NaN" else b""), text)


def read_json(data: bytes, decoder: msgspec.json.Decoder[T]) -> T:
    """The document that this decoder makes of JSON. Raises one of `UNREADABLE`."""
    text = plain_text(data)
    try:
        return decoder.decode(text)
    except msgspec.DecodeError as error:
        lenient = msgspec.json.Decoder(decoder.type, strict=False)
        return _second_try(lambda: lenient.decode(mended_json(text)), error)


def read_toml(data: bytes, type: type[T]) -> T:
    """A document of this type in TOML. Raises one of `UNREADABLE`."""
    text = plain_text(data)
    try:
        return msgspec.toml.decode(text, type=type)
    except msgspec.DecodeError as error:
        return _second_try(lambda: msgspec.toml.decode(text, type=type, strict=False), error)


def _second_try(read: Callable[[], T], error: msgspec.DecodeError) -> T:
    """What can be read after all. Raises the first error, which is about what was written."""
    try:
        return read()
    except msgspec.DecodeError:
        raise error from None


def why_unreadable(error: BaseException, data: bytes) -> str:
    """A clause for people: what is wrong with the data a decoder raised `error` about."""
    if isinstance(error, RecursionError):
        return "the input is nested too deeply"
    if isinstance(error, ForeignEncodingError):
        return str(error)
    if isinstance(error, UnicodeDecodeError):
        return f"invalid UTF-8 (byte {error.object[error.start]:#04x})"
    try:
        data.decode()
    except UnicodeDecodeError as wrong:  # some versions of msgspec do not say where
        return f"invalid UTF-8 (byte {data[wrong.start]:#04x})"
    if has_lone_surrogate(data):
        return "a string contains an unpaired Unicode surrogate"
    if not data.strip():
        return "the input is empty"
    return f"{error}{_what_is_there(str(error), data)}"


def _what_is_there(told: str, data: bytes) -> str:
    """What the data has at the place that an error of a decoder tells, if that helps."""
    place = _INVALID.search(told)
    if place:
        there = data[int(place[1]) :][:20].decode(errors="replace").splitlines()
        return f": {there[0]!r}" if there else ""
    line = _LINE.search(told)
    if line:
        lines = plain_text(data).decode().splitlines()
        for character in lines[int(line[1]) - 1]:
            if character in _LOOKALIKES:
                return (
                    f": {character!r} is {_LOOKALIKES[character]}, probably pasted from a web page"
                )
    return ""


def has_lone_surrogate(data: bytes) -> bool:
    r"""Whether JSON text escapes half of a surrogate pair: `\ud83d` without the `\ude00` after it.

    The decoder reports one at the end of a text as data that is cut off.
    """
    high_ended_at = -1
    for escape in _ESCAPE.finditer(data):
        code = int(escape[1], 16) if escape[1] else 0
        is_low = 0xDC00 <= code <= 0xDFFF
        is_second = is_low and escape.start() == high_ended_at
        if (is_low or high_ended_at >= 0) and not is_second:
            return True
        high_ended_at = escape.end() if 0xD800 <= code <= 0xDBFF else -1
    return high_ended_at >= 0
