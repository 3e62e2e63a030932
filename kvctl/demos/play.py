"""Entry points for `kvctl demo` and `kvctl run`, which combine a fixture, runner and reporter."""

import signal
import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext
from functools import partial

from kvctl.cluster.processes.foreground import interrupt_on_termination
from kvctl.demos.cluster_fixture import (
    ClusterFixture,
    Timing,
    engine_cluster,
    existing_fixture,
    temporary_fixture,
)
from kvctl.demos.command_executor import run_on_cluster
from kvctl.demos.console_reporter import ConsoleReporter
from kvctl.demos.mistakes import Mistakes
from kvctl.demos.runner import ScenarioReporter, ScenarioRunner, with_cleanup
from kvctl.demos.scenario import Scenario
from kvctl.schemas.demos import Result
from kvctl.terminal.output import Output
from kvctl.terminal.tty import check_terminal


def run_scenario(
    scenario: Scenario,
    out: Output,
    *,
    cluster: str | None,
    timing: Timing,
    by_step: bool,
    start_timeout_s: float,
    on_dashboard: bool = False,
    first_step: int = 1,
) -> Result:
    """Run a scenario on the named cluster, or on a temporary one if `cluster` is None.

    The user does not have to press a key until `first_step` has run.

    Cluster startup errors and `KeyboardInterrupt` propagate. In every case, including SIGTERM,
    SIGHUP and SIGQUIT, a temporary cluster is removed and an existing one is cleaned up.
    """
    fixture_context: AbstractContextManager[ClusterFixture] = (
        temporary_fixture(scenario, timing, timeout_s=start_timeout_s)
        if cluster is None
        else nullcontext(existing_fixture(scenario, cluster))
    )
    with interrupt_on_termination(signal.SIGQUIT), ExitStack() as clusters:
        by_engine = {}
        for engine in scenario.other_engines:  # first, so that a missing Java fails immediately
            out.note(f"starting a temporary {engine} cluster")
            cluster_context = engine_cluster(scenario, engine, timeout_s=start_timeout_s)
            by_engine[engine] = clusters.enter_context(cluster_context)
        fixture = clusters.enter_context(fixture_context)
        if on_dashboard:
            from kvctl.demos.dashboard_reporter import run_on_dashboard  # noqa: PLC0415 - Textual takes half a second

            return run_on_dashboard(scenario, out, fixture, first_step)
        runner = partial(
            ScenarioRunner,
            scenario,
            partial(run_on_cluster, fixture.cluster),
            keys=fixture.keys,
            cluster=fixture.cluster,
            by_engine=by_engine,
        )
        return _run_on_console(
            scenario,
            runner,
            fixture.description,
            out,
            by_step=by_step,
            first_step=first_step,
            needs_cleanup=fixture.needs_cleanup,
        )


def run_scenario_in_lab(scenario: Scenario, out: Output, first_step: int = 1) -> Result:
    """Run a scenario in the lab UI, or print its transcript if there is no terminal.

    Raise `KeyboardInterrupt` if the user quits the UI early.
    """
    from kvctl.extensions.lab.demos.backend import create_lab_run, create_lab_runner  # noqa: PLC0415 - loads the nodes' own code

    if out.is_terminal and sys.stdin.isatty() and not (out.is_json or out.quiet):
        check_terminal()
        from kvctl.extensions.lab.demos.reporter import run_in_lab_app  # noqa: PLC0415 - Textual takes half a second

        return run_in_lab_app(scenario, first_step)
    description = ["Running in the lab, on a simulated cluster."]
    return _run_on_console(
        scenario, partial(create_lab_runner, create_lab_run(scenario), scenario), description, out
    )


def find_lab_mistakes(scenario: Scenario, mistakes: Mistakes) -> None:
    """Record the settings and the steps of a scenario that the lab does not support."""
    from kvctl.extensions.lab.demos.backend import find_unsupported  # noqa: PLC0415 - loads the nodes' own code

    find_unsupported(scenario, mistakes)


def _run_on_console(
    scenario: Scenario,
    make_runner: Callable[[ScenarioReporter], ScenarioRunner],
    cluster_description: Sequence[str],
    out: Output,
    *,
    by_step: bool = False,
    first_step: int = 1,
    needs_cleanup: bool = False,
) -> Result:
    """Run a scenario and print its transcript.

    JSON output has no transcript, and `-q` prints only the verdict. Set `needs_cleanup` if the
    cluster outlives the scenario.
    """
    reporter = ConsoleReporter(out, by_step=by_step, first_step=first_step)
    is_silent = out.is_json or out.quiet
    runner = make_runner(ScenarioReporter() if is_silent else reporter)
    if not is_silent:
        reporter.print_intro(scenario, cluster_description)
    try:
        result = runner.run()
    finally:
        failures = runner.clean_up() if needs_cleanup else []
        for failure in failures:
            out.warn(failure.message)
    result = with_cleanup(result, failures)
    if not out.is_json:
        interactive = by_step or (out.is_terminal and sys.stdin.isatty())
        reporter.print_verdict(result, runner.conclusion(), scenario.quiz, interactive=interactive)
    return result
