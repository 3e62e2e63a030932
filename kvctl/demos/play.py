"""Entry points for `kvctl demo` and `kvctl run`, which combine a fixture, runner and reporter."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial

from kvctl.demos.console_reporter import Narrator
from kvctl.demos.executor import run_here
from kvctl.demos.fixture import Stage, Timing, own_stage, standing_stage
from kvctl.demos.runner import Audience, Result, Runner
from kvctl.demos.scenario import Scenario
from kvctl.terminal.output import Output
from kvctl.terminal.tty import check_terminal


def perform(
    scenario: Scenario,
    out: Output,
    *,
    cluster: str | None,
    timing: Timing,
    by_step: bool,
    start_timeout_s: float,
    on_dashboard: bool = False,
) -> Result:
    """Run a scenario on the named cluster, or on a temporary one if `cluster` is None.

    Cluster startup errors and `KeyboardInterrupt` propagate. In every case, a temporary cluster is
    removed and an existing one is cleaned up.
    """
    fixture_context: AbstractContextManager[Stage] = (
        own_stage(scenario, timing, timeout_s=start_timeout_s)
        if cluster is None
        else nullcontext(standing_stage(scenario, cluster))
    )
    with fixture_context as fixture:
        if on_dashboard:
            from kvctl.demos.dashboard_reporter import perform_there  # noqa: PLC0415 - Textual takes half a second

            return perform_there(scenario, out, fixture)
        runner = partial(Runner, scenario, partial(run_here, fixture.cluster), keys=fixture.keys)
        return _tell(
            scenario, runner, fixture.sentences, out, by_step=by_step, tidies_up=fixture.lives_on
        )


def perform_in_lab(scenario: Scenario, out: Output) -> Result:
    """Run a scenario in the lab UI, or print its transcript if there is no terminal.

    Raise `KeyboardInterrupt` if the user quits the UI early.
    """
    from kvctl.demos.lab_backend import run_of, runner_in  # noqa: PLC0415 - loads the nodes' own code

    if out.is_terminal and sys.stdin.isatty() and not (out.is_json or out.quiet):
        check_terminal()
        from kvctl.demos.lab_reporter import perform_on_lab  # noqa: PLC0415 - Textual takes half a second

        return perform_on_lab(scenario)
    description = ["Running in the lab, on a simulated cluster. Some commands show no output here."]
    return _tell(scenario, partial(runner_in, run_of(scenario), scenario), description, out)


def _tell(
    scenario: Scenario,
    runner_for: Callable[[Audience], Runner],
    stage: Sequence[str],
    out: Output,
    *,
    by_step: bool = False,
    tidies_up: bool = False,
) -> Result:
    """Run a scenario and print its transcript.

    JSON output has no transcript, and `-q` prints only the verdict. Set `needs_cleanup` if the
    cluster outlives the scenario.
    """
    reporter = Narrator(out, by_step=by_step)
    is_silent = out.is_json or out.quiet
    runner = runner_for(Audience() if is_silent else reporter)
    if not is_silent:
        reporter.opening(scenario, stage)
    try:
        result = runner.play()
    finally:
        if tidies_up:
            for problem in runner.tidy_up():
                out.warn(problem)
    if not out.is_json:
        interactive = by_step or (out.is_terminal and sys.stdin.isatty())
        reporter.closing(result, runner.conclusion(), scenario.quiz, by_hand=interactive)
    return result
