"""Tests that cross-references work both as links and in the terminal."""

import re
import shlex

import pytest

from kvctl.manual.catalog import find_page, section_text, topic_text
from kvctl.manual.pages import CROSS_REFERENCE, page_files, section_titles
from tests.unit.manual.generated import ROOT
from tests.unit.manual.links import with_links

DOCUMENTS = [ROOT / "README.md", *sorted(ROOT.glob(".github/*.md"))]
DOCUMENTS += sorted(ROOT.glob("kvctl/manual/**/*.md"))


@pytest.mark.parametrize("path", DOCUMENTS, ids=lambda path: path.stem)
def test_every_relative_link_has_a_target(path) -> None:
    prose = re.sub(r"(?ms)^```.*?^```|`[^`\n]*`", "", path.read_text(encoding="utf-8"))
    for file, anchor in re.findall(r"\]\((?!https?:)([^)#]*)#?([^)]*)\)", prose):
        target = path.parent / file if file else path
        assert target.exists(), file
        if anchor and "manual" in target.resolve().parts:
            assert anchor in section_titles(target.stem), file


def test_every_link_becomes_a_command_that_opens_its_target() -> None:
    text = "".join(map(topic_text, page_files()))
    assert not CROSS_REFERENCE.search(text)
    commands = {" ".join(shlex.split(words)) for words in re.findall(r"`kvctl help (.+?)`", text)}
    assert "failures-reference Disk failures" in commands
    sections = {words for words in commands if " " in words and find_page(words.split()[0])}
    assert {words for words in sections if not section_text(words)} == {"json NAME"}


def test_no_command_replaces_the_noun_of_a_sentence() -> None:
    """A link whose text is its target's name becomes a bare command, so put the article inside."""
    text = "".join(map(topic_text, page_files()))
    assert re.findall(r"\b(?i:the|an?|its|other|own)\s+`kvctl help .+?`", text) == []


def test_a_reference_to_a_merged_page_links_to_its_section() -> None:
    guides = page_files()["failures"].parent
    link = "[Disk failures](../reference/failures-reference.md#disk-failures)"
    assert with_links("See `kvctl help disks`.", guides) == f"See {link}."
    for command in ("Run `kvctl help disks`.", "    hint: see `kvctl help disks`"):
        assert with_links(command, guides) == command
