"""Scenario narration in the lab UI, where the user can take extra steps between pages."""

from __future__ import annotations

from kvctl.dashboard.widgets.narration_pane import Story
from kvctl.demos.dashboard_reporter import StoryTeller, play_beside
from kvctl.demos.lab_backend import run_of, runner_in
from kvctl.demos.runner import Result
from kvctl.demos.scenario import Scenario
from kvctl.lab.tui.app import LabApp

OPENS_S = 0.1


def perform_on_lab(scenario: Scenario) -> Result:
    """Run a scenario in the lab UI. Raise `KeyboardInterrupt` if the user quits early."""
    run, story = run_of(scenario), Story()
    app, reporter = LabApp(run, story=story), StoryTeller(story, scenario, pages={})

    def take(line: str) -> None:
        while not app.is_open.wait(OPENS_S):
            story.pause(0)  # Abort the scenario if the UI failed to open.
        story.pause(0)  # Abort the scenario if the user has quit.
        app.call_from_thread(app.take_step, line)

    return play_beside(app, runner_in(run, scenario, reporter, take), story, reporter)
