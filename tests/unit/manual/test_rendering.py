"""Tests that the code in the manual and in `--help` can be copied from a terminal."""

import re
from collections import Counter
from collections.abc import Iterator

import pytest
from markdown_it import MarkdownIt

from kvctl.cli.help_text import group_help, help_text
from kvctl.cli.registration import all_commands
from kvctl.cli.registry import COMMANDS
from kvctl.manual.catalog import topic_text, topics
from tests.cli.cli_run import Command
from tests.cluster.examples.shown_commands import CONTINUATIONS
from tests.unit.manual.test_pasted_commands import PROGRAMS

SHELL_COLUMNS_MAX = 78
"""With its margin, such a line fits in 80 columns, where `less` never splits it."""
LIST_INDENT_AND_PUNCTUATION = 6
ELLIPSIS = "\N{HORIZONTAL ELLIPSIS}"


def parse_page(name: str) -> list:
    return MarkdownIt().enable("table").parse(topic_text(name))


def shell_lines(block) -> Iterator[str]:
    """Yield the lines of a code block that a reader types into a shell."""
    is_continued = False
    for line in block.content.splitlines():
        starts_command = line.partition(" ")[0] in ("$", *PROGRAMS)
        if block.info in ("sh", "bash") or starts_command or is_continued:
            yield line
            is_continued = line.endswith(CONTINUATIONS)


@pytest.mark.parametrize("width", [60, 80, 120])
@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=() if name == "scripts" else pytest.mark.ci) for name in topics()],
)
def test_a_rendered_page_keeps_its_code_intact(name: str, width: int, monkeypatch) -> None:
    monkeypatch.setenv("COLUMNS", str(width))
    monkeypatch.setenv("TERM", "xterm-256color")
    styled = Command(monkeypatch)("help", name, stdin=b"", terminal=True).text
    shown = re.sub(r"\x1b\[[\d;]*m", "", styled)
    rows = set(shown.splitlines())
    spans: Counter[str] = Counter()
    for block in parse_page(name):
        spans.update(token.content for token in block.children or () if token.tag == "code")
        if block.tag == "code":
            margin = "" if block.type == "fence" else "  "
            lines = filter(None, block.content.splitlines())
            assert [line for line in lines if margin + line not in rows] == []
    fitting = [span for span in spans if len(span) <= width - LIST_INDENT_AND_PUNCTUATION]
    assert [span for span in fitting if shown.count(span) < spans[span]] == []
    assert shown.count(ELLIPSIS) == topic_text(name).count(ELLIPSIS), "a table is truncated"


@pytest.mark.slow
def test_shell_lines_fit_a_standard_terminal() -> None:
    blocks = [block for name in topics() for block in parse_page(name) if block.tag == "code"]
    lines = [line for block in blocks for line in shell_lines(block)]
    assert lines
    assert [line for line in lines if len(line) > SHELL_COLUMNS_MAX] == []


def test_help_examples_fit_a_standard_terminal() -> None:
    lines = [line for command in all_commands() for line in command.examples.splitlines()]
    assert [line for line in lines if len(line) > SHELL_COLUMNS_MAX] == []


@pytest.mark.slow
def test_help_keeps_inline_code_on_one_line() -> None:
    groups = ["", *(name for name, entry in COMMANDS.items() if entry.is_group)]
    text = "".join([*map(help_text, all_commands()), *map(group_help, groups)])
    assert [line for line in text.splitlines() if line.count("`") % 2] == []
    assert "`kvctl help http-reference`" in text
