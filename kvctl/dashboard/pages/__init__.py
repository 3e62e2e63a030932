"""The pages, in the order of their keys. A new page is listed here and nowhere else.

`overview`, `nodes`, `conflicts`, `hints`, `merkle`, `timeline`, `logs` and `load` have one page
each. `page` is their base class, `parts` has their tables and panes.

The module of a page is imported when the page is made, which is after the first picture for all but
the overview (`kvctl.dashboard.app_base`).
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
"""Key → the name of its page. The class of `nodes` is `NodesPage` in the module `nodes`."""


def page_class(name: str) -> type[Page]:
    """The class of the page with this name."""
    module = import_module(f"{__name__}.{name}")
    found: type[Page] = getattr(module, f"{name.capitalize()}Page")
    return found
