"""A play on the dashboard: the story stands below the cluster that it is played on.

The application has the main thread, the play one of its own. A page of the story is a step with an
explanation; it is turned when the reader says so.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial

from rich.text import Text
from textual.app import App

from kvctl.cli.commands.dashboard import watching_app
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, WARN
from kvctl.dashboard.widgets.narration_pane import Story
from kvctl.demos.assertions import CheckResult, Verdict
from kvctl.demos.executor import run_apart
from kvctl.demos.fixture import Stage
from kvctl.demos.rendering import omitted
from kvctl.demos.runner import Audience, Result, Runner, check_label, explained
from kvctl.demos.scenario import Scenario
from kvctl.terminal.output import Output

OUTPUT_LINES_MAX = 4
PAGES = {
    "kill": "overview",
    "where": "overview",
    "partition": "overview",
    "conflicts": "conflicts",
    "hints": "hints",
    "merkle": "merkle",
    "repair": "merkle",
    "events": "timeline",
}
"""Command → the page that shows what it is about."""
_STYLES = {Verdict.HOLDS: OK, Verdict.NO: BAD, Verdict.UNDECIDED: WARN}


class StoryTeller(Audience):
    """Tells a play as a `Story`."""

    def __init__(self, story: Story, scenario: Scenario, pages: Mapping[str, str] = PAGES) -> None:
        """`pages`: command → the page that shows what it is about."""
        self._story = story
        self._scenario = scenario
        self._pages = pages

    def on_step(self, number: int, total: int, words: str) -> None:
        """A step without an explanation belongs to the one before."""
        if words or number == 1:
            self._story.turn(f"{self._scenario.title} (step {number} of {total})")
            self._paragraphs(words)

    def on_command(self, line: str, waits_s: float) -> None:
        self._story.page = self._pages.get(line.split()[1], self._story.page)
        self._story.tell(Text(f"$ {line}", "bold"))

    def on_output(self, lines: Sequence[str]) -> None:
        # Tabs separate the columns of a command that prints lines; the pane would show their code.
        told = (line.replace("\t", "  ") for line in lines[:OUTPUT_LINES_MAX])
        self._story.tell(*(Text(line) for line in told))
        if len(lines) > OUTPUT_LINES_MAX:
            self.on_notes([omitted(len(lines) - OUTPUT_LINES_MAX)])

    def on_notes(self, notes: Sequence[str]) -> None:
        self._story.tell(*(Text(f"# {note}".replace("\t", "  "), DIM) for note in notes))

    def on_result(self, result: CheckResult) -> None:
        self._story.tell(Text(f"# {check_label(result)}: {result.claim}", _STYLES[result.verdict]))
        if result.verdict is not Verdict.HOLDS:
            self.on_notes([f"  {explained(result)}"])

    def closing(self, result: Result, conclusion: str) -> None:
        """The verdict, and what follows from it."""
        self._story.turn(f"{self._scenario.title} (verdict: {result.verdict.value})")
        self._story.tell(Text(result.reason, _STYLES[result.verdict]))
        self._paragraphs(conclusion)
        self._story.hint = "q quit"

    def _paragraphs(self, text: str) -> None:
        paragraphs = (" ".join(one.split()) for one in text.strip().split("\n\n"))
        self._story.tell(*(Text(one) for one in paragraphs if one))


def play_beside(app: App[None], runner: Runner, story: Story, teller: StoryTeller) -> Result:
    """Play while an application is open that shows the story.

    Raises what the play raises, and `KeyboardInterrupt` if it is left too early.
    """

    def told() -> Result:
        result = runner.play()
        teller.closing(result, runner.conclusion())
        return result

    def on_end(ended: Future[Result]) -> None:
        # The dashboard may not be up yet, so it is not told: it looks.
        story.is_broken_off = ended.exception() is not None

    with ThreadPoolExecutor(1) as pool:
        playing = pool.submit(told)
        playing.add_done_callback(on_end)
        try:
            app.run()
        finally:
            story.leave()
        return playing.result()


def perform_there(scenario: Scenario, out: Output, stage: Stage) -> Result:
    """Play a scenario on the dashboard; errors as `kvctl.demos.play.perform`."""
    story = Story()
    teller = StoryTeller(story, scenario)
    runner = Runner(
        scenario,
        partial(run_apart, stage.cluster, lambda: story.is_left),
        teller,
        keys=stage.keys,
        pause=story.pause,
    )
    try:
        app = watching_app(stage.cluster, read_only=True, story=story)
        return play_beside(app, runner, story, teller)
    finally:
        if stage.lives_on:
            for problem in runner.tidy_up():
                out.warn(problem)
