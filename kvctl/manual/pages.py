"""Access to the Markdown source of the manual pages."""

from __future__ import annotations

import re
from pathlib import Path

_TOPICS = Path(__file__).parent / "topics"
_COMMENT = re.compile(r"^<!-- .+ -->\n+", re.MULTILINE)
"""Matches the HTML comments that delimit a generated table."""


def page_files() -> dict[str, Path]:
    """Return the path of each page by name, sorted by name."""
    return {file.stem: file for file in sorted(_TOPICS.glob("*.md"), key=lambda file: file.stem)}


def page_text(name: str) -> str:
    """Return the Markdown of a page, without the markers around generated tables."""
    return _COMMENT.sub("", page_files()[name].read_text(encoding="utf-8"))


def section(topic: str, heading: str) -> str:
    """Return the text under a level-3 heading of a page, joined into one paragraph."""
    text = page_text(topic).partition(f"\n### {heading}\n")[2].partition("\n#")[0]
    return " ".join(text.split())


def find_section(topic: str, title: str) -> str | None:
    """Return the Markdown of the section with this title, in any case, with its subsections."""
    block_or_line = r"```.*?\n```\n|[^\n]*\n"  # A comment in a code block is not a heading.
    pattern = rf"^(#{{2,}}) (?i:{re.escape(title)})\n(?:{block_or_line})*?(?=(?!\1#)#+ |\Z)"
    found = re.search(pattern, page_text(topic), re.MULTILINE | re.DOTALL)
    return found[0].rstrip() + "\n" if found else None


def exit_code_meaning(code: int | str) -> str:
    """Return the manual's description of an exit code, or "" if the code is unknown."""
    meaning = re.search(rf"^\| {code} \| (.+) \|$", page_text("scripts"), re.MULTILINE)
    return meaning[1] if meaning else ""
