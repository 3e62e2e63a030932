"""Command output: data goes to stdout and everything else to stderr.

A command supplies its result once, as both a JSON document and a `Table`. The format selected with
`-o` determines what is written:

    table   aligned columns; the default on a terminal
    plain   the same rows, tab-separated and without a header; the default in a pipe
    json    one document on one line
    jsonl   one document per item and line; streaming commands also use this for `json`

Every line is flushed immediately so that pipelines see it, except inside `Output.batched`. Rich is
imported only to render tables.

Terminal output, tables and all stderr messages pass through `kvctl.text.escaping`, so stored data
cannot control the terminal, break a row or be interpreted as markup. Data written to a pipe is
unchanged.
"""

import os
import select
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from enum import StrEnum
from types import ModuleType
from typing import Any

import msgspec

from kvctl.errors import OutputError
from kvctl.terminal.streams import ReaderGoneError, print_error, silence_stdout, wrap_for_stream
from kvctl.text.escaping import escape_character, escape_unprintable, escape_unprintable_json
from kvctl.text.plural import pluralize
from kvctl_node.advice import Hint

VALUE_PREVIEW_CHARS = 80
"""The maximum number of characters of a value that a listing shows on a terminal."""
_ATOMIC_WRITE_BYTES: int = getattr(select, "PIPE_BUF", 512)  # A browser has no pipes.
"""The largest write that a pipe never interleaves with the writes of other processes."""
_ESCAPES = {ord("\\"): "\\\\"} | {
    code: escape_character(chr(code))
    for code in (*range(0x20), *range(0x7F, 0xA0), *range(0xDC80, 0xDD00))
}
"""Escape sequences for backslashes, control characters and invalid UTF-8 bytes, by code point."""
_SHORT_TEXT_CHARS = 300
"""Up to this length, checking that text needs no escapes is faster than translating it."""

Document = Mapping[str, Any] | msgspec.Struct
"""An object that can be printed as JSON (see `kvctl.schemas`)."""
Items = Iterable[Document] | None


_RECORDED: ContextVar[list[bytes] | None] = ContextVar("recorded", default=None)


@contextmanager
def recording() -> Iterator[list[bytes]]:
    """Collect the JSON form of each result of the commands in the block, whatever they print.

    A demo can then show a command's normal output, and check the fields of the same execution.
    """
    documents: list[bytes] = []
    token = _RECORDED.set(documents)
    try:
        yield documents
    finally:
        _RECORDED.reset(token)


def active_recording() -> list[bytes] | None:
    """Return the list that the innermost `recording` block fills, if there is one."""
    return _RECORDED.get()


class OutputFormat(StrEnum):
    """An output format that `-o` accepts."""

    TABLE = "table"
    PLAIN = "plain"
    JSON = "json"
    JSONL = "jsonl"
    SHIVIZ = "shiviz"
    MERMAID = "mermaid"


DIAGRAM_FORMATS = (OutputFormat.SHIVIZ, OutputFormat.MERMAID)
"""Formats that are available only to commands registered with `diagrams`."""


class Table(msgspec.Struct, frozen=True):
    """Rows of text with column headings. A `>` before a heading right-aligns its column."""

    columns: Sequence[str]
    rows: Sequence[Sequence[str]] = ()
    title: str = ""
    optional: Sequence[str] = ()
    """The headings of the columns that a narrow terminal omits, least important first."""

    @classmethod
    def from_items(cls, items: Iterable[object], columns: Columns, title: str = "") -> Table:
        """Build a table with one row per item."""
        return cls(tuple(columns), [format_row(item, columns) for item in items], title)


Columns = Mapping[str, str | Callable[[Any], object]]
"""A mapping from column heading to an attribute name or a function that returns the cell value."""


def format_row(item: object, columns: Columns) -> tuple[str, ...]:
    """Return the table cells for an item, with `-` in place of None."""
    values = (
        getattr(item, source) if isinstance(source, str) else source(item)
        for source in columns.values()
    )
    return tuple("-" if value is None else str(value) for value in values)


