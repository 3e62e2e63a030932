"""The documented order of the packages, which the architecture tests enforce.

CONTRIBUTING.md tabulates the core, and the overview of `kvctl.extensions` the extensions.
"""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
TABLES = ("kvctl_node", "kvctl")
"""The subjects of the tables in CONTRIBUTING.md, in order."""
EXTENSIONS = "kvctl.extensions"
GLUE = "glue"
"""The layer of the modules that connect the extensions to the commands and demos."""

_OVERVIEW = (ROOT / "kvctl/extensions/__init__.py").read_text(encoding="utf-8")
_GLUE_PREFIXES = tuple(
    f"{EXTENSIONS}.{name}."
    for name in re.findall(r"`(\w+\.\w+)`", _OVERVIEW.partition("owns the glue")[2])
)


def table_rows(table: str) -> list[list[str]]:
    """Return the packages on each row of a table."""
    guide = (ROOT / ".github/CONTRIBUTING.md").read_text(encoding="utf-8")
    tables = re.findall(r"^\| Package \|.*\n.*\n((?:\|.*\n)+)", guide, re.MULTILINE)
    rows = tables[TABLES.index(table)].splitlines()
    return [re.findall(r"`(\w+)`", row.split("|")[1]) for row in rows]


def documented_layers(package: str) -> dict[str, tuple[int, ...]]:
    """Return the rank of each layer. A layer imports no layer whose rank compares greater.

    An extension ranks just above the core package that it builds on, and glue ranks above all.
    """
    rows = table_rows(package)
    layers = {name: (number,) for number, names in enumerate(rows) for name in names}
    if package == "kvctl":
        extensions = re.findall(r"^    ([a-z_]+) +([a-z_]+)  ", _OVERVIEW, re.MULTILINE)
        for number, (name, base) in enumerate(extensions):
            layers[f"extensions.{name}"] = (*layers[base], number)
        layers |= {"extensions": (0,), GLUE: (len(rows),)}
    return layers


def layer_of(module: str) -> str:
    """Return the layer of a module, such as `cli`, `extensions.lab` or `GLUE`."""
    if f"{module}.".startswith(_GLUE_PREFIXES):
        return GLUE
    return ".".join(module.split(".")[1 : 3 if is_extension(module) else 2])


def is_extension(module: str) -> bool:
    """Return True if the named module belongs to an extension."""
    return module.startswith(f"{EXTENSIONS}.")
