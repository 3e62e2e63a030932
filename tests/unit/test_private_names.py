"""Tests that a new release of a library cannot break the code that uses its private names."""

import ast
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest
import textual
from packaging.requirements import Requirement
from packaging.version import Version

ROOT = Path(__file__).parents[2]
WITHOUT_A_PUBLIC_WAY = {
    "browser_input.py": {"_xterm_parser"},
    "guarded_app.py": {
        *("_dispatch_message", "_fatal_error", "_handle_exception", "_register_child", "_skip"),
    },
    "input_parser.py": {"_xterm_parser"},
    "stall_watchdog.py": {"_driver"},
    "terminal_size.py": {"_get_terminal_size"},
    "prompt.py": {"_position_to_cell", "_value"},
    "value_area.py": {"_cursor_offset", "_recompute_cursor_offset"},
}
"""The private names of Textual that kvctl uses, by module."""


@pytest.mark.parametrize("library", ["textual", "textual-serve", "cassandra-driver"])
def test_a_library_is_limited_to_the_minor_release_that_is_tested(library: str) -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    groups = (project["dependencies"], *project["optional-dependencies"].values())
    requirements = [Requirement(line) for group in groups for line in group]
    [locked] = re.findall(rf"(?m)^{library}==(.+)", (ROOT / "requirements.lock").read_text())
    major, minor = Version(locked).release[:2]
    releases = (f"{major}.{minor - 1}.99", locked, f"{major}.{minor + 1}")
    accepted = {tuple(r.specifier.filter(releases)) for r in requirements if r.name == library}
    assert accepted == {(locked,)}


def foreign_names(source: str) -> Iterator[str]:
    """Yield the modules that `source` imports, and the attributes that it does not define."""
    nodes = list(ast.walk(ast.parse(source)))
    defined = set(re.findall(r"def (\w+)", source)) | {
        node.attr
        for node in nodes
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
    }
    for node in nodes:
        if isinstance(node, ast.ImportFrom) and node.module:
            yield from node.module.split(".")
        elif isinstance(node, ast.Attribute) and node.attr not in defined:
            yield node.attr


@pytest.mark.slow
def test_only_the_listed_private_names_of_textual_are_used_and_they_still_exist() -> None:
    library = "".join(path.read_text("utf-8") for path in Path(*textual.__path__).rglob("*.py"))
    private = set(re.findall(r"(?:def |self\.|from textual\.)(_[a-z]\w+)", library))
    assert set().union(*WITHOUT_A_PUBLIC_WAY.values()) - private == set()
    unlisted = {
        f"{path.name}: {name}"
        for path in (ROOT / "kvctl").rglob("*.py")
        if "from textual" in (source := path.read_text("utf-8"))
        for name in private.intersection(foreign_names(source))
        if name not in {"_replace", *WITHOUT_A_PUBLIC_WAY.get(path.name, ())}
    }
    assert unlisted == set()
