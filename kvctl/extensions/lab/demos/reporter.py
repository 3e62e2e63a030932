"""Scenario narration in the lab UI, where the user can take extra steps between pages."""

import sys
from contextlib import redirect_stderr, redirect_stdout

from kvctl.dashboard.widgets.narration_pane import Narration
from kvctl.demos.dashboard_reporter import DashboardReporter, run_with_app
from kvctl.demos.scenario import Scenario
from kvctl.extensions.lab.demos.backend import create_lab_run, create_lab_runner
from kvctl.extensions.lab.tui.app import LabApp
from kvctl.schemas.demos import Result

OPEN_POLL_S = 0.1


def run_in_lab_app(scenario: Scenario, first_step: int) -> Result:
    """Run a scenario in the lab UI. Raise `KeyboardInterrupt` if the user quits early."""
    run, story = create_lab_run(scenario), Narration()
    app = LabApp(run, narration=story)
    reporter = DashboardReporter(story, scenario, first_step=first_step, switches_pages=False)

    def wait_until_open() -> None:
        while not app.is_open.wait(OPEN_POLL_S):
            story.pause(0)  # Abort the scenario if the UI failed to open.
        story.pause(0)  # Abort the scenario if the user has quit.

    def take(line: str) -> None:
        wait_until_open()
        app.call_from_thread(app.steps.take, line)

    runner = create_lab_runner(run, scenario, reporter, take, wait_until_open)
    # Textual and a running command both replace the standard streams. If the user quits during a
    # command, they restore them in the wrong order.
    with redirect_stdout(sys.stdout), redirect_stderr(sys.stderr):
        return run_with_app(app, runner, story, reporter)
