"""The tables of packages in CONTRIBUTING.md, which the architecture tests enforce."""

from __future__ import annotations

import re
from pathlib import Path

GUIDE = Path(__file__).parents[2] / ".github" / "CONTRIBUTING.md"
TABLES = ("kvctl_node", "kvctl", "extensions")
"""The subjects of the tables, in order."""


def table_rows(table: str) -> list[list[list[str]]]:
    """Return the names in backticks for each cell of each row of a table."""
    guide = GUIDE.read_text(encoding="utf-8")
    tables = re.findall(r"^\| Package \|.*\n.*\n((?:\|.*\n)+)", guide, re.MULTILINE)
    rows = tables[TABLES.index(table)].splitlines()
    return [[re.findall(r"`([\w.]+)`", cell) for cell in row.split("|")[1:-1]] for row in rows]


def documented_layers(package: str) -> dict[str, tuple[int, ...]]:
    """Return the layer of each subpackage. A package imports no layer that compares greater.

    An extension ranks just above the core package that it builds on.
    """
    layers = {
        name: (number,) for number, (names, _) in enumerate(table_rows(package)) for name in names
    }
    if package == "kvctl":
        for number, (names, [base], _) in enumerate(table_rows("extensions")):
            layers |= {name: (*layers[base], number) for name in names if "." not in name}
    return layers


EXTENSIONS = tuple(f"kvctl.{name}" for names, *_ in table_rows("extensions") for name in names)
CORE_INSIDE_EXTENSIONS = ("kvctl.gateway.http", "kvctl.gateway.http.settings")
"""The HTTP gateway's settings, which are public at this path, and the package that holds them."""


def is_extension(module: str) -> bool:
    """Return True if the named module belongs to an extension."""
    prefixes = tuple(f"{package}." for package in EXTENSIONS)
    return f"{module}.".startswith(prefixes) and module not in CORE_INSIDE_EXTENSIONS
