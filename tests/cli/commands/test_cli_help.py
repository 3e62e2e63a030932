"""Tests for finding a section of the manual, and for showing it in a pager."""

import os
from pathlib import Path

import pytest

from tests.cli.cli_run import Command


@pytest.fixture
def paged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The file in which a fake `less` saves its options, followed by its input."""
    less = tmp_path / "less"
    less.write_text(f"#!/bin/sh\n(printf '%s\\n' \"$LESS\"; cat) > '{tmp_path}/paged'\n")
    less.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    for name in ("MANPAGER", "PAGER", "LESS", "LESSCHARSET"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path / "paged"


def test_less_displays_styles_and_keeps_the_users_options(
    kvctl: Command, paged: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("LESS", "-i")
    assert kvctl("help", "exit-codes", terminal=True)[:2] == (0, b"")
    options, _, page = paged.read_text().partition("\n")
    assert options.split() == ["-R", "-i"]
    assert "\x1b[" in page and "124" in page and "```" not in page


@pytest.mark.parametrize("chosen", [None, "latin1"])
def test_less_is_told_the_encoding_unless_the_user_chose_one(
    kvctl: Command, paged: Path, monkeypatch: pytest.MonkeyPatch, chosen: str | None
) -> None:
    monkeypatch.setenv("LC_ALL", "xx_XX.UTF-8")
    monkeypatch.setenv("PAGER", f"printenv LESSCHARSET > '{paged}'")
    if chosen:
        monkeypatch.setenv("LESSCHARSET", chosen)
    kvctl("help", "exit-codes", terminal=True)
    assert paged.read_text().strip() == (chosen or "utf-8")


def test_any_other_pager_receives_plain_text(
    kvctl: Command, paged: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MANPAGER", "cat | less")
    kvctl("help", "exit-codes", terminal=True)
    assert "124" in paged.read_text() and "\x1b" not in paged.read_text()


@pytest.mark.parametrize("pager", ["no-such-pager", "cat | no-such-pager"])
def test_the_page_is_printed_if_the_pager_is_missing(
    pager: str, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MANPAGER", pager)
    outcome = kvctl("help", "exit-codes", terminal=True)
    assert outcome.code == 0 and "124" in outcome.text and pager in outcome.stderr
    assert "\\x1b" not in outcome.text, "styles must not be printed as text"


@pytest.mark.parametrize(
    ("query", "heading", "other"),
    [("tls", "### TLS", "Authentication and TLS"), ("import", "## Import and export", "Importing")],
)
def test_a_word_finds_the_headings_that_contain_it(
    query: str, heading: str, other: str, kvctl: Command
) -> None:
    outcome = kvctl("help", query)
    assert outcome.code == 0 and outcome.text.startswith(heading)
    suggested = outcome.stderr.split("`")[1].split()[1:]
    assert kvctl(*suggested).text.startswith(f"## {other}")
