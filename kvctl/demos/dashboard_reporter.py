"""Dashboard output for a scenario, shown in a narration pane below the cluster view.

The application runs on the main thread and the scenario on a worker thread. Each narrated step is
one page of the pane, and the user decides when to advance.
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
"""The dashboard page to display for each command."""
_STYLES = {Verdict.HOLDS: OK, Verdict.NO: BAD, Verdict.UNDECIDED: WARN}


class StoryTeller(Audience):
    """A reporter that writes a scenario's transcript to the dashboard's narration pane."""

    def __init__(self, story: Story, scenario: Scenario, pages: Mapping[str, str] = PAGES) -> None:
        """Create the reporter. `pages` maps command names to the dashboard pages to display."""
        self._story = story
        self._scenario = scenario
        self._pages = pages

    def on_step(self, number: int, total: int, words: str) -> None:
        """Start a new page, unless the step has no narration and continues the previous one."""
        if words or number == 1:
            self._story.turn(f"{self._scenario.title} (step {number} of {total})")
            self._paragraphs(words)

    def on_command(self, line: str, waits_s: float) -> None:
        self._story.page = self._pages.get(line.split()[1], self._story.page)
        self._story.tell(Text(f"$ {line}", "bold"))

    def on_output(self, lines: Sequence[str]) -> None:
        # Plain output separates columns with tabs, which the pane would display as escapes.
        visible = (line.replace("\t", "  ") for line in lines[:OUTPUT_LINES_MAX])
        self._story.tell(*(Text(line) for line in visible))
        if len(lines) > OUTPUT_LINES_MAX:
            self.on_notes([omitted(len(lines) - OUTPUT_LINES_MAX)])

    def on_notes(self, notes: Sequence[str]) -> None:
        self._story.tell(*(Text(f"# {note}".replace("\t", "  "), DIM) for note in notes))

    def on_result(self, result: CheckResult) -> None:
        self._story.tell(Text(f"# {check_label(result)}: {result.claim}", _STYLES[result.verdict]))
        if result.verdict is not Verdict.HOLDS:
            self.on_notes([f"  {explained(result)}"])

    def closing(self, result: Result, conclusion: str) -> None:
        """Show the verdict and the conclusion on a final page."""
        self._story.turn(f"{self._scenario.title} (verdict: {result.verdict.value})")
        self._story.tell(Text(result.reason, _STYLES[result.verdict]))
        self._paragraphs(conclusion)
        self._story.hint = "q quit"

    def _paragraphs(self, text: str) -> None:
        paragraphs = (" ".join(paragraph.split()) for paragraph in text.strip().split("\n\n"))
        self._story.tell(*(Text(paragraph) for paragraph in paragraphs if paragraph))


def play_beside(app: App[None], runner: Runner, story: Story, teller: StoryTeller) -> Result:
    """Run a scenario on a worker thread while `app` displays its narration.

    Propagate the runner's exceptions, and raise `KeyboardInterrupt` if the user quits early.
    """

    def run_and_report() -> Result:
        result = runner.play()
        teller.closing(result, runner.conclusion())
        return result

    def on_end(finished: Future[Result]) -> None:
        # The dashboard may not be running yet, so set a flag that it polls.
        story.is_broken_off = finished.exception() is not None

    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(run_and_report)
        future.add_done_callback(on_end)
        try:
            app.run()
        finally:
            story.leave()
        return future.result()


def perform_there(scenario: Scenario, out: Output, stage: Stage) -> Result:
    """Run a scenario on the dashboard. Raise the same errors as `play.run_scenario`."""
    story = Story()
    reporter = StoryTeller(story, scenario)
    runner = Runner(
        scenario,
        partial(run_apart, stage.cluster, lambda: story.is_left),
        reporter,
        keys=stage.keys,
        pause=story.pause,
    )
    try:
        app = watching_app(stage.cluster, read_only=True, story=story)
        return play_beside(app, runner, story, reporter)
    finally:
        if stage.lives_on:
            for problem in runner.tidy_up():
                out.warn(problem)
