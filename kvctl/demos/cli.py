"""`kvctl demo` and `run`: run a built-in or user-written failure scenario.

Both commands run scenario files (see `kvctl.demos`) on a temporary cluster, unless `-c` selects an
existing one. The exit code is the verdict: 0 for pass, 1 for fail and 7 for inconclusive.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Annotated

import msgspec

from kvctl.cli.context import Invocation
from kvctl.cli.parameters import Between
from kvctl.cli.registration import command
from kvctl.demos.cluster_fixture import Timing, reject_own_cluster_only
from kvctl.demos.library import (
    COURSE,
    load_bundled_scenario,
    resolve_demo_name,
    scenario_names,
    scenario_text,
    write_exercises,
)
from kvctl.demos.mistakes import MISTAKES_MAX
from kvctl.demos.play import find_lab_mistakes, run_scenario, run_scenario_in_lab
from kvctl.demos.scenario import Scenario, ScenarioError, check_scenario_file, load_scenario
from kvctl.errors import ExitCode
from kvctl.schemas.demos import ScenarioCheck
from kvctl.terminal.output import Table
from kvctl.terminal.streams import ReaderGoneError
from kvctl.terminal.tty import check_terminal
from kvctl.text.escaping import escape_unprintable
from kvctl.text.plural import pluralize
from kvctl_node.errors import InvalidRequestError
from kvctl_node.shell_quoting import shell_join

ByStep = Annotated[bool, "Pause before each step until you press Enter."]
FromStep = Annotated[
    int | None,
    "STEP",
    "Number of the first step to present. The earlier ones run without narration or prompts.",
    Between(1),
]
InLab = Annotated[
    bool, "Run on a simulated cluster in `kvctl lab`, where you can inspect every message."
]
TimingOption = Annotated[
    Timing,
    "Speed of gossip, failure detection and hinted handoff in the temporary cluster: `real` is "
    "the normal speed, and `fast` is four times as fast.",
]


def complete_demos(_: str | None) -> Iterable[str]:
    return scenario_names()


@command("demo")
def demo(
    run: Invocation,
    name: Annotated[
        str | None,
        "NAME",
        "Demo to run, or a mechanism such as `gossip`. Omit it to list the demos.",
        complete_demos,
    ] = None,
    *,
    step: ByStep = False,
    from_: FromStep = None,
    timing: TimingOption = "real",
    dashboard: Annotated[bool, "Run the demo step by step in the dashboard."] = False,
    lab: InLab = False,
    show: Annotated[bool, "Print the demo's scenario file instead of running it."] = False,
    all_: Annotated[
        bool, "Run all demos in the recommended order, except those that require Java."
    ] = False,
    exercises: Annotated[
        Path | None, "DIR", "Directory to write the course's programming exercises to."
    ] = None,
) -> ExitCode:
    """Run a guided failure demo, or list the demos.

    The demo runs on a temporary cluster unless you select an existing one with -c. It shows each
    command and checks the result. The exit code is 0 if all checks pass, 1 if a check fails, and 7
    if the run is inconclusive, for example because an injected fault affected no messages.

    Examples:
      kvctl demo                         list the demos
      kvctl demo outage                  kill nodes under a steady load
      kvctl demo partition --step        pause before each step
      kvctl demo partition --dashboard   watch the cluster as the demo runs
      kvctl demo partition --lab         run it in the lab, which can undo steps
      kvctl demo --all --step            run the demos in order, with quizzes
      kvctl demo --exercises course      get the exercises of `kvctl help learn`
      kvctl demo partition --show        print the scenario file
      kvctl demo partition -c default    use an existing cluster
    """
    if exercises is not None:
        if name is not None or any((all_, show, step, from_, dashboard, lab)):
            raise InvalidRequestError(
                "--exercises cannot be combined with a demo name or the options for running one",
                hint="run `kvctl demo --exercises DIR` on its own",
            )
        _write_exercises(run, exercises)
        return ExitCode.DONE
    if all_:
        if show or from_ or dashboard or lab or name is not None:
            raise InvalidRequestError(
                "--all cannot be combined with a demo name, --show, --from, --dashboard or --lab",
                hint="omit --all to run a single demo",
            )
        return _run_all_demos(run, by_step=step, timing=timing)
    if name is None:
        if show or step or from_ or dashboard or lab:
            raise InvalidRequestError(
                "missing demo name", hint="run `kvctl demo` to list the demos"
            )
        _list_demos(run)
    elif show:
        run.out.content(scenario_text(_demo_name(run, name)).encode())
    else:
        if dashboard:
            check_terminal()
        scenario = load_bundled_scenario(_demo_name(run, name))
        return _run_scenario(
            run,
            scenario,
            first_step=from_ or 1,
            by_step=step,
            timing=timing,
            on_dashboard=dashboard,
            in_lab=lab,
        )
    return ExitCode.DONE


@command("run")
def run_file(
    run: Invocation,
    file: Annotated[Path, "FILE", "Scenario file in TOML format."],
    *,
    check: Annotated[bool, "Report every mistake in the file, without running it."] = False,
    step: ByStep = False,
    from_: FromStep = None,
    timing: TimingOption = "real",
    dashboard: Annotated[bool, "Run the scenario step by step in the dashboard."] = False,
    lab: InLab = False,
) -> ExitCode:
    """Run a scenario file.

    The scenario runs on a temporary cluster unless you select an existing one with -c. The exit
    code is 0 if all checks pass, 1 if a check or the cleanup fails, and 7 if the run is
    inconclusive. See `kvctl help scenarios` for the file format. A scenario can run any program,
    even with --lab, so read it first.

    --check starts nothing, and exits with code 1 if the file has any mistakes or cannot run with
    the other options, such as --lab.

    Examples:
      kvctl demo partition --show > mine.toml
      kvctl run mine.toml --check
      kvctl run mine.toml --timing fast
      kvctl run mine.toml --dashboard --from 5
      kvctl run mine.toml -o json | jq -r .verdict
    """
    if check:
        _reject_lab_options(run, in_lab=lab, is_presented=step or dashboard, timing=timing)
        return _check_file(run, file, first_step=from_ or 1, on_dashboard=dashboard, in_lab=lab)
    scenario = load_scenario(file, runs_cleanup=run.options.cluster is not None)
    if dashboard:
        check_terminal()
    return _run_scenario(
        run,
        scenario,
        first_step=from_ or 1,
        by_step=step,
        timing=timing,
        on_dashboard=dashboard,
        in_lab=lab,
    )


def _check_file(
    run: Invocation, file: Path, *, first_step: int, on_dashboard: bool, in_lab: bool
) -> ExitCode:
    scenario, found = check_scenario_file(file, runs_cleanup=True)
    if scenario.steps:  # Otherwise, a mistake has hidden them.
        with found.at():
            _reject_other_engines(run, scenario, in_ui=in_lab or on_dashboard)
        with found.at():
            _reject_missing_step(scenario, first_step)
        if run.options.cluster:
            with found.at("own_cluster_only"):
                reject_own_cluster_only(scenario)
        if in_lab:
            find_lab_mistakes(scenario, found)
    mistakes = found.in_order()
    name = escape_unprintable(str(file))
    if run.out.is_json:
        run.out.json_line(msgspec.to_builtins(ScenarioCheck(name, mistakes)))
    else:
        for mistake in mistakes:
            run.report_error(ScenarioError(mistake.describe(name), hint=mistake.hint))
        count = pluralize(len(mistakes), "mistake")
        if len(mistakes) == MISTAKES_MAX:
            count = f"at least {count}"
        steps = pluralize(len(scenario.steps), "step")
        run.out.note(f"{name} has {count}" if mistakes else f"{name} has {steps} and no mistakes")
    return ExitCode.NO if mistakes else ExitCode.DONE


def _demo_name(run: Invocation, name: str) -> str:
    """Return the demo that `name` selects, and say so if `name` is that of a mechanism."""
    selected = resolve_demo_name(name)
    if selected != name:
        run.out.note_if_table(f"the demo of {name!r} is {selected!r}")
    return selected


def _list_demos(run: Invocation) -> None:
    scenarios = [load_bundled_scenario(name) for name in scenario_names()]
    items = [{"name": scenario.name, "summary": scenario.summary} for scenario in scenarios]
    run.out.result(
        {"demos": items},
        Table(
            ("NAME", "DESCRIPTION"), [(scenario.name, scenario.summary) for scenario in scenarios]
        ),
        items,
    )
    run.out.note_if_table(
        "hint: run `kvctl demo NAME --step` to start a demo, or `kvctl help learn` for the course"
    )


def _write_exercises(run: Invocation, folder: Path) -> None:
    written = write_exercises(folder)
    count = sum(written.values())
    summary = f"wrote {pluralize(count, 'file')} to {folder}"
    if count < len(written):
        summary += f", and kept {pluralize(len(written) - count, 'existing file')}"
    run.out.note(summary)
    first_test = shell_join("pytest", str(folder / "test_lesson1.py"))
    run.out.note_if_table(f"hint: complete lesson1_ring.py, then run `{first_test}`")


def _run_all_demos(run: Invocation, *, by_step: bool, timing: Timing) -> ExitCode:
    """Run all demos in teaching order, and return the worst exit code."""
    codes: list[ExitCode] = []
    for number, name in enumerate(COURSE, 1):
        if not run.out.is_json:
            run.out.line(f"{chr(10) if codes else ''}=== {number} of {len(COURSE)}: {name}")
        codes.append(
            _run_scenario(run, load_bundled_scenario(name), by_step=by_step, timing=timing)
        )
    return ExitCode.NO if ExitCode.NO in codes else max(codes)


def _run_scenario(
    run: Invocation,
    scenario: Scenario,
    *,
    by_step: bool,
    timing: Timing,
    on_dashboard: bool = False,
    in_lab: bool = False,
    first_step: int = 1,
) -> ExitCode:
    _reject_lab_options(run, in_lab=in_lab, is_presented=by_step or on_dashboard, timing=timing)
    _reject_other_engines(run, scenario, in_ui=in_lab or on_dashboard)
    _reject_missing_step(scenario, first_step)
    scenario = scenario.narrated_from(first_step)
    try:
        result = (
            run_scenario_in_lab(scenario, run.out, first_step)
            if in_lab
            else run_scenario(
                scenario,
                run.out,
                cluster=run.options.cluster,
                timing=timing,
                by_step=by_step,
                start_timeout_s=run.wait_timeout_s,
                on_dashboard=on_dashboard,
                first_step=first_step,
            )
        )
    except ReaderGoneError:  # Stdout was closed before the demo reached a verdict.
        return ExitCode.UNDECIDED
    if run.out.is_json:
        document = msgspec.to_builtins(result)
        verdict = {name: value for name, value in document.items() if name != "checks"}
        run.out.result(document, Table(()), [*document["checks"], verdict])
    return result.verdict.exit_code


def _reject_lab_options(
    run: Invocation, *, in_lab: bool, is_presented: bool, timing: Timing
) -> None:
    if in_lab and (is_presented or run.options.cluster or timing != "real"):
        raise InvalidRequestError(
            "--lab cannot be combined with --step, --dashboard, --timing or -c",
            hint="omit those options; the lab simulates its own cluster and clock",
        )


def _reject_other_engines(run: Invocation, scenario: Scenario, *, in_ui: bool) -> None:
    """Reject a scenario that needs a second cluster, if it has -c, --lab or --dashboard."""
    if scenario.other_engines and (in_ui or run.options.cluster):
        raise InvalidRequestError(
            f"scenario {scenario.name!r} runs on more than one engine, "
            "so it cannot use --lab, --dashboard or -c",
            hint="omit those options to run it on temporary clusters",
        )


def _reject_missing_step(scenario: Scenario, first_step: int) -> None:
    if first_step > len(scenario.steps):
        raise InvalidRequestError(
            f"there is no step {first_step} in scenario {scenario.name!r}",
            hint=f"pass --from a number between 1 and {len(scenario.steps)}",
        )
