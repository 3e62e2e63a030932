"""Word wrapping for narrow terminals that keeps commands safe to copy and paste."""

import re
from collections.abc import Sequence

from kvctl.text.command_hints import CODE_SPAN
from kvctl.text.width import cell_width, stabilize_width
from kvctl_node.advice import cluster_arguments, command_line
from kvctl_node.shell_quoting import shell_quote

_INDENT = "  "
# Compiled on first use, because every command imports this module.
_UNBREAKABLE = rf"""(?x)
        \(?{CODE_SPAN}\S*  # a span in backticks; a quoted key may contain more of them
       | [("'`]*kvctl(?:\ -c\ \S+)? (?:\ [a-z]+){{0,2}}  # a bare command's name
         (?:\ (?: '[^']*' | -\S+ | [A-Z][A-Z:|]*\b | \S*[0-9=<>:/*$']\S* ))*  # its arguments
         \S*
       | \S+"""


def wrap_text(text: str, width: int) -> list[str]:
    """Wrap text to `width` cells, with a two-cell hanging indent.

    An unbreakable span that is too long, such as a command, overflows its row. The terminal then
    soft-wraps the span, so it is still copied as a single line.
    """
    if cell_width(stabilize_width(text)) <= width:
        return [text]
    indent = " " * (len(text) - len(text.lstrip())) + _INDENT
    rows, row, end = [], "", 0
    for match in re.finditer(_UNBREAKABLE, text):
        longer = row + text[end : match.end()]  # Include the preceding whitespace.
        if row and cell_width(stabilize_width(longer)) > width:
            rows.append(row)
            longer = indent + match[0]
        row, end = longer, match.end()
    return [*rows, row]


def wrap_command(words: Sequence[str], cluster: str = "", *, width: int) -> list[str]:
    r"""Wrap a kvctl command to about `width` cells, using `\` for line continuation."""
    if not command_line(words, cluster):
        return []
    rows, row = [], "kvctl"
    for word in map(shell_quote, (*cluster_arguments(cluster), *words)):
        if cell_width(f"{row} {word} \\") > width and row.strip():
            rows.append(f"{row} \\")
            row = _INDENT + word
        else:
            row = f"{row} {word}"
    return [*rows, row]
