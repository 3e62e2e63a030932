"""The dashboard's pages. To register a new page, add it to `PAGES`.

Each page has its own module, `base` has their base class, and their tables and panes are in
`kvctl.dashboard.widgets`. For an engine without node events, such as Cassandra, `survey` has pages
that show only what `Surveys.survey` returns, with `-` for an unknown value.

A page's module is imported when the page is created. For every page except the overview, that
happens after the first frame (see `kvctl.dashboard.navigator`).
"""

from importlib import import_module
from typing import TYPE_CHECKING

from kvctl.engine.base import Need
from kvctl.engine.capabilities import Capability
from kvctl.engine.roles import Events, Logs

if TYPE_CHECKING:
    from kvctl.dashboard.pages.base import Page
    from kvctl.engine.base import Engine

PAGES = {
    "1": "overview",
    "2": "nodes",
    "3": "conflicts",
    "4": "hints",
    "5": "merkle",
    "6": "timeline",
    "7": "logs",
    "8": "load",
}
"""Page names by key binding. The page `nodes` is the class `NodesPage` in the module `nodes`."""
UNNUMBERED_PAGES = ("vnodes", "key")
"""The pages that a key on another page opens. The footer does not list them."""
_NEEDS: dict[str, Need] = {
    "vnodes": Events,
    "conflicts": Capability.SIBLINGS,
    "timeline": Events,
    "logs": Logs,
}
"""The pages that require a role or capability. Without it, they say that they are unavailable."""
_SURVEYED = ("overview", "nodes", "hints", "merkle", "load")
"""The pages that `survey` replaces for an engine without events."""


def is_available(name: str, engine: "Engine | None") -> bool:
    """Return False if the page would only say that `engine` does not support it."""
    return engine is None or name not in _NEEDS or engine.supports(_NEEDS[name])


def page_class(name: str, engine: "Engine | None" = None) -> "type[Page]":
    """Import and return the class of the page called `name`.

    If `engine` lacks what the page needs, return the page's variant for surveys, or else a page
    that says that it is not available.
    """
    needed = Events if name in _SURVEYED else _NEEDS.get(name)
    if engine is None or needed is None or engine.supports(needed):
        module = import_module(f"{__name__}.{name}")
        found: type[Page] = getattr(module, f"{name.capitalize()}Page")
        return found
    from kvctl.dashboard.pages import survey  # noqa: PLC0415 - fast startup

    if name in _SURVEYED:
        return survey.SURVEY_PAGES[name]
    problem = engine.unsupported("this page" if name == "vnodes" else needed.feature).message
    return survey.notice_page(name, f"{problem[0].upper()}{problem[1:]}.")
