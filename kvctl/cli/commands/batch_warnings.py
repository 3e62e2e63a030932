"""Warnings about lines of `kvctl batch` that are valid, but probably store the wrong data."""

from __future__ import annotations

import re
from collections import Counter

from kvctl.cli.commands.batch_line import ALLOWED_COMMANDS
from kvctl.terminal.output import Output
from kvctl.text.plural import pluralize
from kvctl.text.shell_script import QuotingMistake, ScriptCommand

_SCRIPT_LINE = re.compile(rf"\n[ \t]*(#|(kvctl|{'|'.join(ALLOWED_COMMANDS)})[ \t])")
"""The start of a comment or a command, which is unlikely inside a value."""
_WARNINGS = {
    QuotingMistake.UNQUOTED_JSON: (
        "unquoted JSON loses its double quotes",
        """enclose the whole value in single quotes, as in `'{"a":"b"}'`""",
    ),
    QuotingMistake.STRAY_QUOTE: (
        "a quote inside a word makes later lines part of one argument",
        r"escape the quote with a backslash, as in `O\'Brien`",
    ),
}


class QuotingWarnings:
    """One warning for each kind of mistake, since a generated script may repeat it on each line."""

    def __init__(self, out: Output) -> None:
        self._out = out
        self._counts: Counter[QuotingMistake] = Counter()

    def check(self, line: ScriptCommand, number: int) -> None:
        """Warn about the mistakes that no earlier line has made."""
        for mistake in line.mistakes:
            if mistake is QuotingMistake.STRAY_QUOTE and not _contains_script(line):
                continue
            self._counts[mistake] += 1
            if self._counts[mistake] == 1:
                message, hint = _WARNINGS[mistake]
                self._out.warn(f"line {number}: {message}", hint=hint)

    def summarize(self) -> None:
        """Report how many other commands had each mistake."""
        for mistake, count in self._counts.items():
            if count > 1:
                message, _ = _WARNINGS[mistake]
                self._out.warn(f"in {pluralize(count - 1, 'more command')}, {message}")


def _contains_script(line: ScriptCommand) -> bool:
    return any(_SCRIPT_LINE.search(word) for word in line.words)