class Output:
    """The stdout and stderr of a command, formatted as the user requested."""

    def __init__(
        self,
        format: OutputFormat | None,
        *,
        quiet: bool = False,
        color: bool = True,
        rewrite_message: Callable[[Hint], str] = str,
    ) -> None:
        """Set up the output.

        If `format` is None, it defaults to `table` on a terminal and `plain` otherwise.
        `rewrite_message` is applied to every stderr message so that it can add options to suggested
        commands.
        """
        self._rewrite_message = rewrite_message
        self.ignore_broken_pipe = False
        """Whether the command keeps running after its stdout pipe is closed."""
        self.has_items = False
        """Whether any JSON document has been written."""
        self.truncated_count = 0
        """The number of values that `format_value` has truncated."""
        self.is_terminal = sys.stdout.isatty()
        if format is None:
            format = OutputFormat.TABLE if self.is_terminal else OutputFormat.PLAIN
        self.format = format
        self._recorded = active_recording()
        self._batch: bytearray | None = None
        """The output that `batched` is holding back."""
        self.quiet = quiet
        self.color = color and self.is_terminal and not os.environ.get("NO_COLOR")

    @property
    def is_json(self) -> bool:
        return self.format in (OutputFormat.JSON, OutputFormat.JSONL)

    @property
    def has_reader(self) -> bool:
        """Whether a person reads the output, on a terminal or as a table in a transcript."""
        is_transcript = self._recorded is not None and self.format is OutputFormat.TABLE
        return self.is_terminal or is_transcript

    @property
    def is_silent(self) -> bool:
        """Whether to suppress action results, which is the case with `-q` on a terminal.

        Results are still written to a pipe, where a script may depend on them.
        """
        return self.quiet and self.is_terminal and self.format is OutputFormat.TABLE

    def write(self, data: bytes) -> None:
        """Write raw bytes to stdout and flush.

        Raises `ReaderGoneError` if the pipe is closed, unless `ignore_broken_pipe` is set. Raises
        `OutputError` for any other write failure.
        """
        if self._batch is None:
            self._write_now(data)
            return
        if len(self._batch) + len(data) > _ATOMIC_WRITE_BYTES:
            self._flush_batch()
        self._batch += data

    @contextmanager
    def batched(self) -> Iterator[None]:
        """Combine the block's output into fewer writes. The block must not wait for anything.

        Each write is small enough to be atomic, unless it is a single line. Commands that share a
        pipe therefore do not split each other's lines.
        """
        self._batch = bytearray()
        try:
            yield
            self._flush_batch()
        finally:
            self._batch = None

    def _flush_batch(self) -> None:
        if self._batch:
            data, self._batch = bytes(self._batch), bytearray()
            self._write_now(data)

    def _write_now(self, data: bytes) -> None:
        stream = sys.stdout.buffer
        try:
            stream.write(data)
            stream.flush()
        except BrokenPipeError as error:
            silence_stdout()
            if not self.ignore_broken_pipe:
                raise ReaderGoneError from error
        except OSError as error:
            silence_stdout()
            raise OutputError(f"cannot write to standard output: {error.strerror}") from error

    def clear_screen(self) -> None:
        """Clear the screen if the output is a table on a terminal."""
        if self.is_terminal and self.format is OutputFormat.TABLE:
            self.write(b"\x1b[H\x1b[2J")

    def line(self, text: str) -> None:
        """Print a line to stdout. On a terminal, escape unprintable characters other than tabs."""
        if self.is_terminal:
            text = escape_unprintable(text, keep="\t")
        self.write(text.encode("utf-8", "surrogateescape") + b"\n")

    def wrapped_line(self, text: str) -> None:
        """Print a line of prose to stdout, word-wrapped if stdout is a terminal."""
        for row in wrap_for_stream(
            sys.stdout, escape_unprintable(text) if self.is_terminal else text
        ):
            self.line(row)

    def content(self, data: bytes) -> None:
        """Write multiline content to stdout.

        Piped content is unchanged. On a terminal, unprintable characters other than newlines and
        tabs are escaped, and a final newline is added if it is missing.
        """
        if self.is_terminal:
            text = escape_unprintable(data.decode("utf-8", "surrogateescape"), keep="\n\t")
            data = text.encode() if text.endswith("\n") else text.encode() + b"\n"
        self.write(data)

    def json_line(self, document: Document) -> None:
        """Write a JSON document to stdout as a single line.

        On a terminal, unprintable characters are written as JSON escapes.
        """
        line = msgspec.json.encode(document)
        if self.is_terminal:
            line = escape_unprintable_json(line.decode()).encode()
        self.has_items = True
        self.write(line + b"\n")

    def record(self, build: Callable[[], Document]) -> None:
        """Report a result to `recording`, if it is active. `result` does this automatically."""
        if self._recorded is not None:
            self._recorded.append(msgspec.json.encode(build()))

    def end_items(self) -> None:
        """Finish a stream of items, printing `[]` if it was empty and the format is `json`."""
        if self.format is OutputFormat.JSON and not self.has_items:
            self.write(b"[]\n")

    def result(self, document: Document, table: Table, items: Items = None) -> None:
        """Print a complete result in the selected format.

        For `jsonl`, each of `items` gets its own line. Without `items`, `document` is printed
        instead.
        """
        self.record(lambda: document)
        if self.format is OutputFormat.JSONL and items is not None:
            for item in items:
                self.json_line(item)
        elif self.is_json:
            self.json_line(document)
        else:
            self.table(table)

    def table(self, table: Table) -> None:
        """Print a table as aligned columns or plain rows. In a JSON format, print nothing."""
        if self.format is OutputFormat.TABLE:
            if table.rows or table.title:
                self._print_table(table)  # Headings without rows look like missing data.
        elif not self.is_json:
            for row in table.rows:
                self.line("\t".join(row))

    def action_result(self, document: Document, table: Table, items: Items = None) -> None:
        """Print the result of a command that changed something, unless `is_silent` is true."""
        if not self.is_silent:
            self.result(document, table, items)

    def item(self, document: Document, text: str) -> None:
        """Print one item of a stream, as either a JSON line or a line of text."""
        if self.is_json:
            self.json_line(document)
        else:
            self.line(text)

    def note(self, message: Hint) -> None:
        """Print a status message to stderr, unless `-q` was given."""
        if not self.quiet:
            print_error(self._rewrite_message(message))

    def note_if_table(self, message: Hint) -> None:
        """Print a status message, but only if the output format is `table`.

        Scripts rely on the exit code instead.
        """
        if self.format is OutputFormat.TABLE:
            self.note(message)

    def explain(self, sentences: Iterable[str]) -> None:
        """Print `--explain` output to stderr, so that it stays separate from the data."""
        for sentence in sentences:
            print_error(self._rewrite_message(sentence))

    def warn(self, message: str, hint: Hint = "") -> None:
        """Print a warning and an optional hint to stderr, even with `-q`."""
        self._flush_batch()  # A warning follows the line that it is about.
        print_error(self._rewrite_message(f"warning: {message}"))
        if hint:
            print_error(f"hint: {self._rewrite_message(hint)}")

    def format_count(self, count: int) -> str:
        """Format an integer cell, with thousands separators only in the `table` format."""
        return f"{count:,}" if self.format is OutputFormat.TABLE else str(count)

    def format_value(self, value: bytes | None, *, terminal: bool | None = None) -> str:
        """Format a value as one line of a listing. A value of None is a tombstone.

        On a terminal, long values are truncated, and `note_truncated` later reports that. Pass
        `terminal` to override the check for whether stdout is a terminal.
        """
        if value is None:
            return "(deleted)"
        may_truncate = self.is_terminal if terminal is None else terminal
        if not may_truncate:
            return escape_line(value)
        text = value.decode("utf-8", "surrogateescape")
        if len(text) <= VALUE_PREVIEW_CHARS:
            return text.translate(_ESCAPES)
        self.truncated_count += 1
        return f"{text[:VALUE_PREVIEW_CHARS].translate(_ESCAPES)}... ({len(value):,} bytes)"

    def note_truncated(self) -> None:
        """Print how to get the full output if `format_value` truncated any values."""
        if self.truncated_count:
            values = pluralize(self.truncated_count, "value was", "values were")
            self.note(f"{values} truncated; use -o jsonl or a pipe to get the full output")

    def _print_table(self, table: Table) -> None:
        from kvctl.terminal.rich_render import render_table  # noqa: PLC0415 - slow to import

        rendered = render_table(
            table.columns,
            table.rows,
            table.title,
            is_terminal=self.is_terminal,
            color=self.color,
            optional=table.optional,
        )
        self.write(rendered.encode())


def load_renderer() -> ModuleType:
    """Import and return `rich_render`. The import is deferred because Rich is slow to load."""
    from kvctl.terminal import rich_render  # noqa: PLC0415 - slow to import

    return rich_render


def escape_line(data: bytes) -> str:
    r"""Decode bytes as UTF-8 into one unambiguous line, with escapes such as `\n` and `\x1b`.

    Use this when several values share a stream. For a single value, write the raw bytes instead.
    """
    text = data.decode("utf-8", "surrogateescape")
    if len(text) <= _SHORT_TEXT_CHARS and text.isprintable() and "\\" not in text:
        return text
    return text.translate(_ESCAPES)
