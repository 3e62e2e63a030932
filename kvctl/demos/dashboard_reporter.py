"""Dashboard output for a scenario, shown in a narration pane below the cluster view.

The application runs on the main thread and the scenario on a worker thread. Each narrated step is
one page of the pane, and the user decides when to advance.
"""

from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from itertools import pairwise, takewhile

from rich.text import Text
from textual.app import App

from kvctl.cluster.slow_motion import SlowMotionLease, notify_nodes
from kvctl.dashboard.cli import create_live_app
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, WARN
from kvctl.dashboard.widgets.narration_pane import Narration, Subject
from kvctl.demos.cluster_fixture import ClusterFixture
from kvctl.demos.command_executor import CommandResult, run_in_subprocess
from kvctl.demos.dashboard_views import COMMAND_VIEWS, VIEW_PAGES
from kvctl.demos.runner import (
    ScenarioReporter,
    ScenarioRunner,
    check_label,
    explain_failure,
    with_cleanup,
)
from kvctl.demos.scenario import Scenario
from kvctl.demos.step_commands import injects_fault
from kvctl.paths import open_cluster
from kvctl.paths.selection import is_temporary_home
from kvctl.processes.signal_deferral import defer_signals
from kvctl.schemas.demos import CheckResult, Result, Verdict
from kvctl.terminal.output import Output
from kvctl.text.shell_script import split_command_line

_STYLES = {Verdict.HOLDS: OK, Verdict.NO: BAD, Verdict.UNDECIDED: WARN}


class DashboardReporter(ScenarioReporter):
    """A reporter that writes a scenario's transcript to the dashboard's narration pane."""

    def __init__(
        self,
        narration: Narration,
        scenario: Scenario,
        *,
        first_step: int = 1,
        switches_pages: bool = True,
    ) -> None:
        """Create the reporter, which does not wait for the user until `first_step` has run.

        If `switches_pages`, the dashboard shows what each step is about.
        """
        self._first_step = first_step
        self._narration = narration
        self._scenario = scenario
        self._switches_pages = switches_pages
        self._shell = ShellCommands("")
        """Adds `-c` to the transcript's commands if they run on one of the user's clusters."""
        self._is_view_named = False
        """Whether the narrated step has named its view, which then applies to all its commands."""
        self._is_output_on_page = False
        """Whether the page shows the current command's table, which the pane would have to cut."""
        self._passed = 0
        """The number of checks that `_passed_line` summarizes."""
        self._passed_line: Text | None = None

    def on_step(self, number: int, total: int, narration: str) -> None:
        """Start a new page, unless the step has no narration and continues the previous one.

        A step that only narrates may ask a question, so the next one waits even on the same page.
        """
        steps = self._scenario.steps
        if narration or number <= self._first_step:
            last = number
            while self._first_step <= last < total and not steps[last].say:
                last += 1
            shown = f"step {number}" if last == number else f"steps {number}-{last}"
            title = f"{self._scenario.title} ({shown} of {total})"
            self._narration.next_step(title, waits=number > self._first_step)
            self._paragraphs(narration)
            self._is_view_named = False
        elif steps[number - 2].only_narrates:
            self._narration.wait_for_reader()

    def on_view(self, view: str, node: str) -> None:
        self._is_view_named = True
        self._show(Subject(VIEW_PAGES[view], view, node))

    def _show(self, subject: Subject) -> None:
        if self._switches_pages:
            self._narration.subject = subject

    def on_command(self, line: str, waits_s: float) -> None:
        _, command, *arguments = split_command_line(line)
        self._is_output_on_page = False
        if not self._is_view_named and (view := COMMAND_VIEWS.get(command)):
            subject = _command_subject(view, command, arguments)
            self._show(subject)
            self._is_output_on_page = self._switches_pages and subject.page == "key"
        shown = self._shell.advice(f"`{line}`")[1:-1]
        self._narration.add_lines(Text(f"$ {shown}", "bold"))

    def on_action(self, description: str) -> None:
        self._is_output_on_page = False
        self._narration.add_lines(Text(f"# {description}", "bold"))

    def on_output(self, lines: Sequence[str]) -> None:
        if self._is_output_on_page:
            self.on_notes(["the page above shows these copies"])
            return
        # A hint suggests another command, which the viewer of a demo cannot run.
        lines = [line for line in lines if not line.startswith("hint: ")]
        # Plain output separates columns with tabs, which the pane would display as escapes.
        visible = (line.replace("\t", "  ") for line in lines)
        self._narration.add_lines(*(Text(line, no_wrap="  " in line.strip()) for line in visible))

    def on_notes(self, notes: Sequence[str]) -> None:
        self._narration.add_lines(*(Text(f"# {note}".replace("\t", "  "), DIM) for note in notes))

    def on_result(self, result: CheckResult) -> None:
        """Show a check's result. Consecutive checks that pass share one line."""
        line = Text(f"# {check_label(result)}: {result.claim}", _STYLES[result.verdict])
        if result.verdict is not Verdict.HOLDS:
            self._narration.add_lines(line)
            self.on_notes([f"  {explain_failure(result)}"])
            return
        lines = self._narration.lines
        if lines and lines[-1] is self._passed_line:
            self._passed += 1
            lines, line = lines[:-1], Text(f"# {self._passed} checks passed", OK)
        else:
            self._passed = 1
        self._narration.lines, self._passed_line = (*lines, line), line

    def show_verdict(self, result: Result, conclusion: str) -> None:
        """Show the verdict and the conclusion on a final page."""
        self._narration.next_step(f"{self._scenario.title} (verdict: {result.verdict.value})")
        self._narration.add_lines(Text(result.reason, _STYLES[result.verdict]))
        self._paragraphs(conclusion)
        self._narration.is_finished = True

    def _paragraphs(self, text: str) -> None:
        unwrapped = (" ".join(paragraph.split()) for paragraph in text.strip().split("\n\n"))
        paragraphs = map(self._shell.advice, unwrapped)
        self._narration.add_lines(*(Text(paragraph) for paragraph in paragraphs if paragraph))


