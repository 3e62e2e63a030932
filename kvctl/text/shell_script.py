"""Reading of shell-quoted commands from a stream, one per line.

Quotes, escapes, comments and line continuations follow bash, and nothing is expanded. Unlike in
bash, a carriage return at the end of a line is ignored, unless it is quoted. Each line is scanned
once, and a command is yielded before the next line is read.
"""

from __future__ import annotations

import os
import re
from codecs import BOM_UTF8
from collections.abc import Iterator
from enum import Enum, auto
from typing import BinaryIO, NamedTuple

from kvctl.text.shell_split import decode_ansi_c
from kvctl_node.errors import InvalidRequestError

COMMAND_BYTES_MAX = 128 * 1024 * 1024
"""The limit that keeps an unclosed quote from buffering an endless stream."""

_UNQUOTED_TOKEN = re.compile(
    rb"""(?P<space>[ \t]+|\r?\n|\r\Z)
    | (?P<quote>\$?['"])
    | (?P<continuation>\\(?:\r?\n|\Z))
    | \\(?P<escaped>.)
    | (?P<operator>[;&|<>]+)
    | (?P<plain>[^ \t\r\n'"\\$;&|<>]+|.)""",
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
_WORD_CHARACTER = re.compile(rb"[\w\x80-\xff]")
_JSON_START = re.compile(rb"(--[\w-]+=)?[{\[]")
_COMMAND_AFTER_CR = re.compile(rb"\r[ \t]*[^#\s]")


class QuotingMistake(Enum):
    """Valid quoting that is probably unintended, and that no quoting function produces."""

    UNQUOTED_JSON = auto()
    """The double quotes of a JSON value act as shell quotes, as in `{"a":1}` or `"{"a":1}"`."""
    STRAY_QUOTE = auto()
    """Quoted text spans lines, and starts or ends inside a word such as `O'Brien`."""


class ScriptCommand(NamedTuple):
    """The words of one command, decoded like `sys.argv`."""

    words: list[str]
    operator: str = ""
    """The first unquoted shell operator, such as `;` or `>`, if there is one."""
    is_terminated: bool = True
    """Whether a newline ends the command."""
    mistakes: tuple[QuotingMistake, ...] = ()


class ScriptReader:
    """An iterable over a stream's commands, without blank lines and comments.

    Iteration raises `InvalidRequestError` if a command has no end.
    """

    def __init__(self, stream: BinaryIO) -> None:
        self.line_number = 0
        """The line on which the latest command starts."""
        self.cr_comment_line: int | None = None
        """The first line whose comment hides commands that follow a lone carriage return."""
        self._mistakes: dict[QuotingMistake, None] = {}
        self._stream = stream
        self._lines_read = 0
        self._command_bytes = 0
        self._line = b""
        self._position = 0

    def __iter__(self) -> Iterator[ScriptCommand]:
        while True:
            self.line_number, self._command_bytes = self._lines_read + 1, 0
            if not self._next_line():
                return
            command = self._read_command()
            if command.words or command.operator:
                yield command

    def _next_line(self) -> bool:
        """Move to the start of the next line. Return False at the end of the stream."""
        line = self._stream.readline(COMMAND_BYTES_MAX - self._command_bytes + 1)
        self._command_bytes += len(line)
        if self._command_bytes > COMMAND_BYTES_MAX:
            raise InvalidRequestError(
                f"command is too long: the limit is {COMMAND_BYTES_MAX} bytes",
                hint="check for an unclosed quote",
            )
        self._line = line if self._lines_read else line.removeprefix(BOM_UTF8)
        self._position = 0
        self._lines_read += 1
        return bool(line)

    def _read_command(self) -> ScriptCommand:
        words: list[bytearray] = []
        operator = ""
        is_in_word = False
        self._mistakes.clear()
        while token := _UNQUOTED_TOKEN.match(self._line, self._position):
            self._position = token.end()
            kind = token.lastgroup
            if kind == "space":
                is_in_word = False
            elif kind == "operator":
                operator, is_in_word = operator or token[0].decode(), False
            elif kind == "continuation":
                if not self._next_line():
                    raise InvalidRequestError(
                        "the input ends after a backslash", hint="remove the backslash, or quote it"
                    )
            elif is_in_word:
                words[-1] += self._read_text(token, words[-1])
            elif token[0].startswith(b"#"):
                if _COMMAND_AFTER_CR.search(self._line, self._position):
                    self.cr_comment_line = self.cr_comment_line or self._lines_read
                break
            else:
                words.append(bytearray(self._read_text(token, b"")))
                is_in_word = True
        decoded = [os.fsdecode(bytes(word)) for word in words]
        return ScriptCommand(decoded, operator, self._line.endswith(b"\n"), tuple(self._mistakes))

    def _read_text(self, token: re.Match[bytes], word: bytes | bytearray) -> bytes:
        """Return the literal text that a token stands for, or that it opens if it is a quote.

        `word` is the text of the current word so far.
        """
        quote = token["quote"]
        if quote is None:
            return token["plain"] or token["escaped"]
        text = self._read_quoted(quote)
        self._note_mistakes(token, word, text)
        if quote == b"'":
            return text
        return decode_ansi_c(text) if quote == b"$'" else _DOUBLE_QUOTED_ESCAPE.sub(rb"\1", text)

    def _note_mistakes(self, quote: re.Match[bytes], word: bytes | bytearray, text: bytes) -> None:
        """Examine the characters on either side of the quoted text that has just been read."""
        before = quote.string[quote.start() - 1 : quote.start()]
        ends_in_word = _WORD_CHARACTER.match(self._line, self._position)
        if b"\n" in text and (ends_in_word or _WORD_CHARACTER.match(before)):
            self._mistakes[QuotingMistake.STRAY_QUOTE] = None
        opens_string = before in (b"{", b"[", b",", b":")
        if quote[0] == b'"' and (opens_string or ends_in_word) and _JSON_START.match(word or text):
            self._mistakes[QuotingMistake.UNQUOTED_JSON] = None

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
            if not self._next_line():
                raise InvalidRequestError(
                    "unclosed quote", hint="quote keys and values with `printf %q` or jq's `@sh`"
                )
