"""Tests that follow the contributors' recipes, so that their steps stay correct."""

import re
import sys
from pathlib import Path
from types import ModuleType

import pytest

from kvctl.dashboard import pages
from kvctl.dashboard.pages import base

ROOT = Path(__file__).parents[2]
RECIPES = (ROOT / ".github" / "RECIPES.md").read_text(encoding="utf-8")
MANUAL = ROOT / "kvctl" / "manual"


def recipe(title):
    """Return the text of one recipe, on a single line."""
    return " ".join(RECIPES.split(f"## {title}\n")[1].split("\n## ")[0].split())


def test_a_page_that_follows_the_recipe_is_found_and_has_help(monkeypatch):
    steps = recipe("Adding a dashboard page")
    file, class_name = re.search(r"add `(\w+)\.py` with a class `(\w+)`", steps).groups()
    level, manual_page = re.search(r"`(#+) ranges` section to the manual's `(.+?)`", steps).groups()
    module = ModuleType(f"{pages.__name__}.{file}")
    page = type(class_name, (base.Page,), {"NAME": "ranges", "SUMMARY": "Token ranges"})
    setattr(module, class_name, page)
    monkeypatch.setitem(sys.modules, module.__name__, module)
    assert pages.page_class("ranges") is page

    monkeypatch.setattr(base, "section", lambda *place: place)
    assert page.HELP.fget(page) == (manual_page, "ranges")
    [path] = MANUAL.rglob(f"{manual_page}.md")
    assert f"\n{level} merkle\n" in path.read_text(encoding="utf-8")


@pytest.mark.parametrize("module", sorted(set(re.findall(r"`python -m (tests[\w.]+)", RECIPES))))
def test_the_commands_of_the_recipes_exist(module):
    path = ROOT.joinpath(*module.split("."))
    assert path.with_suffix(".py").exists() or (path / "__main__.py").exists()
