"""The manual says what the code says: all of it, and nothing that is not there."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from kvctl.cli.command_table import COMMANDS
from kvctl.cli.manual.help import man_page
from kvctl.cli.manual.manual import topic_text, topics, word_text
from kvctl.dashboard.tui.key_map import GLOBAL_KEYS
from kvctl_node.errors import InvalidRequestError
from tests.unit.manual.generated import ROOT, SECTIONS, with_tables

PAGES = [ROOT / "README.md", *sorted((ROOT / "kvctl/cli/manual/topics").glob("*/*.md"))]


@pytest.mark.parametrize("path", PAGES, ids=lambda path: path.stem)
def test_the_tables_of_a_page_are_those_of_the_code(path: Path) -> None:
    """`python -m tests.cluster.examples` writes them anew."""
    page = path.read_text(encoding="utf-8")
    assert page == with_tables(page)


@pytest.mark.parametrize("name", topics())
def test_no_emphasis_is_broken_over_lines(name: str) -> None:
    """A man page is made line by line."""
    broken = [line for line in topic_text(name).splitlines() if line.count("`") % 2]
    assert [line for line in broken if not line.startswith("```")] == []


def test_each_table_from_the_code_stands_in_a_page() -> None:
    whole = "\n".join(path.read_text(encoding="utf-8") for path in PAGES)
    assert [name for name in SECTIONS if f"<!-- generated: {name} -->" not in whole] == []


@pytest.mark.slow
def test_a_topic_is_found_by_its_name_and_another_word_leads_to_one() -> None:
    assert all(
        topic_text(name).startswith(f"# {name}: {about}") for name, about in topics().items()
    )
    assert not any("<!--" in topic_text(name) for name in topics())
    with pytest.raises(InvalidRequestError, match="no topic 'exits'"):
        topic_text("exits")
    with pytest.raises(InvalidRequestError) as refused:
        topic_text("tombstone")
    assert "kvctl help glossary" in refused.value.hint


def test_a_word_is_explained_by_the_paragraph_that_introduces_it() -> None:
    clock = word_text("clock")
    assert clock is not None
    assert "*dot*" in clock and "If one version has seen all that another has" in clock
    hint = word_text("hint")
    assert hint is not None
    assert "called a *hint*" in hint and hint.endswith("More of it: kvctl help failures.\n")


def test_every_key_of_the_dashboard_is_told() -> None:
    """The other lists of the manual are made from the code."""
    text = topic_text("dashboard")
    assert [key.name for key in GLOBAL_KEYS if f"`{key.name}`" not in text] == []


def test_every_command_that_is_named_exists() -> None:
    for name in topics():
        if name != "json":  # whose commands the schemas are tested for
            for word in re.findall(r"`kvctl ([a-z]+)", topic_text(name)):
                assert word in COMMANDS, (name, word)


def test_a_man_page_keeps_code_as_it_is_and_shows_tables_as_lists() -> None:
    text = "# t: about\n\nSay `a-b`.\n\n    $ kvctl ls\n\n| one | two |\n| --- | --- |\n| x | y |\n"
    assert man_page("t", "about", text).splitlines() == [
        '.TH "KVCTL-T" 7',
        ".SH NAME",
        "kvctl-t \\- about",
        ".SH DESCRIPTION",
        ".PP",
        "Say \\fBa\\-b\\fR.",
        ".PP",
        ".nf",
        "    $ kvctl ls",
        "",
        ".fi",
        ".TP",
        "one",
        "two",
        ".TP",
        "x",
        "y",
    ]


def test_contributors_are_led_to_files_that_are_there() -> None:
    guide = (ROOT / ".github" / "CONTRIBUTING.md").read_text(encoding="utf-8")
    roots = (ROOT, ROOT / "node" / "kvctl_node", ROOT / "kvctl")
    named = [path for path in re.findall(r"`([\w./]+)`", guide) if "/" in path]
    assert len(named) > 30
    assert [
        path
        for path in named
        if not any((root / path).exists() or (root / f"{path}.py").exists() for root in roots)
    ] == []


def test_the_action_that_the_readme_copies_takes_what_is_given_to_it() -> None:
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    [(place, given)] = re.findall(r"uses: OWNER/kvctl/(\S+)@main\n +with: \{(.+)\}", readme)
    action = (ROOT / place / "action.yml").read_text(encoding="utf-8")
    inputs = action[action.index("\ninputs:") : action.index("\nruns:")]
    assert [name for name in re.findall(r"(\w+):", given) if f"\n  {name}:\n" not in inputs] == []
