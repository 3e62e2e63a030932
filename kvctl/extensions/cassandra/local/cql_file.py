"""Splitting a CQL file into statements, by the lexical rules of Cassandra's grammar.

A semicolon ends a statement unless it is in a comment, a string, a quoted name, a `$$` body or a
batch. The last statement needs no semicolon.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from kvctl_node.advice import Advice
from kvctl_node.config.parsing import DECODE_ERRORS, describe_decode_error, normalize_text
from kvctl_node.errors import InvalidRequestError

FILE_BYTES_MAX = 16 * 1024 * 1024
_TOKEN = re.compile(
    r"""
      (?P<comment> (?:--|//) [^\n]* | /\* .*? \*/ )
    | '[^']*' | "[^"]*" | \$\$ .*? \$\$
    | (?P<unclosed> /\* | ' | " | \$\$ )
    | \w+ | \S
    """,
    re.VERBOSE | re.DOTALL,
)
"""An escaped quote, which is doubled, reads as two adjacent tokens. That splits the same way."""
_UNCLOSED = {"/*": "comment", "'": "string", '"': "quoted name", "$$": "$$ string"}
_CQLSH_COMMANDS = frozenset(
    {"CAPTURE", "CONSISTENCY", "COPY", "EXIT", "EXPAND", "LOGIN", "PAGING", "QUIT", "SERIAL"}
    | {"SHOW", "SOURCE", "TRACING"}
)


class Statement(NamedTuple):
    """A statement without its final semicolon."""

    path: Path
    line: int
    """The line on which the statement starts."""
    keyword: str
    """The statement's first word, in upper case."""
    text: str


def read_statements(path: Path) -> list[Statement]:
    """Return a file's statements. Raises `InvalidRequestError`."""
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise InvalidRequestError(f"cannot read {path}: {error.strerror}") from error
    if len(data) > FILE_BYTES_MAX:
        raise InvalidRequestError(
            f"{path} is larger than {FILE_BYTES_MAX >> 20} MiB",
            hint="keep the schema in the file, and load bulk data separately",
        )
    try:
        text = normalize_text(data).decode().replace("\r\n", "\n")
    except DECODE_ERRORS as error:
        reason = describe_decode_error(error, data)
        raise InvalidRequestError(f"cannot read {path}: {reason}") from error
    statements = []
    line, counted = 1, 0
    for first, end in _spans(path, text):
        line, counted = line + text.count("\n", counted, first.start()), first.start()
        keyword = first[0].upper()
        if keyword in _CQLSH_COMMANDS:
            raise InvalidRequestError(
                f"{path}, line {line}: {keyword} is a cqlsh command, not a CQL statement",
                hint=Advice(
                    "remove it, or run the file with {}", ("exec", "--", "cqlsh", "-f", "FILE")
                ),
            )
        statements.append(Statement(path, line, keyword, text[first.start() : end]))
    return statements


def _spans(path: Path, text: str) -> Iterator[tuple[re.Match[str], int]]:
    """Yield the first token and the end offset of each statement."""

    def unterminated(kind: str, token: re.Match[str], closer: str) -> InvalidRequestError:
        line = text.count("\n", 0, token.start()) + 1
        return InvalidRequestError(
            f"{path}, line {line}: unterminated {kind}", hint=f"end it with {closer}"
        )

    first, end, previous, in_batch = None, 0, "", False
    for token in _TOKEN.finditer(text):
        if opener := token["unclosed"]:
            raise unterminated(_UNCLOSED[opener], token, opener[::-1])
        if token["comment"]:
            continue
        word = token[0].upper()
        if word == ";" and not in_batch:
            if first:
                yield first, end
            first = None
            continue
        if first is None:
            first, in_batch = token, word == "BEGIN"
        elif (previous, word) == ("APPLY", "BATCH"):
            in_batch = False
        end, previous = token.end(), word
    if first and in_batch:
        raise unterminated("batch", first, "APPLY BATCH")
    if first:
        yield first, end
