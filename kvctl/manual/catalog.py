"""Lookup of manual pages and their sections, glossary terms, Python names and exit codes."""

from __future__ import annotations

import re
from collections.abc import Iterator
from difflib import get_close_matches
from typing import NamedTuple

from kvctl.manual.pages import exit_code_meaning, find_section, page_files, page_text
from kvctl_node.errors import InvalidRequestError

PAGE_GROUPS = {
    "Getting started": "install failures dashboard coming-from",
    "Concepts": "architecture keys data-types expiry guarantees",
    "Learning and teaching": "learn lab assignments",
    "Operations": "membership data-centers upgrade performance troubleshooting",
    "Observability and testing": "testing simulate check scenarios copies monitoring",
    "Integration": "scripts records redis http cassandra",
    "Reference": "commands settings python json protocol glossary",
}
"""The sections of the `index` page and of the site's sidebar, with their pages in reading order."""

PAGE_ALIASES = {
    "api": "python",
    "habits": "coming-from",
    "members": "membership",
    "speed": "performance",
    "trouble": "troubleshooting",
    "words": "glossary",
}
"""Other names that open a page, including its name in earlier releases."""

SECTION_ALIASES = {
    "autoscale": ("membership", "Autoscaling"),
    "disks": ("failures", "Disk failures"),
    "events": ("monitoring", "Events"),
    "example-service": ("testing", "Example service"),
    "exit-codes": ("scripts", "Exit codes"),
    "limits": ("keys", "Limits"),
    "lost+found": ("troubleshooting", "lost+found"),
    "metrics": ("monitoring", "Metrics"),
    "sqlite": ("copies", "SQLite files"),
    "sqlite3": ("copies", "SQLite files"),
    "stores": ("records", "External stores"),
    "traces": ("monitoring", "Tracing"),
}
"""Names that open one section of a page, with the page and the section's title."""

_HEADER = re.compile(r"# .+\n\n(.+)\n")
_EXIT_CODE = re.compile(r"(?:exit )?(?:code )?(\d+)")
_TYPO_CUTOFF = 0.8
_SUGGESTIONS_MAX = 3


class Term(NamedTuple):
    """A row of the glossary."""

    name: str
    synonyms: list[str]
    definition: str
    page: str
    example: str

    def markdown(self) -> str:
        also = f" (also: {', '.join(self.synonyms)})" if self.synonyms else ""
        example = f"    $ {self.example}\n\n" if self.example else ""
        return (
            f"**{self.name}**{also}\n\n{self.definition}\n\n"
            f"{example}See `kvctl help {self.page}`.\n"
        )


def topics() -> dict[str, str]:
    """Return each page's one-line description by page name, sorted by name."""
    descriptions = {}
    for name, file in page_files().items():
        header = _HEADER.match(file.read_text(encoding="utf-8"))
        assert header is not None, f"{name} must begin with a title and a one-line description"
        descriptions[name] = header[1]
    return descriptions


def find_page(name: str) -> str | None:
    """Return the page or section alias that `name` refers to, allowing spaces for hyphens."""
    page = "-".join(name.lower().split())
    page = PAGE_ALIASES.get(page, page)
    return page if page in page_files() or page in SECTION_ALIASES else None


def topic_text(name: str) -> str:
    """Return a page as Markdown. Raise `InvalidRequestError` if there is no such page."""
    page = find_page(name)
    if page is None:
        raise InvalidRequestError(f"unknown help topic {name!r}", hint=_suggest_topic(name))
    if page in SECTION_ALIASES:
        section = find_section(*SECTION_ALIASES[page])
        assert section is not None, f"the section for {page} is missing"
        return section
    return page_text(page)


def section_text(name: str) -> str | None:
    """Return the section that `name` refers to as `PAGE TITLE`, such as `json status`."""
    first, _, title = name.partition(" ")
    page = find_page(first)
    if page in SECTION_ALIASES:
        page, _ = SECTION_ALIASES[page]
    if page == "python":
        return find_section(page, title) or _python_entry(title)
    return find_section(page, title) if page in page_files() else None


def _python_entry(name: str) -> str | None:
    """Return the reference for a public name, such as `GetResult` or `kvctl.Cluster.kill`."""
    name = name.removeprefix("kvctl.")
    text = page_text("python")
    path = rf"(?:kvctl\.(?:[a-z_.]+\.)?)?{re.escape(name)}"
    if heading := re.search(rf"^##+ ({path})$", text, re.MULTILINE):
        return find_section("python", heading[1])
    next_entry = r"^(?:\* )?\*\*kvctl\.|^#|^Subclasses of |\Z"
    entry = re.search(rf"\*\*{path}\*\*: .*?(?={next_entry})", text, re.MULTILINE | re.DOTALL)
    return entry[0].rstrip() + "\n" if entry else None


def glossary() -> Iterator[Term]:
    table = page_text("glossary").partition("\n| --- ")[2].partition("\n\n")[0]
    for row in table.splitlines()[1:]:
        name, synonyms, definition, page, example = (
            cell.strip() for cell in row.strip("|").split("|")
        )
        also = synonyms.split(", ") if synonyms else []
        topic = page.strip("`").removeprefix("kvctl help ")
        yield Term(name, also, definition, topic, example.strip("`"))


def find_term(name: str) -> Term | None:
    """Return the glossary entry for a term or synonym, ignoring case, punctuation and plurals."""
    terms, normalized = list(glossary()), normalize_term(name)
    by_name = (term for term in terms if normalize_term(term.name) == normalized)
    by_synonym = (term for term in terms if normalized in map(normalize_term, term.synonyms))
    return next(by_name, None) or next(by_synonym, None)


def definition_text(name: str) -> str | None:
    """Return the definition of a term, Python name or exit code as Markdown, if there is one."""
    if code := _EXIT_CODE.fullmatch(name.lower()):
        meaning = exit_code_meaning(code[1])
        text = f"**Exit code {code[1]}**: {meaning}\n\nSee `kvctl help exit-codes`.\n"
        return text if meaning else None
    term = find_term(name)
    return term.markdown() if term else _python_entry(name)


def normalize_term(term: str) -> str:
    """Return a form of `term` that ignores case, punctuation and a plural."""
    return re.sub(r"[\W_]", "", term.lower()).removesuffix("s")


def _suggest_topic(name: str) -> str:
    """Suggest a similar page or term, or else the pages that mention `name` most often."""
    pages, lower = list(page_files()), name.lower()
    titles = [*pages, *SECTION_ALIASES]
    names = [*titles, *(term.name.lower() for term in glossary())]
    similar = [page for page in titles if page.startswith(lower.replace(" ", "-"))]
    if similar := similar or get_close_matches(lower, names, n=1, cutoff=_TYPO_CUTOFF):
        return f"did you mean `kvctl help {similar[0]}`?"
    word = re.compile(rf"(?<!\w){re.escape(name)}s?(?!\w)", re.IGNORECASE)
    mentions = {page: len(word.findall(page_text(page))) for page in pages}
    ranked = sorted(filter(mentions.get, pages), key=lambda page: -mentions[page])
    if ranked:
        return "try " + " or ".join(f"`kvctl help {page}`" for page in ranked[:_SUGGESTIONS_MAX])
    return "run `kvctl help` to list the pages"
