"""The table of mechanisms in `learn-reference`, which leads from a name to a demo and a section."""

from collections.abc import Iterator
from typing import NamedTuple

from kvctl.manual.catalog import find_term, normalize_term
from kvctl.manual.pages import CROSS_REFERENCE, page_source, section_titles

_TABLE_HEADING = "| Mechanism | Command | Demo | Manual |\n"


class Mechanism(NamedTuple):
    """A row of the table."""

    names: list[str]
    command: str
    """A command line that shows the mechanism."""
    demo: str
    """The demo that shows the mechanism, or "" if there is none."""
    topic: str
    """The arguments of `kvctl help` that show the mechanism's page or section."""


def mechanisms() -> Iterator[Mechanism]:
    _, _, after_heading = page_source("learn-reference").partition(_TABLE_HEADING)
    table, _, _ = after_heading.partition("\n\n")
    for row in table.splitlines()[1:]:  # The first line separates the heading from the rows.
        names, commands, demo, manual = (cell.strip() for cell in row.strip("|").split("|"))
        link = CROSS_REFERENCE.fullmatch(manual)
        assert link is not None, f"the row for {names} must end with one link to the manual"
        title = section_titles(link["page"])[link["anchor"]] if link["anchor"] else ""
        topic = f"{link['page']} {title.lower()}".strip()
        yield Mechanism(names.split(", "), commands.split("`")[1], demo.strip("`"), topic)


def find_mechanism(name: str) -> Mechanism | None:
    """Return the mechanism with this name or glossary synonym, ignoring case and plurals."""
    by_name = {normalize_term(known): row for row in mechanisms() for known in row.names}
    term = find_term(name)
    candidates = [name] if term is None else [name, term.name, *term.synonyms]
    for candidate in candidates:
        if mechanism := by_name.get(normalize_term(candidate)):
            return mechanism
    return None
