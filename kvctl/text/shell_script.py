"""Splitting of shell-quoted commands into words, without running a shell.

`kvctl batch`, the dashboard's prompt, scenarios and the lab all use these rules. Quotes, escapes,
comments and line continuations follow bash. The differences are:

* Nothing is expanded: `$(...)`, `*` and `~` are literal text.
* A line ends with LF, CRLF or CR.
* Operators such as `>` are text, as in the link `n1>n2`. A caller that rejects them searches
  `ScriptCommand.unquoted`.
* Quotes that are evidently part of the data, which bash would silently remove, are an error. No
  quoting function produces them.

Each line is scanned once, and a command is yielded before the next line is read.
"""

import io
import re
import sys
from codecs import BOM_UTF8
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import BinaryIO, NamedTuple

from kvctl.text.ansi_c import decode_ansi_c
from kvctl_node.errors import InvalidRequestError

COMMAND_BYTES_MAX = 128 * 1024 * 1024
"""The limit that keeps an unclosed quote from buffering an endless stream."""

_UNQUOTED_TOKEN = re.compile(
    rb"""(?P<space>[ \t\r\n]+)
    | (?P<quote>\$?['"])
    | (?P<continuation>\\(?:\r\n?|\n|\Z))
    | \\(?P<escaped>.)
    | (?P<plain>[^ \t\r\n'"\\$]+|\$\$?)""",
    re.VERBOSE | re.DOTALL,
)
_DOUBLE_QUOTED = re.compile(rb'(?:[^"\\]+|\\.?)*+', re.DOTALL)
_QUOTED_TEXT = {
    b"'": re.compile(rb"[^']*"),
    b"$'": re.compile(rb"(?:[^'\\]+|\\.?)*+", re.DOTALL),
    b'"': _DOUBLE_QUOTED,
    b'$"': _DOUBLE_QUOTED,
}
"""For each opening quote, the text up to the closing quote or the end of the line."""
_DOUBLE_QUOTED_ESCAPE = re.compile(rb'\\(?:(["\\$`])|\n)')
_LETTER = re.compile(rb"[\w\x80-\xff]")
_ORDINARY = re.compile(rb"[\w@%+=:,./\x80-\xff-]")
"""A character that no shell needs to have escaped."""
_JSON_START = re.compile(rb"(--[\w-]+=)?[{\[]")
_ESCAPE_HINT = r"escape the quote with a backslash, as in `O\'Brien`"


class ScriptCommand(NamedTuple):
    """One command of a script."""

    words: list[str]
    unquoted: list[str]
    """The same words, with `_` in place of each quoted or escaped part."""
    mistake: InvalidRequestError | None = None
    """The reason why the command must not run, if its quotes are evidently part of the data."""
    comment: str = ""
    """The rest of the last line, from its `#` on."""
    backslash_words: Sequence[str] = ()
    """The words that lose a backslash before an ordinary character, with all their backslashes."""


def read_command_line(text: str) -> ScriptCommand:
    """Read a single command, in which a line break only separates words.

    Raise `InvalidRequestError` if the quoting is invalid.
    """
    joined = ScriptCommand([], [])
    stream = io.BytesIO(text.encode("utf-8", "surrogateescape"))
    for command in ScriptReader(stream, encoding="utf-8"):
        if command.mistake:
            raise command.mistake
        joined.words.extend(command.words)
        joined.unquoted.extend(command.unquoted)
    return joined


def split_command_line(text: str) -> list[str]:
    """Return the words of a single command, or raise `InvalidRequestError`."""
    return read_command_line(text).words


class _Word:
    """The part of a word that has been read so far."""

    def __init__(self) -> None:
        self.text = bytearray()
        self.unquoted = bytearray()
        self.last_plain = b""
        """The last character, unless it was quoted or escaped."""
        self.has_quotes = False
        self.escapes: list[int] = []
        """The offset in `text` of each character that followed an unquoted backslash."""

    def add(self, token: re.Match[bytes], text: bytes) -> None:
        if token["escaped"]:
            self.escapes.append(len(self.text))
        self.text += text
        self.unquoted += token["plain"] or b"_"
        self.last_plain = text[-1:] if token["plain"] else b""
        self.has_quotes |= bool(token["quote"])

    @property
    def has_needless_escape(self) -> bool:
        return any(_ORDINARY.match(self.text, offset) for offset in self.escapes)

    @property
    def with_backslashes(self) -> bytes:
        bounds = pairwise((0, *self.escapes, len(self.text)))
        return b"\\".join(self.text[start:end] for start, end in bounds)


