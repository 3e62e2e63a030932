"""The dashboard's pages. To register a new page, add it to `PAGES`.

Each page has its own module, `base` has their base class, and their tables and panes are in
`kvctl.dashboard.widgets`.

A page's module is imported when the page is created. For every page except the overview, that
happens after the first frame (see `kvctl.dashboard.navigator`).
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kvctl.dashboard.pages.base import Page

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


def page_class(name: str) -> type[Page]:
    """Import and return the class of the page called `name`."""
    module = import_module(f"{__name__}.{name}")
    found: type[Page] = getattr(module, f"{name.capitalize()}Page")
    return found
