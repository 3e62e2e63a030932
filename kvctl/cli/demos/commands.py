"""Guided failure demos: `kvctl demo` plays one that is shipped, `kvctl run` a file of your own.

Both play scenario files (`kvctl.cli.demos`), on a cluster of their own unless `-c` names one, and
end with a verdict as their exit code: 0 holds, 1 no, 7 undecided.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Annotated

import msgspec

from kvctl.cli.demos.library import COURSE, scenario_names, scenario_text, shipped_scenario
from kvctl.cli.demos.performance import perform, perform_in_lab
from kvctl.cli.demos.scenario import Scenario, load_scenario
from kvctl.cli.demos.stage import Timing
from kvctl.cli.invocation import Invocation, command
from kvctl.errors import ExitCode
from kvctl.output.terminal.output import Table
from kvctl.output.terminal.screen import check_terminal
from kvctl.output.terminal.streams import ReaderGoneError
from kvctl_node.errors import InvalidRequestError

ByStep = Annotated[bool, "Wait for Enter before each step."]
InLab = Annotated[bool, "Play it in `kvctl lab`, where you can look at each message."]
TimingOption = Annotated[
    Timing,
    "How soon the scenario's own cluster notices things: as a real one, or four times as fast.",
]


def known_demos(_: str | None) -> Iterable[str]:
    return scenario_names()


@command("demo")
def demo(
    run: Invocation,
    name: Annotated[str | None, "NAME", "Which one.", known_demos] = None,
    *,
    step: ByStep = False,
    timing: TimingOption = "real",
    dashboard: Annotated[bool, "Tell it on the dashboard, step by step."] = False,
    lab: InLab = False,
    show: Annotated[bool, "Print the scenario file instead of playing it."] = False,
    all_: Annotated[bool, "Play all of them, in the order in which one explains the next."] = False,
) -> ExitCode:
    """Run a guided failure demo, or list the demos.

    On a cluster of its own, removed at the end, unless -c names one. Shows every command it runs,
    checks what it claims, and exits with 0 if all of it holds, 1 if not, and 7 if the demo could
    not find out, since a fault hit nothing or nothing was read.

    Examples:
      kvctl demo                         list them
      kvctl demo partition --step        play one, at your own pace
      kvctl demo partition --dashboard   the same, and see the cluster meanwhile
      kvctl demo partition --lab         without processes; you can go back, and try out more
      kvctl demo --all --step            the course: half an hour, with questions
      kvctl demo partition --show        its file, to read and to change
      kvctl demo partition -c default    on a cluster that runs already
    """
    if all_:
        if show or dashboard or lab or name is not None:
            raise InvalidRequestError("--all plays every demo.", hint="leave out the rest.")
        return _play_course(run, by_step=step, timing=timing)
    if name is None:
        if show or step or dashboard or lab:
            raise InvalidRequestError("no demo was named.", hint="kvctl demo lists them.")
        _list(run)
    elif show:
        run.out.content(scenario_text(name).encode())
    else:
        if dashboard:
            check_terminal()
        scenario = shipped_scenario(name)
        return _play(run, scenario, by_step=step, timing=timing, on_dashboard=dashboard, in_lab=lab)
    return ExitCode.DONE


@command("run")
def run_file(
    run: Invocation,
    file: Annotated[Path, "FILE", "The scenario, a TOML file."],
    *,
    step: ByStep = False,
    timing: TimingOption = "real",
    lab: InLab = False,
) -> ExitCode:
    """Run a scenario file.

    On a cluster of its own, removed at the end, unless -c names one. Exits with 0 if all that the
    scenario claims holds, 1 if not, and 7 if it could not find out.

    Examples:
      kvctl demo partition --show > mine.toml
      kvctl run mine.toml --timing fast
      kvctl run mine.toml -o json | jq -r .verdict
    """
    return _play(run, load_scenario(file), by_step=step, timing=timing, in_lab=lab)


def _list(run: Invocation) -> None:
    scenarios = [shipped_scenario(name) for name in scenario_names()]
    items = [{"name": one.name, "summary": one.summary} for one in scenarios]
    run.out.result(
        {"demos": items},
        Table(("NAME", "WHAT IT SHOWS"), [(one.name, one.summary) for one in scenarios]),
        items,
    )
    run.out.told(f"hint: kvctl demo {scenarios[0].name} --step plays one.")


def _play_course(run: Invocation, *, by_step: bool, timing: Timing) -> ExitCode:
    """All demos; ends with the worst of their exit codes."""
    codes: list[ExitCode] = []
    for number, name in enumerate(COURSE, 1):
        if not run.out.is_json:
            run.out.line(f"{chr(10) if codes else ''}=== {number} of {len(COURSE)}: {name}")
        codes.append(_play(run, shipped_scenario(name), by_step=by_step, timing=timing))
    return ExitCode.NO if ExitCode.NO in codes else max(codes)


def _play(
    run: Invocation,
    scenario: Scenario,
    *,
    by_step: bool,
    timing: Timing,
    on_dashboard: bool = False,
    in_lab: bool = False,
) -> ExitCode:
    cluster = run.options.cluster
    if in_lab and (by_step or on_dashboard or cluster or timing != "real"):
        raise InvalidRequestError(
            "--lab has a cluster and a clock of its own.", hint="leave out the rest."
        )
    try:
        result = (
            perform_in_lab(scenario, run.out)
            if in_lab
            else perform(
                scenario,
                run.out,
                cluster=cluster,
                timing=timing,
                by_step=by_step,
                start_timeout_s=run.wait_timeout_s,
                on_dashboard=on_dashboard,
            )
        )
    except ReaderGoneError:  # the play ended before its verdict
        return ExitCode.UNDECIDED
    if run.out.is_json:
        document = msgspec.to_builtins(result)
        verdict = {name: value for name, value in document.items() if name != "checks"}
        run.out.result(document, Table(()), [*document["checks"], verdict])
    return result.verdict.exit_code
