"""What a command prints, and where: data on stdout, everything else on stderr.

A command hands over its result once, as a JSON document and as a `Table`. The format chosen with
`-o` decides what is written:

    table   columns, for people; the default on a terminal
    plain   the same rows, cells separated by tabs, no header; the default in a pipe
    json    one document on one line
    jsonl   one document per item and line; what endless commands use for `json`, too

Every line is flushed at once, for readers of a pipe. rich draws tables, and is loaded only for
them.

Text for a terminal, every table, and every sentence on stderr go through
`kvctl.text.escaping`, so stored data cannot control the terminal, break a row, or act as
markup. Data for a pipe is written unchanged.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import StrEnum
from types import ModuleType
from typing import Any

import msgspec

from kvctl.errors import OutputError
from kvctl.terminal.streams import ReaderGoneError, print_error, rows_on, silence_stdout
from kvctl.text.escaping import code_of, printable, printable_json
from kvctl.text.plural import counted

VALUE_SHOWN_CHARS = 80
"""How much of a value a list on a terminal shows."""
_ESCAPED = {ord("\\"): "\\\\"} | {
    code: code_of(chr(code)) for code in (*range(0x20), *range(0x7F, 0xA0), *range(0xDC80, 0xDD00))
}
"""Characters that would end a line or drive a terminal, and bytes that are none: by their codes."""

Document = Mapping[str, Any] | msgspec.Struct
"""What is printed as JSON (`kvctl.schemas`)."""
Items = Iterable[Document] | None


class OutputFormat(StrEnum):
    """The values of `-o`."""

    TABLE = "table"
    PLAIN = "plain"
    JSON = "json"
    JSONL = "jsonl"
    SHIVIZ = "shiviz"
    MERMAID = "mermaid"


DIAGRAMS = (OutputFormat.SHIVIZ, OutputFormat.MERMAID)
"""Formats that only commands registered with `draws` can print."""


class Table(msgspec.Struct, frozen=True):
    """Rows of text under column titles. Titles that start with `>` are aligned to the right."""

    columns: Sequence[str]
    rows: Sequence[Sequence[str]] = ()
    title: str = ""

    @classmethod
    def of(cls, items: Iterable[object], columns: Columns, title: str = "") -> Table:
        """A row for each item."""
        return cls(tuple(columns), [cells_of(item, columns) for item in items], title)


Columns = Mapping[str, str | Callable[[Any], object]]
"""Column title → the name of a field, or what gives the text."""


def cells_of(item: object, columns: Columns) -> tuple[str, ...]:
    """A row of a table; None is `-`."""
    values = (getattr(item, one) if isinstance(one, str) else one(item) for one in columns.values())
    return tuple("-" if value is None else str(value) for value in values)


class Output:
    """The two streams of one command, in the format it was asked for."""

    def __init__(
        self,
        format: OutputFormat | None,
        *,
        quiet: bool = False,
        color: bool = True,
        shown: Callable[[str], str] = str,
    ) -> None:
        """`format` None chooses `table` on a terminal and `plain` elsewhere. `shown` is applied to
        every sentence on stderr: it completes the commands in it."""
        self._shown = shown
        self.goes_on = False
        """True if the command continues after the reader of its stdout is gone."""
        self.has_items = False
        """Whether a JSON document was written."""
        self.shortened = 0
        """How many values `brief` has shortened."""
        self.is_terminal = sys.stdout.isatty()
        if format is None:
            format = OutputFormat.TABLE if self.is_terminal else OutputFormat.PLAIN
        self.format = format
        self.quiet = quiet
        self.color = color and self.is_terminal and not os.environ.get("NO_COLOR")

    @property
    def is_json(self) -> bool:
        return self.format in (OutputFormat.JSON, OutputFormat.JSONL)

    @property
    def is_silent(self) -> bool:
        """Whether nothing is told of what a command did: with `-q`, at a terminal. In a pipe a
        script may read it."""
        return self.quiet and self.is_terminal and self.format is OutputFormat.TABLE

    def write(self, data: bytes) -> None:
        """Write bytes to stdout, unchanged, and flush.

        Raises `OutputError`, and `ReaderGoneError` unless the command goes on all the same.
        """
        stream = sys.stdout.buffer
        try:
            stream.write(data)
            stream.flush()
        except BrokenPipeError as error:
            silence_stdout()
            if not self.goes_on:
                raise ReaderGoneError from error
        except OSError as error:
            silence_stdout()
            raise OutputError(f"cannot write to standard output: {error.strerror}") from error

    def clear_screen(self) -> None:
        """Begin again at the top, where a table is shown on a terminal."""
        if self.is_terminal and self.format is OutputFormat.TABLE:
            self.write(b"\x1b[H\x1b[2J")

    def line(self, text: str) -> None:
        """One line of text to stdout; on a terminal only tabs are left of what is not printable."""
        if self.is_terminal:
            text = printable(text, keep="\t")
        self.write(text.encode("utf-8", "surrogateescape") + b"\n")

    def sentence(self, text: str) -> None:
        """A sentence to stdout; on a terminal it is broken between words."""
        for row in rows_on(sys.stdout, printable(text) if self.is_terminal else text):
            self.line(row)

    def content(self, data: bytes) -> None:
        """Write a text of several lines to stdout, unchanged.

        On a terminal, characters that are not printable appear as codes, except newlines and tabs,
        and a missing newline at the end is added.
        """
        if self.is_terminal:
            text = printable(data.decode("utf-8", "surrogateescape"), keep="\n\t")
            data = text.encode() if text.endswith("\n") else text.encode() + b"\n"
        self.write(data)

    def json_line(self, document: Document) -> None:
        """Write one JSON document on a line of stdout.

        On a terminal, characters that are not printable are escaped, which JSON allows.
        """
        line = msgspec.json.encode(document)
        if self.is_terminal:
            line = printable_json(line.decode()).encode()
        self.has_items = True
        self.write(line + b"\n")

    def end_items(self) -> None:
        """End a list. One without items is `[]` in `json`, and nothing in the other formats."""
        if self.format is OutputFormat.JSON and not self.has_items:
            self.write(b"[]\n")

    def result(self, document: Document, table: Table, items: Items = None) -> None:
        """A finished result. `items` are its parts, one line each for `jsonl` (default: whole)."""
        if self.format is OutputFormat.JSONL and items is not None:
            for item in items:
                self.json_line(item)
        elif self.is_json:
            self.json_line(document)
        elif self.format is OutputFormat.TABLE:
            if table.rows or table.title:
                self._draw(table)  # titles over nothing look as if something were missing
        else:
            for row in table.rows:
                self.line("\t".join(row))

    def done(self, document: Document, table: Table, items: Items = None) -> None:
        """What a command did, as a `result`, unless it `is_silent`."""
        if not self.is_silent:
            self.result(document, table, items)

    def item(self, document: Document, text: str) -> None:
        """One item of a stream: a JSON line, or a line of text."""
        if self.is_json:
            self.json_line(document)
        else:
            self.line(text)

    def note(self, sentence: str) -> None:
        """Print a remark on stderr, unless `-q` was given."""
        if not self.quiet:
            print_error(self._shown(sentence))

    def told(self, sentence: str) -> None:
        """Print what a command did, at a terminal only; a script sees the exit code."""
        if self.format is OutputFormat.TABLE:
            self.note(sentence)

    def explain(self, sentences: Iterable[str]) -> None:
        """Print what `--explain` asks for, on stderr, apart from the data."""
        for sentence in sentences:
            print_error(self._shown(sentence))

    def warn(self, sentence: str, hint: str = "") -> None:
        """Print a warning on stderr, also with `-q`."""
        print_error(self._shown(f"warning: {sentence}"))
        if hint:
            print_error(self._shown(f"hint: {hint}"))

    def brief(self, value: bytes | None, *, terminal: bool | None = None) -> str:
        """A value on one line, for a list; None is a delete.

        On a terminal a long value is cut, and `note_shortened` tells so at the end. `terminal`:
        whether the text is for one (default: whether stdout is one).
        """
        if value is None:
            return "(deleted)"
        is_cut = self.is_terminal if terminal is None else terminal
        text = value.decode("utf-8", "surrogateescape")
        if not is_cut or len(text) <= VALUE_SHOWN_CHARS:
            return text.translate(_ESCAPED)
        self.shortened += 1
        return f"{text[:VALUE_SHOWN_CHARS].translate(_ESCAPED)}... ({len(value):,} bytes)"

    def note_shortened(self) -> None:
        """If `brief` cut any value, say how to see all of it."""
        if self.shortened:
            values = counted(self.shortened, "value was", "values were")
            self.note(f"{values} truncated; use -o jsonl or a pipe to get the full output")

    def _draw(self, table: Table) -> None:
        drawn = drawing().drawn_table(
            table.columns, table.rows, table.title, is_terminal=self.is_terminal, color=self.color
        )
        self.write(drawn.encode())


def drawing() -> ModuleType:
    """What draws with rich, which takes a while to load."""
    from kvctl.terminal import rich_render as drawn  # noqa: PLC0415 - only where something is drawn

    return drawn


def one_line(data: bytes) -> str:
    r"""Bytes as one line of text that can be told apart: `\t`, `\n`, `\\`, `\x1b`, UTF-8 as it is.

    Used where several values share a stream; a single value is written unchanged.
    """
    return data.decode("utf-8", "surrogateescape").translate(_ESCAPED)
