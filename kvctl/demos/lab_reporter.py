"""A play on the lab's screen: its reader turns the pages, and may take steps between them."""

from __future__ import annotations

from kvctl.dashboard.widgets.narration_pane import Story
from kvctl.demos.dashboard_reporter import StoryTeller, play_beside
from kvctl.demos.lab_backend import run_of, runner_in
from kvctl.demos.runner import Result
from kvctl.demos.scenario import Scenario
from kvctl.lab.tui.app import LabApp

OPENS_S = 0.1


def perform_on_lab(scenario: Scenario) -> Result:
    """Tell a scenario there. Raises `KeyboardInterrupt` if it is left too early."""
    run, story = run_of(scenario), Story()
    app, teller = LabApp(run, story=story), StoryTeller(story, scenario, pages={})

    def take(line: str) -> None:
        while not app.is_open.wait(OPENS_S):
            story.pause(0)  # ends the play if there is no screen
        story.pause(0)  # or if the reader has left
        app.call_from_thread(app.take_step, line)

    return play_beside(app, runner_in(run, scenario, teller, take), story, teller)