class ScriptReader:
    """An iterable over a stream's commands, without blank lines and comments.

    `command_names` are the words that can start a line. They reveal a stray quote that makes later
    commands part of a value. By default, words are decoded like `sys.argv`.

    Iteration raises `InvalidRequestError` if the end of a command is missing or in doubt.
    """

    def __init__(
        self, stream: BinaryIO, command_names: Sequence[str] = (), encoding: str | None = None
    ) -> None:
        self.line_number = 0
        """The line on which the latest command starts."""
        self.lines_read = 0
        self.unclosed_quote = ""
        """The quote that was open at the end of the stream, if any."""
        self._stream = stream
        self._encoding = encoding or sys.getfilesystemencoding()
        starts = "|".join(["#", *(rf"{name}[ \t]" for name in command_names)])
        self._script_line = re.compile(rf"[\r\n][ \t]*(?:{starts})".encode())
        self._mistake: InvalidRequestError | None = None
        self._command_bytes = 0
        self._line = b""
        self._position = 0

    def __iter__(self) -> Iterator[ScriptCommand]:
        # The wrapper finds every kind of line end, and Latin-1 leaves the bytes unchanged.
        self._lines = io.TextIOWrapper(self._stream, "latin-1", newline="")
        try:
            while True:
                self.line_number, self._command_bytes = self.lines_read + 1, 0
                if not self._next_line():
                    return
                command = self._read_command()
                if command.words:
                    yield command
        finally:
            if not self._lines.closed:
                self._lines.detach()  # Otherwise, the wrapper would close the caller's stream.

    def _next_line(self) -> bool:
        """Move to the start of the next line. Return False at the end of the stream."""
        line = self._lines.readline(COMMAND_BYTES_MAX - self._command_bytes + 1).encode("latin-1")
        self._command_bytes += len(line)
        if self._command_bytes > COMMAND_BYTES_MAX:
            raise InvalidRequestError(
                f"command is too long: the limit is {COMMAND_BYTES_MAX} bytes",
                hint="check for an unclosed quote",
            )
        self._line = line if self._line else line.removeprefix(BOM_UTF8)
        self._position = 0
        self.lines_read += 1
        return bool(line)

    def _read_command(self) -> ScriptCommand:
        words: list[_Word] = []
        is_in_word = False
        comment = b""
        self._mistake = None
        while token := _UNQUOTED_TOKEN.match(self._line, self._position):
            self._position = token.end()
            if token["space"]:
                is_in_word = False
            elif token["continuation"]:
                if not self._next_line():
                    raise InvalidRequestError(
                        "the input ends after a backslash", hint="remove the backslash, or quote it"
                    )
            elif not is_in_word and token[0].startswith(b"#"):
                comment = self._line[token.start() :].rstrip(b"\r\n")
                break
            else:
                if not is_in_word:
                    words.append(_Word())
                    is_in_word = True
                words[-1].add(token, self._read_text(token, words[-1]))
        return ScriptCommand(
            [self._decode(word.text) for word in words],
            [self._decode(word.unquoted) for word in words],
            self._mistake,
            self._decode(comment),
            [self._decode(word.with_backslashes) for word in words if word.has_needless_escape],
        )

    def _decode(self, text: bytes | bytearray) -> str:
        return text.decode(self._encoding, "surrogateescape")

    def _read_text(self, token: re.Match[bytes], word: _Word) -> bytes:
        """Return the literal text that a token stands for, or that it opens if it is a quote."""
        quote = token["quote"]
        if quote is None:
            return token["plain"] or token["escaped"]
        text = self._read_quoted(quote)
        if quote == b"$'":
            return decode_ansi_c(text)
        self._check_quotes(quote, word, text)
        return text if quote == b"'" else _DOUBLE_QUOTED_ESCAPE.sub(rb"\1", text)

    def _read_quoted(self, quote: bytes) -> bytes:
        """Move past the closing quote, which may be on a later line, and return the raw text."""
        text = bytearray()
        while True:
            part = _QUOTED_TEXT[quote].match(self._line, self._position)
            assert part is not None
            text += part[0]
            if part.end() < len(self._line):
                self._position = part.end() + 1
                return bytes(text)
            self.lines_read -= self._line.endswith(b"\r")  # A quoted CR is not a line end.
            if not self._next_line():
                self.unclosed_quote = quote.decode()
                raise InvalidRequestError(
                    "unclosed quote", hint=f"close the quote, or {_ESCAPE_HINT}"
                )

    def _check_quotes(self, quote: bytes, word: _Word, text: bytes) -> None:
        """Detect whether the quotes around `text`, which has just been read, are part of the data.

        `word` is the part of the current word that precedes them.
        """
        after = self._line[self._position : self._position + 1]
        outside = [_LETTER.match(word.last_plain), _LETTER.match(after)]
        inside = [_LETTER.match(text), _LETTER.match(text[-1:])]
        are_apostrophes = quote == b"'" and all(outside + inside)
        spans_lines = b"\n" in text or b"\r" in text
        if spans_lines and (are_apostrophes or (any(outside) and self._script_line.search(text))):
            # Later quotes may be paired wrongly too, so the script cannot continue.
            raise InvalidRequestError(
                "a quote inside a word makes later lines part of one argument", hint=_ESCAPE_HINT
            )
        if not word.has_quotes and _are_json_quotes(quote, word, text, after):
            self._mistake = InvalidRequestError(
                "unquoted JSON would lose its quotes",
                hint="""enclose the whole value in single quotes, as in `'{"a":"b"}'`""",
            )
        elif are_apostrophes:
            self._mistake = self._mistake or InvalidRequestError(
                "unescaped apostrophes would be removed", hint=_ESCAPE_HINT
            )


def _are_json_quotes(quote: bytes, word: _Word, text: bytes, after: bytes) -> bool:
    """Return True if one of a word's first two quotes opens a JSON string.

    That is the first quote in `{"a":1}`, and the second in `"{"a":1}"`.
    """
    if _ends_before_json_string(word.unquoted):
        return True
    continues_unquoted = bool(after.strip(b" \t\r\n'\"\\"))
    return quote == b'"' and continues_unquoted and _ends_before_json_string(word.text + text)


def _ends_before_json_string(text: bytes | bytearray) -> bool:
    """Return True if `text` is the start of a JSON object or array, up to its first string."""
    if not (_JSON_START.match(text) and text.rstrip().endswith((b"{", b"[", b",", b":"))):
        return False
    is_open = text.count(b"{") + text.count(b"[") > text.count(b"}") + text.count(b"]")
    return is_open and b'"' not in text
