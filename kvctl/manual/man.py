"""Conversion of manual pages from Markdown to troff, for `man`."""

import re

_INLINE_MARKUP = re.compile(r"\*\*(.+?)\*\*|`(.+?)`|\*(\S.*?)\*")


def man_page(name: str, summary: str, text: str, *, section: int = 7) -> str:
    """Convert Markdown headings, paragraphs, lists, code and tables to a troff man page.

    Use section 7 for manual topics and section 1 for commands.
    """
    lines = [
        f'.TH "KVCTL-{name.upper()}" {section}',
        ".SH NAME",
        f"kvctl-{name} \\- {_escape_troff(summary)}",
        ".SH DESCRIPTION",
    ]
    fenced = is_code = False
    for line in text.splitlines()[1:]:
        if line.startswith("```"):
            fenced = not fenced
            continue
        # A blank line does not end a code block.
        line_is_code = fenced or line.startswith("    ") or (is_code and not line)
        if line_is_code != is_code:
            lines.append(".nf" if line_is_code else ".fi")
            is_code = line_is_code
        lines += (
            [_escape_control_line(_escape_troff(line))] if is_code else _convert_prose_line(line)
        )
    return "\n".join([*lines, ""])


def _convert_prose_line(line: str) -> list[str]:
    if line.startswith("#"):
        depth = len(line) - len(line.lstrip("#"))
        return [f"{'.SH' if depth < 3 else '.SS'} {_convert_inline_markup(line.lstrip('# '))}"]
    if line.startswith("* "):
        return [".IP \\(bu 2", _convert_inline_markup(line[2:])]
    if line.startswith("| ---"):
        return []
    if line.startswith("| "):
        first, *rest = [cell.strip() for cell in line.strip("|").split(" | ")]
        return [
            ".TP",
            _convert_inline_markup(first),
            _convert_inline_markup(", ".join(cell for cell in rest if cell)) or "\\&",
        ]
    return [_escape_control_line(_convert_inline_markup(line))] if line else [".PP"]


def _escape_control_line(line: str) -> str:
    """Escape a line that troff would otherwise interpret as a request."""
    return f"\\&{line}" if line.startswith((".", "'")) else line


def _convert_inline_markup(text: str) -> str:
    """Convert Markdown emphasis and code spans to troff bold."""
    parts, offset = [], 0
    for match in _INLINE_MARKUP.finditer(text):
        parts += [
            _escape_troff(text[offset : match.start()]),
            "\\fB",
            _escape_troff(match[match.lastindex or 0]),
        ]
        parts.append("\\fR")
        offset = match.end()
    return "".join(parts) + _escape_troff(text[offset:])


def _escape_troff(text: str) -> str:
    return text.replace("\\", "\\e").replace("-", "\\-")
