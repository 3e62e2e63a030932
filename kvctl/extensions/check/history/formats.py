"""Splitting of a history file into entries. The content, not the name, selects JSON or EDN.

In both formats, entries follow one another or form an array. An incomplete last line is ignored
because it means that the writer was killed.
"""

import re
from io import BytesIO
from typing import IO, Any

import msgspec

from kvctl.extensions.check.history.edn import EdnError, read_edn_entries
from kvctl.extensions.check.history.validation import HistoryError, Problem
from kvctl.schemas.history import HistoryLine
from kvctl.text.json_stream import split_json_stream
from kvctl.text.memory_guard import MemoryGuard
from kvctl.text.sizes import format_size
from kvctl_node.config.parsing import DECODE_ERRORS, describe_decode_error, normalize_text

Entry = tuple[int, Any]
"""The line on which an entry starts, and its content: plain data or a complete `HistoryLine`."""

ENTRY_BYTES_MAX = 256 * 1024 * 1024
_READ_BYTES = 64 * 1024

FORMAT_HINT = (
    'record each operation as {"process": 0, "type": "invoke", "f": "write", "key": "k1", '
    '"value": "1"} or the same map in EDN, followed by an entry of type ok, fail or info'
)
_FIRST_KEY = re.compile(
    rb"""^[ \t]*;.*
    | (?P<json> \{\s*"[^"\n]*"\s*:\s*(?:["\d\[{-]|true|false|null|NaN) )
    | (?P<edn> \{(?:[\s,]|;.*)*+(?::\w|"[^"\n]*"\s+\S) )""",
    re.VERBOSE | re.MULTILINE,
)
"""An EDN comment, or the start of a JSON object or an EDN map."""
_EMPTY = re.compile(rb"(?:\s|;.*|\[\s*\]|\(\s*\))*+")


def read_content(stream: IO[bytes]) -> bytes:
    """Read a history of any length, but raise `HistoryError` at an entry that does not end.

    An entire history may be on one line, so the limit applies to the distance between closing
    braces, which end the entries in both formats.
    """
    content = BytesIO()
    unclosed_bytes = 0
    while chunk := stream.read(_READ_BYTES):
        unclosed_bytes = 0 if b"}" in chunk else unclosed_bytes + len(chunk)
        if unclosed_bytes > ENTRY_BYTES_MAX:
            problem = f"an entry in the history is larger than {format_size(ENTRY_BYTES_MAX)}"
            raise HistoryError([problem], hint=FORMAT_HINT)
        content.write(chunk)
    return content.getvalue()


def read_entries(content: bytes) -> tuple[list[Entry], list[Problem]]:
    """Return the entries of a history and its syntax errors.

    Raise `HistoryError` if the content is neither JSON nor EDN.
    """
    try:
        text = normalize_text(content)
    except DECODE_ERRORS as error:
        raise HistoryError([f"cannot read the history: {error}"]) from error
    for match in _FIRST_KEY.finditer(text):
        if match["json"]:
            return _json_entries(text)
        if match["edn"]:
            return _edn_entries(text.decode("utf-8", "backslashreplace"))
    if _EMPTY.fullmatch(text):
        return [], []
    raise HistoryError(["the input is not a JSON or EDN history"], hint=FORMAT_HINT)


def _json_entries(content: bytes) -> tuple[list[Entry], list[Problem]]:
    decoder = msgspec.json.Decoder(HistoryLine)
    memory = MemoryGuard()
    entries: list[Entry] = []
    problems = []
    last = b""
    for number, text in split_json_stream(BytesIO(content), bytes_max=len(content)):
        assert text is not None, "an entry cannot be longer than the input"
        last = text
        memory.before_decoding(text)
        try:
            try:
                entries.append((number, decoder.decode(text)))
            except msgspec.ValidationError:
                entries.append((number, msgspec.json.decode(text)))
        except DECODE_ERRORS as error:
            problems.append(Problem(number, "invalid JSON", describe_decode_error(error, text)))
    if entries and problems and not content.endswith(b"\n") and _is_truncated(last):
        problems.pop()
    return entries, problems


def _is_truncated(text: bytes) -> bool:
    try:
        msgspec.json.decode(text)
    except DECODE_ERRORS as error:
        return "truncated" in str(error)
    return False


def _edn_entries(text: str) -> tuple[list[Entry], list[Problem]]:
    """Read EDN entries up to the first syntax error.

    After an error, it is impossible to tell where the next entry starts.
    """
    entries: list[Entry] = []
    try:
        for entry in read_edn_entries(text):
            entries.append(entry)  # Appending keeps the entries that precede an error.
    except EdnError as error:
        is_alone_on_last_line = bool(entries) and entries[-1][0] < error.line > text.count("\n")
        if not (error.is_truncated and is_alone_on_last_line):
            return entries, [Problem(error.line, "invalid EDN", str(error))]
    return entries, []
