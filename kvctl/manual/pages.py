"""Access to the Markdown source of the manual pages."""

import re
import shlex
from collections.abc import Mapping
from functools import cache
from pathlib import Path

_MANUAL = Path(__file__).parent
_PAGE_DIRECTORY = re.compile(r"(?<=\]\()(?:\.\./)?(?:guides|reference)/")
"""Matches the directory in a link to a page. Page names are unique without it."""
_COMMENT = re.compile(r"^<!-- .+ -->\n+", re.MULTILINE)
"""Matches the HTML comments that delimit a generated table."""
_PICTURE = re.compile(r"^!\[[^]]*\]\(.+\)\n+", re.MULTILINE)
"""Matches a picture. Pictures are not installed, so only the repository and the site show them."""
_SOURCE_LINK = re.compile(r"\[([^][]+)\]\((?:\.\./)+([^)]+)\)")
"""Matches a link to a file in the repository. Elsewhere, it is shown as the file's path."""
_CODE_OR_HEADING = re.compile(r"^```.*?^```|^##+ ([^\n]+)", re.MULTILINE | re.DOTALL)
CROSS_REFERENCE = re.compile(
    r"\[(?P<text>[^][]+)\]\((?!\))(?:(?P<page>[\w-]+)\.md)?(?:#(?P<anchor>[\w-]+))?\)"
)
"""Matches a link to a manual page or section, such as `[Limits](keys.md#limits)`."""


@cache
def page_files() -> Mapping[str, Path]:
    """Return the path of each page by name, sorted by name."""
    return {file.stem: file for file in sorted(_MANUAL.rglob("*.md"), key=lambda file: file.stem)}


def page_source(name: str) -> str:
    """Return the Markdown of a page, without pictures or the markers around generated tables.

    Its links refer to other pages as if they were all in one directory.
    """
    source = _PAGE_DIRECTORY.sub("", page_files()[name].read_text(encoding="utf-8"))
    return _SOURCE_LINK.sub(r"\1 (`\2`)", _PICTURE.sub("", _COMMENT.sub("", source)))


def page_text(name: str) -> str:
    """Return a page for the terminal, where each cross-reference is a `kvctl help` command."""

    def as_command(link: re.Match[str]) -> str:
        text, page = link["text"], link["page"] or name
        title = section_titles(page)[link["anchor"]] if link["anchor"] else ""
        words = [page, *map(shlex.quote, title.split())]
        command = f"`kvctl help {' '.join(words)}`"
        return command if text.lower() in (page, title.lower()) else f"{text} ({command})"

    return CROSS_REFERENCE.sub(as_command, page_source(name))


@cache
def section_titles(name: str) -> Mapping[str, str]:
    """Return the titles of a page's sections by the anchor that GitHub gives them."""
    titles = filter(None, _CODE_OR_HEADING.findall(page_source(name)))
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-"): title for title in titles}


def section(topic: str, heading: str) -> str:
    """Return the text under a level-2 heading of a page, joined into one paragraph."""
    text = page_text(topic).partition(f"\n## {heading}\n")[2].partition("\n#")[0]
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
