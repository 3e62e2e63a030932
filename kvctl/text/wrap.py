"""Sentences and commands on a narrow terminal: broken between words, and a command can still be
pasted."""

from __future__ import annotations

import re
from collections.abc import Sequence

from kvctl.text.command_hints import QUOTED, command_line, of_cluster
from kvctl.text.escaping import quoted
from kvctl.text.width import steady, width_of

_INDENT = "  "
_PIECE = re.compile(
    rf"""\(?`(?:{QUOTED}|[^`])*+`\S*  # a span in backticks; a quoted key may contain more of them
       | [("'`]*kvctl(?:\ -c\ \S+)? (?:\ [a-z]+){{0,2}}  # a bare command's name
         (?:\ (?: '[^']*' | -\S+ | [A-Z][A-Z:|]*\b | \S*[0-9=<>:/*$']\S* ))*  # its arguments
         \S*
       | \S+""",
    re.VERBOSE,
)


def rows_of(text: str, width: int) -> list[str]:
    """The text in rows of at most `width` cells, the others two cells further in than the first.

    What has no place in a row by itself, as a long command, is longer: the terminal breaks it, and
    joins it again when it is copied.
    """
    if width_of(steady(text)) <= width:
        return [text]
    indent = " " * (len(text) - len(text.lstrip())) + _INDENT
    rows, row, end = [], "", 0
    for match in _PIECE.finditer(text):
        longer = row + text[end : match.end()]  # with the blanks before it
        if row and width_of(steady(longer)) > width:
            rows.append(row)
            longer = indent + match[0]
        row, end = longer, match.end()
    return [*rows, row]


def command_rows(words: Sequence[str], cluster: str = "", *, width: int) -> list[str]:
    r"""The whole command over several rows of about `width` cells, which `\` joins when pasted."""
    if not command_line(words, cluster):
        return []
    rows, row = [], "kvctl"
    for word in map(quoted, (*of_cluster(cluster), *words)):
        if width_of(f"{row} {word} \\") > width and row.strip():
            rows.append(f"{row} \\")
            row = _INDENT + word
        else:
            row = f"{row} {word}"
    return [*rows, row]
