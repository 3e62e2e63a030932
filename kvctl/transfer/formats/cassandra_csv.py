r"""The CSV dialects of Cassandra's export tools, which write a quote in a cell as `\"`.

    value           cqlsh's COPY TO      DSBulk
    {"a":1,"b":2}   "{\"a\":1,\"b\":2}"  "{\"a\":1,\"b\":2}"
    say "hi"        say \"hi\"           "say \"hi\""
    C:\tmp          C:\\\\tmp            C:\tmp
    C:\tmp, D:      "C:\\\\tmp, D:"      "C:\\tmp, D:"
    a⏎b             a\\nb                "a⏎b"

cqlsh escapes a value twice: for display, and again in Python's CSV writer. DSBulk escapes once, and
only inside quotes. The same text can thus be valid in both, so the user has to name the tool.

Before Python 3.10, the CSV writer quoted a cell with a backslash instead of escaping it. Such a
cell is rejected if a newer cqlsh could not have written it.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from kvctl.transfer.formats.reader_types import CHARS_MAX, Line
from kvctl_node.errors import InvalidRequestError

DIALECTS = ("cqlsh", "dsbulk")
DIALECT_HINT = (
    "pass `--quoting cqlsh` for the output of cqlsh's COPY TO, or `--quoting dsbulk` for that of "
    "DSBulk"
)
_QUOTED_TEXT = re.compile(r'(?s)(?:[^"\\]++|\\.)*+')
_DSBULK_ESCAPE = re.compile(r'\\(["\\])')
_CQLSH_ESCAPE = re.compile(r'\\"|\\\\(?:\\\\|[nrt]|x[0-9a-f]{2})|\\')
"""Matches a complete escape, or else a backslash that does not start one."""
_CQLSH_CHARACTERS = {r"\"": '"', r"\\\\": "\\", r"\\n": "\n", r"\\r": "\r", r"\\t": "\t"}


class UnclosedQuoteError(InvalidRequestError):
    """A quoted cell has no proper end, and has consumed the lines after it."""


class _Cell(NamedTuple):
    text: str
    """The text inside any quotes, with its escapes."""
    is_quoted: bool


def read_row(text: str, more: Iterator[Line], delimiter: str, dialect: str) -> list[str]:
    """Return the cells of the row that starts with the line `text`, and may continue in `more`.

    Raise `InvalidRequestError` if the row is not valid in the dialect.
    """
    if '"' not in text and "\\" not in text:
        return text.rstrip("\r\n").split(delimiter)
    if dialect == "cqlsh":  # A line break in a cell would have been escaped.
        return [_decode_cqlsh(cell, delimiter) for cell in _split(text, iter(()), delimiter)]
    return [_decode_dsbulk(cell) for cell in _split(text, more, delimiter)]


def _split(text: str, more: Iterator[Line], delimiter: str) -> list[_Cell]:
    cells: list[_Cell] = []
    start, continued_chars = 0, 0
    while True:
        if text.startswith('"', start):
            parts = [_quoted_text(text, start + 1)]
            end = start + 1 + len(parts[0])
            while not text.startswith('"', end):
                text = next(more, (0, ""))[1]
                continued_chars += len(text)
                if not text or continued_chars > CHARS_MAX:
                    raise _quoting_error(spans_lines=continued_chars > 0)
                parts.append(_quoted_text(text, 0))
                end = len(parts[-1])
            cells.append(_Cell("".join(parts), is_quoted=True))
            end += 1
        else:
            end = text.find(delimiter, start)
            if end < 0:
                end = len(text.rstrip("\r\n"))
            cells.append(_Cell(text[start:end], is_quoted=False))
        if not text.startswith(delimiter, end):
            if text[end:].strip("\r\n"):
                raise _quoting_error(spans_lines=continued_chars > 0)
            return cells
        start = end + 1


def _quoted_text(text: str, start: int) -> str:
    """Return the text from `start` up to the closing quote or the end of the line."""
    match = _QUOTED_TEXT.match(text, start)
    assert match is not None  # The pattern also matches the empty string.
    return match[0]


def _quoting_error(*, spans_lines: bool) -> InvalidRequestError:
    hint = 'pass `--quoting csv` if this input doubles its quotes, as in "a ""b"""'
    if spans_lines:
        return UnclosedQuoteError("invalid quoting; the rest of the input was not loaded", hint)
    return InvalidRequestError("invalid quoting", hint)


def _decode_dsbulk(cell: _Cell) -> str:
    if cell.is_quoted:
        return _DSBULK_ESCAPE.sub(r"\1", cell.text)
    if r"\"" in cell.text:
        raise InvalidRequestError(
            "an escaped quote is outside a quoted cell, which DSBulk does not write",
            hint="pass `--quoting cqlsh` for the output of cqlsh's COPY TO",
        )
    return cell.text


def _decode_cqlsh(cell: _Cell, delimiter: str) -> str:
    if cell.is_quoted and delimiter not in cell.text and "\\\\" in cell.text:
        raise _cqlsh_escape_error()
    return _CQLSH_ESCAPE.sub(_cqlsh_character, cell.text)


def _cqlsh_character(escape: re.Match[str]) -> str:
    if escape[0] in _CQLSH_CHARACTERS:
        return _CQLSH_CHARACTERS[escape[0]]
    if escape[0] == "\\":
        raise _cqlsh_escape_error()
    return chr(int(escape[0][-2:], 16))  # This is a code point, not a byte.


def _cqlsh_escape_error() -> InvalidRequestError:
    return InvalidRequestError(
        "a backslash is not escaped as in cqlsh's output, so other rows may have been misread",
        hint="run cqlsh on Python 3.10 or later and export again, or pass `--quoting dsbulk` for "
        "the output of DSBulk",
    )
