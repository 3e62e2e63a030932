"""Tests that the documented commands can be pasted into zsh, the default shell on macOS.

An interactive zsh does not recognize comments, so it passes `# text` to the command as arguments.
"""

import re

import pytest

from kvctl.cli.help_text import FIRST_SCREEN
from kvctl.cli.registration import all_commands
from tests.unit.manual.generated import ROOT

DOCUMENTS = ("README.md", ".github/*.md", "kvctl/manual/**/*.md", "sample_configs/*.toml")
PROGRAMS = (
    *("kvctl", "python", "python3", "pytest", "pip", "pipx", "uv", "ruff", "mypy", "git", "docker"),
    *("curl", "redis-cli", "export", "time", "cd", "rm", "cat", "echo", "printf", "."),
)
QUOTED = re.compile(r"""'[^']*'|"[^"]*\"""")


def commands_with_comments(text: str) -> list[str]:
    """Return the shell commands that have a comment, also if they are inside a TOML comment."""
    found = []
    is_shell_block = False
    for line in text.splitlines():
        if line.startswith("```"):
            is_shell_block = line in ("```sh", "```bash", "```zsh")
        words = QUOTED.sub("''", line.removeprefix("#    ")).split()
        if not words:
            continue
        is_command = is_shell_block or words[0] in ("$", *PROGRAMS)
        if is_command and any(word.startswith("#") for word in words):
            found.append(line)
    return found


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ("    kvctl heal  # undo", 1),
        ("    $ seq 3  # count", 1),
        ("#     time kvctl get k  # fast", 1),
        ("```sh\nmake  # build\n```\nmake  # prose", 1),
        ("    kvctl put k 'a # b'", 0),
        ("    kvctl.connect()  # Python", 0),
    ],
)
def test_only_comments_in_shell_commands_are_found(text: str, count: int) -> None:
    assert len(commands_with_comments(text)) == count


@pytest.mark.parametrize("pattern", DOCUMENTS)
def test_no_command_in_a_document_has_a_comment(pattern: str) -> None:
    texts = [path.read_text(encoding="utf-8") for path in ROOT.glob(pattern)]
    assert texts
    assert commands_with_comments("\n".join(texts)) == []


def test_no_example_in_the_help_has_a_comment() -> None:
    examples = [FIRST_SCREEN, *(command.examples for command in all_commands())]
    assert commands_with_comments("\n".join(examples)) == []
