"""Tests that the overview in each package's `__init__.py` matches the package's modules."""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = sorted(
    path.parent
    for source in ("kvctl", "node/kvctl_node")
    for path in (ROOT / source).rglob("__init__.py")
)
_NAME = r"`[a-z][a-z0-9_.]*`"
_BULLET = re.compile(rf"^\* ({_NAME}(?:(?:,|,? and)\s+{_NAME})*)", re.MULTILINE)
_TABLE_ROW = re.compile(r"^    +([a-z][a-z0-9_]*)  +\S", re.MULTILINE)


def modules_in(package: Path) -> set[str]:
    children = [*package.glob("*.py"), *(path.parent for path in package.glob("*/__init__.py"))]
    return {child.stem for child in children if not child.name.startswith("_")}


def listed_modules(overview: str, modules: set[str]) -> set[str]:
    """Return the names that begin the bullets or indented rows of an overview.

    A list in which no name is one of `modules` is about something else, such as data files.
    """
    bullets = {name for head in _BULLET.findall(overview) for name in re.findall("`(.+?)`", head)}
    rows = set(_TABLE_ROW.findall(overview))
    return {name for names in (bullets, rows) if names & modules for name in names}


def exists(package: Path, name: str) -> bool:
    """Return True if `name` is a file in `package`, or a module relative to it or to the root."""
    paths = [base.joinpath(*name.split(".")) for base in (package, ROOT, ROOT / "node")]
    candidates = [path / "__init__.py" for path in paths] + [
        path.with_suffix(".py") for path in paths
    ]
    return (package / name).is_file() or any(path.is_file() for path in candidates)


def overview_problems(package: Path) -> list[str]:
    overview = ast.get_docstring(ast.parse((package / "__init__.py").read_bytes())) or ""
    modules = modules_in(package)
    listed = listed_modules(overview, modules)
    mentioned = set(re.findall(r"(?:`|^    +)(\w+)", overview, re.MULTILINE))
    return [
        *(f"{name} does not exist" for name in sorted(listed) if not exists(package, name)),
        *(f"{name} is not mentioned" for name in sorted(modules - mentioned) if listed),
    ]


def test_an_overview_that_lists_modules_names_all_of_them_and_no_others() -> None:
    problems = {str(path.relative_to(ROOT)): overview_problems(path) for path in PACKAGES}
    assert {package: found for package, found in problems.items() if found} == {}


@pytest.mark.parametrize(
    "overview", ["* `kept` and `gone`: two modules.", "    kept   a module\n    gone   another"]
)
def test_a_stale_overview_is_detected(tmp_path: Path, overview: str) -> None:
    (tmp_path / "__init__.py").write_text(f'"""A package.\n\nIts modules:\n\n{overview}\n"""')
    for module in ("kept.py", "added.py"):
        (tmp_path / module).touch()
    assert overview_problems(tmp_path) == ["gone does not exist", "added is not mentioned"]
