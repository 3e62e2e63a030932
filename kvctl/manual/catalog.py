"""Lookup of manual pages and their sections, glossary terms, Python names and exit codes."""

import re
from collections.abc import Iterator
from difflib import get_close_matches
from itertools import chain
from typing import NamedTuple

from kvctl.manual.pages import (
    exit_code_meaning,
    find_section,
    page_files,
    page_text,
    section_titles,
)
from kvctl.text.stems import word_stems
from kvctl_node.errors import InvalidRequestError
from kvctl_node.shell_quoting import shell_join

FIRST_GROUP = "Start here"
GUIDE_GROUPS = {
    FIRST_GROUP: ("install", "keys", "failures", "dashboard", "testing", "learn"),
    "Applications": ("python", "data-types", "expiry", "redis", "http", "cassandra", "scripts"),
    "Testing": ("simulate", "check"),
    "Operations": ("membership", "data-centers", "copies", "monitoring", "records", "upgrade"),
    "Teaching": ("game-day", "lab", "assignments"),
}
"""The pages in `guides`, by subject and in reading order."""

REFERENCE_GROUPS = {
    "Concepts": ("architecture", "guarantees", "lost-disks", "performance", "glossary"),
    "Command line": ("commands", "coming-from", "troubleshooting", "benchmarks"),
    "Formats": ("settings", "scenarios", "json", "protocol"),
}
"""The pages in `reference` that do not belong to a guide, by subject."""

PAGE_ALIASES = {"api": "python-reference"}
"""Other names that open a page."""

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


class Heading(NamedTuple):
    """The heading of a section."""

    page: str
    title: str

    @property
    def command(self) -> str:
        """The command that shows the section."""
        return shell_join("kvctl", "help", self.page, *self.title.lower().split())

    def text(self) -> str:
        section = _whole_section(self.page, self.title)
        assert section is not None, f"{self.page} has no section {self.title}"
        return section


def reference_page(guide: str) -> str | None:
    """Return the name of the reference page that belongs to a guide, if there is one."""
    name = f"{guide}-reference"
    return name if name in page_files() else None


def page_groups() -> dict[str, tuple[str, ...]]:
    """Return every page except the index, by its heading there and in the site's sidebar."""
    guides = chain.from_iterable(GUIDE_GROUPS.values())
    details = tuple(filter(None, map(reference_page, guides)))
    return {**GUIDE_GROUPS, **REFERENCE_GROUPS, "Details for the guides": details}


def topics() -> dict[str, str]:
    """Return each page's one-line description by page name, in reading order."""
    descriptions = {}
    for name in chain(*page_groups().values(), ["index"]):
        header = _HEADER.match(page_files()[name].read_text(encoding="utf-8"))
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
        raise unknown_topic(name)
    if page in SECTION_ALIASES:
        section = _whole_section(*SECTION_ALIASES[page])
        assert section is not None, f"the section for {page} is missing"
        return section
    return page_text(page)


def section_text(name: str) -> str | None:
    """Return the section that `name` refers to as `PAGE TITLE`, such as `json status`."""
    first, _, title = name.partition(" ")
    page = find_page(first)
    if page in SECTION_ALIASES:
        page, _ = SECTION_ALIASES[page]
    if page is None:
        return None
    section = _whole_section(page, title)
    if section is None and page in ("python", "python-reference"):
        return _python_entry(title)
    return section


def find_headings(query: str) -> list[Heading]:
    """Return the headings that contain every word of `query`, best match first.

    A heading matches better if it has fewer other words, or else if it comes earlier in the manual.
    """
    wanted = set(word_stems(query))
    if not wanted:
        return []
    found: dict[tuple[str, str], Heading] = {}
    for page in chain(*page_groups().values()):
        for title in section_titles(page).values():
            if wanted <= set(word_stems(title)):
                # A section that continues on the guide's reference page counts once.
                found.setdefault((page.removesuffix("-reference"), title), Heading(page, title))
    return sorted(found.values(), key=lambda heading: len(word_stems(heading.title)))


def _whole_section(page: str, title: str) -> str | None:
    """Return a section from a guide or its reference page, or from both if each has a part."""
    guide = page.removesuffix("-reference")
    reference = reference_page(guide)
    introduction = find_section(guide, title)
    details = find_section(reference, title) if reference else None
    if introduction and details:
        _, _, without_heading = details.partition("\n")
        return introduction + without_heading
    return introduction or details


def _python_entry(name: str) -> str | None:
    """Return the reference for a public name, such as `GetResult` or `kvctl.Cluster.kill`."""
    name = name.removeprefix("kvctl.")
    text = page_text("python-reference")
    path = rf"(?:kvctl\.(?:[a-z_.]+\.)?)?{re.escape(name)}"
    if heading := re.search(rf"^##+ ({path})$", text, re.MULTILINE):
        return find_section("python-reference", heading[1])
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


def unknown_topic(name: str) -> InvalidRequestError:
    return InvalidRequestError(f"unknown help topic {name!r}", hint=_suggest_topic(name))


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
