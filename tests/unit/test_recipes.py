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


def code_spans(subject):
    """Return the text in backticks of the recipe whose heading has `subject`."""
    [recipe] = [text for text in RECIPES.split("\n## ") if subject in text.partition("\n")[0]]
    return re.findall("`(.+?)`", recipe)


def test_a_page_that_follows_the_recipe_is_found_and_has_help(monkeypatch):
    spans = code_spans("dashboard page")

    def first(pattern):
        return next(match[1] for span in spans if (match := re.fullmatch(pattern, span)))

    file, class_name = first(r"(\w*ranges\w*)\.py"), first(r"(Ranges\w*)")
    level = first("(#+) ranges")
    module = ModuleType(f"{pages.__name__}.{file}")
    page = type(class_name, (base.Page,), {"NAME": "ranges", "SUMMARY": "Token ranges"})
    setattr(module, class_name, page)
    monkeypatch.setitem(sys.modules, module.__name__, module)
    assert pages.page_class("ranges") is page

    monkeypatch.setattr(base, "section", lambda *place: place)
    manual_page, heading = page.HELP.fget(page)
    assert manual_page in spans and heading == "ranges"
    [path] = MANUAL.rglob(f"{manual_page}.md")
    assert f"\n{level} merkle\n" in path.read_text(encoding="utf-8")


@pytest.mark.parametrize("module", sorted(set(re.findall(r"`python -m (tests[\w.]+)", RECIPES))))
def test_the_commands_of_the_recipes_exist(module):
    path = ROOT.joinpath(*module.split("."))
    assert path.with_suffix(".py").exists() or (path / "__main__.py").exists()
