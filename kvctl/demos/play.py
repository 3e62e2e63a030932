"""A whole performance: stage, runner, narrator; what `kvctl demo` and `kvctl run` both do."""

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
    """Play a scenario on the named cluster, or on one of its own; `on_dashboard` tells it there.

    Raises the errors of starting a cluster, and `KeyboardInterrupt`. In every case the cluster is
    removed, or tidied up if it existed before.
    """
    chosen: AbstractContextManager[Stage] = (
        own_stage(scenario, timing, timeout_s=start_timeout_s)
        if cluster is None
        else nullcontext(standing_stage(scenario, cluster))
    )
    with chosen as stage:
        if on_dashboard:
            from kvctl.demos.dashboard_reporter import perform_there  # noqa: PLC0415 - Textual takes half a second

            return perform_there(scenario, out, stage)
        runner = partial(Runner, scenario, partial(run_here, stage.cluster), keys=stage.keys)
        return _tell(
            scenario, runner, stage.sentences, out, by_step=by_step, tidies_up=stage.lives_on
        )


def perform_in_lab(scenario: Scenario, out: Output) -> Result:
    """Tell a scenario on the lab's screen, or without a terminal all at once.

    Raises `KeyboardInterrupt` if the screen is left too early.
    """
    from kvctl.demos.lab_backend import run_of, runner_in  # noqa: PLC0415 - loads the nodes' own code

    if out.is_terminal and sys.stdin.isatty() and not (out.is_json or out.quiet):
        check_terminal()
        from kvctl.demos.lab_reporter import perform_on_lab  # noqa: PLC0415 - Textual takes half a second

        return perform_on_lab(scenario)
    place = ["Running in the lab, on a simulated cluster. Some commands show no output here."]
    return _tell(scenario, partial(runner_in, run_of(scenario), scenario), place, out)


def _tell(
    scenario: Scenario,
    runner_for: Callable[[Audience], Runner],
    stage: Sequence[str],
    out: Output,
    *,
    by_step: bool = False,
    tidies_up: bool = False,
) -> Result:
    """Play a scenario, and print its story. JSON has none, and `-q` leaves only the verdict.

    `stage`: sentences about the cluster. `tidies_up`: the cluster remains.
    """
    narrator = Narrator(out, by_step=by_step)
    is_silent = out.is_json or out.quiet
    runner = runner_for(Audience() if is_silent else narrator)
    if not is_silent:
        narrator.opening(scenario, stage)
    try:
        result = runner.play()
    finally:
        if tidies_up:
            for problem in runner.tidy_up():
                out.warn(problem)
    if not out.is_json:
        by_hand = by_step or (out.is_terminal and sys.stdin.isatty())
        narrator.closing(result, runner.conclusion(), scenario.quiz, by_hand=by_hand)
    return result
