"""Console output for a scenario: narration, commands, their output, checks and the verdict.

The transcript goes to standard output in chronological order, and color is never the only carrier
of information. With `--step`, the reporter waits for Enter before each step until standard input
ends. Below a command, every line that the command did not print is a `#` comment.
"""

import sys
import textwrap
from collections.abc import Sequence

from kvctl.demos.runner import ScenarioReporter, check_label, explain_failure
from kvctl.demos.scenario import Question, Scenario
from kvctl.schemas.demos import CheckResult, Result, Verdict
from kvctl.terminal.display import layout_width
from kvctl.terminal.output import Output
from kvctl.terminal.streams import write_stderr
from kvctl.text.durations import format_duration
from kvctl.text.escaping import escape_unprintable
from kvctl.text.wrap import wrap_text

WIDTH_MAX = 88
_INDENT = "       "
_TAB = "\t"
"""The column separator in plain command output."""
_COLUMN_GAP = "  "
_COLORS = {
    Verdict.HOLDS: 32,
    Verdict.NO: 31,
    Verdict.UNDECIDED: 33,
}
"""The ANSI color codes for green, red and yellow."""


class ConsoleReporter(ScenarioReporter):
    """A reporter that prints a scenario's transcript."""

    def __init__(self, out: Output, *, by_step: bool, first_step: int = 1) -> None:
        """Create the reporter. With `by_step`, it waits before each step after `first_step`."""
        self._out = out
        self._first_step = first_step
        self._by_step = by_step
        columns = layout_width(sys.stdout, default=WIDTH_MAX)
        self._output_width = max(40, columns) - len(_INDENT)
        self._width = max(40, min(columns, WIDTH_MAX))
        self._pending_label = ""
        """The number of a step without narration, to be printed before its command."""

    def print_intro(self, scenario: Scenario, cluster_description: Sequence[str]) -> None:
        """Print the scenario's title and question, and a description of its cluster."""
        self._line(self._style(scenario.title, bold=True))
        if scenario.question:
            self._paragraphs(scenario.question, "")
        self._line("")
        for sentence in cluster_description:
            self._paragraphs(sentence, "")
        self._paragraphs("Lines that start with # are commentary, not command output.", "")

    def on_step(self, number: int, total: int, narration: str) -> None:
        if self._by_step and number > self._first_step:
            self._wait_for_enter()
        label = f"{f'{number}/{total}':<{len(_INDENT)}}"
        self._pending_label = "" if narration else label
        if narration:
            self._line("")
            self._paragraphs(narration, label)

    def on_command(self, line: str, waits_s: float) -> None:
        self._begin_action(self._style(f"$ {line}", bold=True))
        if waits_s:
            self.on_notes([f"retried for up to {format_duration(waits_s)}"])

    def on_action(self, description: str) -> None:
        self._begin_action(self._style(f"# {description}", bold=True))

    def _begin_action(self, styled: str) -> None:
        self._line("")
        self._line(f"{self._pending_label or _INDENT}{styled}")
        self._pending_label = ""

    def on_output(self, lines: Sequence[str]) -> None:
        for line in lines:
            text = escape_unprintable(line, keep=_TAB)
            is_wrapped = self._out.is_terminal and len(text.rstrip()) > self._output_width
            for row in wrap_text(text, self._output_width) if is_wrapped else [text]:
                self._line(f"{_INDENT}{row}")

    def on_notes(self, notes: Sequence[str]) -> None:
        for note in notes:
            if note.startswith(" ") and _COLUMN_GAP in note.strip():  # Keep a table's rows whole.
                row = note.replace(_TAB, _COLUMN_GAP).rstrip()
                self._line(f"{_INDENT}{self._style(f'# {row}', dim=True)}")
            else:
                self._comment(note)

    def on_result(self, result: CheckResult) -> None:
        self._comment(f"{check_label(result)}: {result.claim}", _COLORS[result.verdict])
        if result.verdict is not Verdict.HOLDS:
            self._comment(f"  {explain_failure(result)}")

    def print_verdict(
        self, result: Result, conclusion: str, quiz: Sequence[Question], *, interactive: bool
    ) -> None:
        """Print the verdict, the conclusion and the quiz.

        If `interactive` is set, wait for Enter before revealing each answer.
        """
        self._line("")
        verdict = self._style(
            result.verdict.value.upper(), color=_COLORS[result.verdict], bold=True
        )
        reason = escape_unprintable(result.reason)
        self._line(f"verdict: {verdict}, {reason} ({format_duration(result.seconds)})")
        if conclusion:
            self._paragraphs(conclusion, "")
            for question in quiz:
                self._line("")
                self._paragraphs(question.ask, "question: ")
                if interactive:
                    write_stderr("          Press Enter to see the answer ")
                    sys.stdin.readline()
                self._paragraphs(question.answer, "answer:   ")

    def _wait_for_enter(self) -> None:
        write_stderr(f"\n{_INDENT}Press Enter to continue or Ctrl-C to quit ")
        if not sys.stdin.readline():
            self._by_step = False
            write_stderr("\n")

    def _comment(self, text: str, color: int = 0) -> None:
        """Print commentary, wrapped so that every line starts with `#`."""
        for line in textwrap.wrap(
            escape_unprintable(text.replace(_TAB, "  ")),
            self._width - len(_INDENT),
            initial_indent="# ",
            subsequent_indent="#     ",
            break_long_words=False,
            break_on_hyphens=False,
        ):
            self._line(f"{_INDENT}{self._style(line, color=color, dim=not color)}")

    def _paragraphs(self, text: str, head: str) -> None:
        """Print wrapped paragraphs with a hanging indent, putting `head` before the first line."""
        blank = " " * len(head)
        for number, paragraph in enumerate(text.strip().split("\n\n")):
            if number:
                self._line("")
            for line in textwrap.wrap(
                escape_unprintable(" ".join(paragraph.split())),
                self._width,
                initial_indent=blank if number else head,
                subsequent_indent=blank,
                break_on_hyphens=False,
            ):
                self._line(line)

    def _line(self, text: str) -> None:
        """Print a line. The only escape sequences in `text` must be those that `_style` added."""
        self._out.write(text.encode() + b"\n")

    def _style(self, text: str, *, color: int = 0, bold: bool = False, dim: bool = False) -> str:
        text = escape_unprintable(text)
        codes = [str(code) for code in (color, 1 * bold, 2 * dim) if code]
        if not self._out.color or not codes:
            return text
        return f"\x1b[{';'.join(codes)}m{text}\x1b[0m"
