"""Scenario narration in the lab UI, where the user can take extra steps between pages."""

from __future__ import annotations

from kvctl.dashboard.widgets.narration_pane import Narration
from kvctl.demos.dashboard_reporter import DashboardReporter, run_with_app
from kvctl.demos.lab_backend import create_lab_run, create_lab_runner
from kvctl.demos.runner import Result
from kvctl.demos.scenario import Scenario
from kvctl.lab.tui.app import LabApp

OPEN_POLL_S = 0.1


def run_in_lab_app(scenario: Scenario) -> Result:
    """Run a scenario in the lab UI. Raise `KeyboardInterrupt` if the user quits early."""
    run, story = create_lab_run(scenario), Narration()
    app, reporter = LabApp(run, narration=story), DashboardReporter(story, scenario, pages={})

    def take(line: str) -> None:
        while not app.is_open.wait(OPEN_POLL_S):
            story.pause(0)  # Abort the scenario if the UI failed to open.
        story.pause(0)  # Abort the scenario if the user has quit.
        app.call_from_thread(app.steps.take, line)

    return run_with_app(app, create_lab_runner(run, scenario, reporter, take), story, reporter)
