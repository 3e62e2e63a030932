"""Conversion of the `kvctl help PAGE` references in docstrings and pages to Markdown links."""

import os
import re
from pathlib import Path

from kvctl.manual.catalog import SECTION_ALIASES, find_page, reference_page
from kvctl.manual.pages import page_files, section_titles

_PAGE_FILE = re.compile(r"(?<=\]\()([\w-]+)\.md")
_CODE_OR_REFERENCE = re.compile(
    r"^```.*?^```|^    [^\n]*|(?<![Rr]un\s)`kvctl help ([\w-]+) ?([^`\n]*)`", re.M | re.S
)


def with_links(page: str, directory: Path) -> str:
    """Link each reference, unless it is in a code block or follows the word "run".

    Links to pages become relative to `directory`, which is where `page` is stored.
    """

    def relative_path(found: re.Match[str]) -> str:
        return os.path.relpath(page_files()[found[1]], directory)

    return _PAGE_FILE.sub(relative_path, _CODE_OR_REFERENCE.sub(_link, page))


def _link(found: re.Match[str]) -> str:
    name = found[1] and find_page(found[1])
    if not name:
        return found[0]
    page, section = SECTION_ALIASES.get(name, (name, ""))
    wanted = (found[2] or section).lower()
    if not wanted:
        return f"[{page}]({page}.md)"
    for candidate in filter(None, (page, reference_page(page))):
        for anchor, title in section_titles(candidate).items():
            if title.lower() in (wanted, f"kvctl.{wanted}"):
                return f"[{title}]({candidate}.md#{anchor})"
    return found[0]