class PacingReporter(DashboardReporter):
    """A reporter that also holds the lease on slow motion during the steps that ask for it."""

    def __init__(
        self, narration: Narration, scenario: Scenario, cluster: str, *, first_step: int = 1
    ) -> None:
        super().__init__(narration, scenario, first_step=first_step)
        self._cluster = cluster
        if not is_temporary_home():
            self._shell = ShellCommands(cluster)
        self._lease: SlowMotionLease | None = None

    def on_pace(self, *, slow_motion: bool) -> None:
        """Take or release the lease. One that the viewer has ended is not taken again."""
        if slow_motion != (self._lease is not None):
            directory, _ = open_cluster(self._cluster)
            self.release()
            self._lease = SlowMotionLease(directory) if slow_motion else None
            notify_nodes(directory)

    def show_verdict(self, result: Result, conclusion: str) -> None:
        super().show_verdict(result, conclusion)
        self.release()

    def release(self) -> None:
        """Release the lease, if there is one."""
        lease, self._lease = self._lease, None
        if lease is not None:
            lease.release()


def _command_subject(view: str, command: str, arguments: Sequence[str]) -> Subject:
    """Return a command's view, narrowed to the key, nodes or kind of event that it asks about."""
    subject = Subject(VIEW_PAGES[view], view)
    if command in ("where", "inspect") and arguments and not arguments[0].startswith("-"):
        return subject._replace(key=arguments[0])
    if command == "inspect":  # It lists the records of a node.
        return Subject(VIEW_PAGES["storage"], "storage")
    if command == "merkle":
        nodes = list(takewhile(lambda word: not word.startswith("-"), arguments))
        if len(nodes) == 2:
            return subject._replace(pair=(nodes[0], nodes[1]))
    if command == "events":
        next_word = dict(pairwise(arguments))
        kind = next_word.get("--kind", "")
        if "," not in kind:
            return subject._replace(filter=kind)
    return subject


def run_with_app(
    app: App[None], runner: ScenarioRunner, narration: Narration, reporter: DashboardReporter
) -> Result:
    """Run a scenario on a worker thread while `app` displays its narration.

    Propagate the runner's exceptions, and raise `KeyboardInterrupt` if the user quits early.
    """

    def run_and_report() -> Result:
        result = runner.run()
        reporter.show_verdict(result, runner.conclusion())
        return result

    def on_end(finished: Future[Result]) -> None:
        # The dashboard may not be running yet, so set a flag that it polls.
        narration.has_failed = finished.exception() is not None

    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(run_and_report)
        future.add_done_callback(on_end)
        try:
            app.run()
        finally:
            with defer_signals():  # Cleanup must not overtake the step that is running.
                narration.close()
                wait([future])
        return future.result()


def run_on_dashboard(
    scenario: Scenario, out: Output, fixture: ClusterFixture, first_step: int
) -> Result:
    """Run a scenario on the dashboard. Raise the same errors as `play.run_scenario`."""
    story = Narration()
    reporter = PacingReporter(story, scenario, fixture.cluster, first_step=first_step)
    is_cleaning_up = False

    def execute(arguments: Sequence[str], stdin: bytes, timeout_s: float | None) -> CommandResult:
        if story.is_closed and not is_cleaning_up:
            raise KeyboardInterrupt
        can_cancel = not (is_cleaning_up or injects_fault(arguments))
        return run_in_subprocess(
            fixture.cluster, lambda: can_cancel and story.is_closed, arguments, stdin, timeout_s
        )

    runner = ScenarioRunner(
        scenario, execute, reporter, keys=fixture.keys, cluster=fixture.cluster, pause=story.pause
    )
    try:
        app = create_live_app(fixture.cluster, read_only=True, narration=story)
        result = run_with_app(app, runner, story, reporter)
    finally:
        reporter.release()
        is_cleaning_up = True
        failures = runner.clean_up() if fixture.needs_cleanup else []
        for failure in failures:
            out.warn(failure.message)
    return with_cleanup(result, failures)
