"""Detection of a table's first row, delimiter, header, and key and value columns.

The first row is a header if it names the key column. It is data if the table has two columns and
the first two keys differ only in their digits, as `c1` and `c2` do. Anything else is ambiguous and
needs an option. Only the lines that the decision requires are read, so that a slow pipe is not held
up.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from kvctl.transfer.formats.key_template import TEMPLATE_HINT, in_braces
from kvctl.transfer.formats.quoting import encoding_error, split_line
from kvctl.transfer.formats.reader_types import (
    Line,
    ReadOptions,
    normalize_name,
    quote_names,
    quote_text,
)
from kvctl_node.config.parsing import is_integer
from kvctl_node.errors import InvalidRequestError

DELIMITERS = {",": "commas", ";": "semicolons", "\t": "tabs", "|": "vertical bars"}
SEARCHED_LINES_MAX = 30
ONE_COLUMN_HINT = "add a column of values, or pass --delimiter if another character separates them"
_SEPARATOR_LINE = re.compile(r'"?sep=(.)"?[,;\t]*\s*', re.IGNORECASE)
_DIGITS = re.compile(r"\d+")
_QUOTED = re.compile(r'^"(?:[^"]|"")*+"')
_PAIR = 2
"""The width of a table that has only keys and values."""


class TableStart(NamedTuple):
    """The first lines of a table, with its detected delimiter and header."""

    lines: list[Line]
    """The lines that were read ahead, starting with the first row."""
    delimiter: str
    has_header: bool
    titles: int = 0
    """Number of nonblank lines that were skipped above the header."""


class Columns(NamedTuple):
    """Zero-based column positions. Without a value column, each row is stored as JSON."""

    key: tuple[int, ...]
    """The column of each field of the key."""
    value: int | None


def split(text: str, delimiter: str, options: ReadOptions) -> list[str]:
    """Return the cells of one line, without trailing empty ones."""
    return trim_trailing_cells(split_line(text, delimiter, options.quoting))


def trim_trailing_cells(cells: list[str]) -> list[str]:
    """Return `cells` without trailing empty ones."""
    end = len(cells)
    while end and not cells[end - 1].strip():
        end -= 1
    return cells[:end]


def find_start(lines: Iterator[Line], options: ReadOptions) -> TableStart | None:
    """Read up to the first row. Return None if the input has no rows.

    Raise `InvalidRequestError` if the delimiter or the header is ambiguous.
    """
    given = options.delimiter or ("\t" if options.format == "tsv" else "")
    seen: list[Line] = []
    rows: list[Line] = []
    for line in lines:
        if not rows and (separator := _SEPARATOR_LINE.fullmatch(line[1])):
            given = given or separator[1]
            continue
        if not given and options.quoting == "backslash" and "\t" in line[1]:
            given = "\t"  # A tab in a cell would have been escaped.
        is_blank = not line[1].strip(' \r\n"' + (given or "".join(DELIMITERS)))
        if rows or not is_blank:
            seen.append(line)
        if is_blank:
            continue
        delimiters = given or "".join(DELIMITERS)
        if options.header is not False and (
            delimiter := _header_delimiter(line, delimiters, options)
        ):
            _require_titles(rows, line, delimiter, options)
            return TableStart([line], delimiter, True, len(rows))
        rows.append(line)
        if options.header is not None:
            return TableStart(seen, given or _only_delimiter(line, options), options.header)
        if len(rows) == _PAIR and (delimiter := _data_delimiter(rows, delimiters, options)):
            return TableStart(seen, delimiter, False)
        if len(seen) >= SEARCHED_LINES_MAX:
            break
    if not rows:
        return None
    raise _no_header_error(rows, given, options)


def _header_delimiter(line: Line, delimiters: str, options: ReadOptions) -> str | None:
    """Return the delimiter that splits `line` into cells that name the key or value column."""
    names = [name for name in options.selected if not name.isdecimal()]
    # A cell that contains `value` does not prove a header, because it is common in sample data.
    for name in names or ["key"]:
        for delimiter in delimiters:
            cells = split(line[1], delimiter, options)
            if len(cells) > 1 and normalize_name(name) in map(normalize_name, cells):
                return delimiter
    return None


def _data_delimiter(rows: list[Line], delimiters: str, options: ReadOptions) -> str | None:
    """Return the delimiter that splits two lines into key-value pairs with similar keys."""
    for delimiter in delimiters:
        first, second = (
            [_DIGITS.sub("0", cell) for cell in split(text, delimiter, options)] for _, text in rows
        )
        if len(first) != _PAIR or len(second) != _PAIR or first[0] != second[0]:
            continue
        # `2023,2024` and `col1,col2` are likely headers.
        is_clear = first[0] != first[1] and not any(other in first[0] for other in DELIMITERS)
        if "0" in first[0] and is_clear:
            return delimiter
    return None


def _require_titles(rows: list[Line], header: Line, delimiter: str, options: ReadOptions) -> None:
    """Raise `InvalidRequestError` if a line above the header could be data."""
    for number, text in rows:
        if not text.startswith("#") and sum(map(bool, split(text, delimiter, options))) > 1:
            raise InvalidRequestError(
                f"line {header[0]} looks like a header, but line {number} above it looks like data",
                hint=f"pass --skip-lines {header[0] - 1} to start at the header, or --no-header "
                "to load every line",
            )


def _only_delimiter(line: Line, options: ReadOptions) -> str:
    found = [delimiter for delimiter in DELIMITERS if len(split(line[1], delimiter, options)) > 1]
    if len(found) > 1:
        raise InvalidRequestError(
            f"ambiguous delimiter: line {line[0]} contains {' and '.join(map(repr, found))}",
            hint="specify the delimiter with --delimiter",
        )
    if found:
        return found[0]
    last = line[1].rstrip(" \r\n")[-1:]  # If the row's value is empty, this is the delimiter.
    return last if last in DELIMITERS and "," not in _QUOTED.sub("", line[1]) else ","


def _no_header_error(rows: list[Line], given: str, options: ReadOptions) -> InvalidRequestError:
    for number, text in rows:
        if error := encoding_error(text):
            return InvalidRequestError(f"line {number}: {error.message}", hint=error.advice)
    splits = [
        (number, split(text, delimiter, options))
        for number, text in rows
        for delimiter in given or DELIMITERS
    ]
    number, cells = next((row for row in splits if len(row[1]) > 1), splits[0])
    if not any(delimiter in text for _, text in rows for delimiter in given or DELIMITERS):
        return InvalidRequestError("the table has only one column", hint=ONE_COLUMN_HINT)
    for name, option in options.selected.items():
        if not name.isdecimal():
            error = _unknown_column_error(option, name, cells)
            hint = f"{error.hint}; if line {number} is data, pass --no-header and column numbers"
            return InvalidRequestError(error.message, hint=hint)
    reason = (
        f"its cells are {quote_names(cells)}"
        if options.key
        else f"none of its cells ({quote_names(cells)}) is named 'key'"
    )
    as_header = "--header" if options.key else "--key with the name of the key column"
    return InvalidRequestError(
        f"cannot tell whether line {number} is a header: {reason}",
        hint=f"pass {as_header} if it is a header, or --no-header if it is data",
    )


def significant_cells(first_row: list[str], has_header: bool, options: ReadOptions) -> list[str]:
    """Return the cells of the first row that count as the table's columns.

    Trailing empty cells can be a spreadsheet's unused columns or a database's NULLs. They count if
    only a database writes the quoting, or if the user's column numbers leave nothing to detect.
    """
    trimmed = trim_trailing_cells(first_row)
    if has_header:
        return trimmed
    is_from_database = options.quoting not in (None, "csv")
    selects_empty_cell = any(
        is_integer(name) and int(name) > max(len(trimmed), _PAIR) for name in options.selected
    )
    if is_from_database or selects_empty_cell or (options.key and options.value):
        return first_row
    return trimmed


def find_columns(first_row: list[str], has_header: bool, options: ReadOptions) -> Columns:
    """Choose the key and value columns. Raise `InvalidRequestError` if they are ambiguous."""
    width = len(first_row)
    names = first_row if has_header else [""] * width
    key = _key_positions(options, names)
    value = _position("--value", options.value, names)
    if value in key and not options.value:
        value = None
    if width <= _PAIR and not key and (not has_header or all(map(str.strip, names))):
        key, value = ((1,), 0) if value == 0 and width == _PAIR else ((0,), 1)
    if not key:
        raise InvalidRequestError(
            f"cannot tell which of {width} columns holds the key: {quote_names(first_row)}",
            hint="pass the key column's name or number to --key",
        )
    if value is None and not has_header:
        if width > _PAIR or len(set(key)) > 1:
            raise InvalidRequestError(
                f"cannot tell which of {width} columns holds the value: {quote_names(first_row)}",
                hint="pass the value column's number to --value",
            )
        value = 1 - key[0]
    named = [name.strip() for name in names if name.strip()]
    if value is None and len(set(named)) < len(named):
        raise InvalidRequestError(
            f"cannot store rows as JSON objects: duplicate column names in {quote_names(names)}",
            hint="rename the columns, or choose one with --value",
        )
    return Columns(key, value)


def _key_positions(options: ReadOptions, names: list[str]) -> tuple[int, ...]:
    if options.key is None:
        positions = [_position("--key", None, names)]
    else:
        positions = [_position(options.key.option, name, names) for name in options.key.fields]
    return tuple(position for position in positions if position is not None)


def _position(option: str, given: str | None, names: list[str]) -> int | None:
    if given and is_integer(given) and 1 <= int(given) <= max(len(names), _PAIR):
        return int(given) - 1
    requested = given or option.removeprefix("--")
    matches = [
        index
        for index, name in enumerate(names)
        if normalize_name(name) == normalize_name(requested)
    ]
    if len(matches) > 1:
        raise InvalidRequestError(
            f"columns {matches[0] + 1} and {matches[1] + 1} are both named {quote_text(requested)}",
            hint=f"pass the number of the column that you want to {option}",
        )
    if given and not matches:
        raise _unknown_column_error(option, given, names)
    return matches[0] if matches else None


def _unknown_column_error(option: str, given: str, names: list[str]) -> InvalidRequestError:
    choices = f"one of {quote_names(names)}, or " if any(names) else ""
    if option == "--key" and re.search("[{,+]", given):
        return InvalidRequestError(f"unknown column {quote_text(given)}", hint=TEMPLATE_HINT)
    choices += f"a number from 1 to {len(names)}"
    hint = f"pass {option} {choices}"
    if option == "--key-template":
        example = next(filter(None, map(str.strip, names)), "1")
        hint = f"put a column in braces, {in_braces(example)}; use {choices}"
    return InvalidRequestError(f"unknown column {quote_text(given)}", hint=hint)
