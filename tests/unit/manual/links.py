"""Conversion of the `kvctl help PAGE` references in docstrings and pages to Markdown links."""

import re

from kvctl.manual.catalog import SECTION_ALIASES, find_page
from kvctl.manual.pages import section_titles

_CODE_OR_REFERENCE = re.compile(
    r"^```.*?^```|^    [^\n]*|(?<![Rr]un\s)`kvctl help ([\w-]+) ?([^`\n]*)`", re.M | re.S
)


def with_links(page: str) -> str:
    """Link each reference, unless it is in a code block or follows the word "run"."""
    return _CODE_OR_REFERENCE.sub(_link, page)


def _link(found: re.Match[str]) -> str:
    name = found[1] and find_page(found[1])
    if not name:
        return found[0]
    page, section = SECTION_ALIASES.get(name, (name, ""))
    wanted = (found[2] or section).lower()
    if not wanted:
        return f"[{page}]({page}.md)"
    for anchor, title in section_titles(page).items():
        if title.lower() in (wanted, f"kvctl.{wanted}"):
            return f"[{title}]({page}.md#{anchor})"
    return found[0]
