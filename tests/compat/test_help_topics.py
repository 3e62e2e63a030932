"""Tests that `kvctl help` still opens the pages and sections of earlier releases."""

import re
import tomllib
from pathlib import Path

import pytest

from kvctl.cli.app import main
from kvctl.manual.catalog import RENAMED_SECTIONS

HEADINGS = tomllib.loads(Path(__file__).with_name("manual_headings.toml").read_text())


@pytest.fixture
def show(capfd):
    def run_help(*words):
        assert main(["help", *words]) == 0, words
        return capfd.readouterr().out

    return run_help


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize("page", HEADINGS)
def test_an_earlier_page_and_its_headings_still_open(page, show):
    assert show(page).startswith("# ")
    for heading in HEADINGS[page]:
        title = RENAMED_SECTIONS.get((page, heading.lower()), heading)
        assert re.match(rf"#+ .*{re.escape(title)}\n", show(page, heading), re.IGNORECASE), heading


@pytest.mark.parametrize("topic", ["Cluster.kill", "python Cluster.kill", "api Cluster.kill"])
def test_a_python_name_still_opens_its_entry(topic, show):
    assert show(topic).startswith("### Cluster.kill\n")


def test_a_section_that_was_split_is_still_shown_whole(show):
    text = show("metrics")
    assert "kvctl metrics --listen" in text
    assert "| `kvctl_keys` |" in text
