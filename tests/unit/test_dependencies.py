"""Tests that `pyproject.toml` declares every package that the code imports."""

import re
import tomllib
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
IMPORT = re.compile(r"^ *(?:import|from(?= [\w.]+ import )) (\w+)", re.MULTILINE)


@pytest.mark.slow
def test_no_import_relies_on_a_transitive_dependency():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    groups = [project["dependencies"], *project["optional-dependencies"].values()]
    declared = {re.match(r"[\w-]+", line)[0] for group in groups for line in group}
    providers = packages_distributions()
    imported = {
        distribution.lower().replace("_", "-")
        for package in ("kvctl", "node")
        for path in (ROOT / package).rglob("*.py")
        for module in IMPORT.findall(path.read_text(encoding="utf-8"))
        for distribution in providers.get(module, ())
    }
    assert "pyzmq" in imported
    assert imported - declared == set()
