"""Tests that the demos also pass on a simulated cluster, with the same commands and assertions."""

import pytest
from msgspec.structs import replace

from kvctl.cli.parsing import wants_json
from kvctl.demos.command_executor import recorded_document, run_in_process, run_on_engine
from kvctl.demos.library import load_bundled_scenario, scenario_names
from kvctl.demos.runner import ScenarioReporter
from kvctl.demos.scenario import ScenarioCluster
from kvctl.demos.step import Step
from kvctl.extensions.lab.demos.backend import create_lab_run, create_lab_runner
from kvctl.extensions.lab.engine.cluster import LabEngine
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl.schemas.demos import Verdict
from kvctl.terminal.output import recording
from kvctl_node.errors import ConfigError, InvalidRequestError
from tests.support.demos import LAB_DEMOS, NOT_IN_THE_LAB

DEMOS = [pytest.param(name, marks=[pytest.mark.slow] * (name == "grow")) for name in LAB_DEMOS]


def test_a_demo_that_needs_cassandra_is_rejected_in_the_lab() -> None:
    result = run_in_process("default", ["demo", "last-write-wins", "--lab"], b"")
    assert result.code == 2
    assert "more than one engine" in result.stderr


@pytest.mark.parametrize("name", NOT_IN_THE_LAB)
def test_a_demo_that_the_lab_cannot_simulate_is_rejected(name: str) -> None:
    result = run_in_process("default", ["demo", name, "--lab"], b"")
    assert result.code == 2
    assert "omit --lab" in result.stderr


@pytest.mark.ci
@pytest.mark.sample(every=4)
@pytest.mark.parametrize("name", DEMOS)
def test_demo_passes_in_the_lab(name: str) -> None:
    scenario = load_bundled_scenario(name)
    result = create_lab_runner(create_lab_run(scenario), scenario, ScenarioReporter()).run()
    assert result.verdict is Verdict.HOLDS, result.reason


@pytest.mark.slow
def test_the_lease_in_the_fencing_demo_outlasts_a_slow_reader() -> None:
    scenario = load_bundled_scenario("fencing")
    run = create_lab_run(scenario)

    class SlowReader(ScenarioReporter):
        def on_step(self, number: int, total: int, narration: str) -> None:
            run.take("settle 6s")

    result = create_lab_runner(run, scenario, SlowReader()).run()
    assert result.verdict is Verdict.HOLDS, result.reason


@pytest.mark.parametrize(
    ("lines", "refusal"),
    [
        (("kill n1", "kill n1"), ""),
        (("kill n1", "wipe n1"), ""),
        (("kill n1 n2", "start n1"), ""),
        (("isolate @a", "link n1>@b --drop"), ""),
        (("start n9",), "unknown node 'n9'"),
        (("kill @a", "put cart milk --dc a"), "n1 is down"),
        (("put cart a", "put cart b --blind", "resolve cart --pick x:1"), "has no version 'x:1'"),
        (("pause n1", "resume n1", "restart n2", "put cart milk", "scan", "dump"), ""),
        (("link n1>n2 --delay 5ms",), "the lab does not support delaying messages"),
        (("link n1>n2 --loss 5%",), "the lab does not support dropping only some messages"),
        (("logs",), "cannot use `kvctl logs`: the lab does not support node logs"),
    ],
)
def test_commands_not_used_by_demos_are_accepted_or_rejected_cleanly(
    lines: tuple[str, ...], refusal: str
) -> None:
    engine = LabEngine(Run(parse_settings(["dc=aabb"])))
    *before, last = (run_on_engine(engine, line.split(), b"") for line in lines)
    assert [result.stderr for result in before if result.code] == []
    assert refusal in last.stderr and bool(last.code) == bool(refusal), last.stderr


def test_a_load_takes_one_step_if_its_records_are_numbered() -> None:
    run = Run(parse_settings(["nodes=3"]))
    engine = LabEngine(run)
    numbered = b"".join(b'{"key": "k%d", "value": "v"}\n' % number for number in (1, 2, 3))
    assert run_on_engine(engine, ["load"], numbered).code == 0
    assert len(run.history) == 1
    assert run_on_engine(engine, ["load"], b"key,value\na,1\nb,2\n").code == 0
    assert run_on_engine(engine, ["get", "k2", "b"], b"").stdout == b"k2\tv\nb\t2\n"


@pytest.mark.parametrize("line", ["ls", "why k", "kill n1 --for 1s", "dump --target redis://x"])
def test_a_scenario_is_rejected_before_it_starts_if_the_lab_cannot_run_a_step(line: str) -> None:
    scenario = replace(load_bundled_scenario("quorums"), steps=[Step(run=f"kvctl {line}")])
    with pytest.raises(InvalidRequestError, match="the lab does not support"):
        create_lab_runner(create_lab_run(scenario), scenario, ScenarioReporter())


@pytest.mark.parametrize("line", ["get k --$name", "$name k", "node $name"])
def test_an_expected_usage_error_is_rejected_only_if_a_variable_could_avoid_it(line: str) -> None:
    def create(name: str) -> None:
        step = Step(run=f"kvctl {line.replace('$name', name)}", exit=2)
        scenario = replace(load_bundled_scenario("quorums"), steps=[step])
        create_lab_runner(create_lab_run(scenario), scenario, ScenarioReporter())

    create("nonsense")
    with pytest.raises(InvalidRequestError, match=r"\$name"):
        create("$name")


def test_multi_letter_data_center_name_is_rejected() -> None:
    cluster = ScenarioCluster(dc={"eu": 1, "us": 1})
    with pytest.raises(ConfigError, match="single-letter"):
        create_lab_run(replace(load_bundled_scenario("quorums"), cluster=cluster))


@pytest.mark.parametrize("name", scenario_names())
def test_a_demo_shows_the_commands_and_output_that_a_student_would_see(name: str) -> None:
    steps = [step for step in load_bundled_scenario(name).steps if step.run]
    assert [step.run for step in steps if step.show is not None] == []
    assert [
        step.run for step in steps if wants_json(step.arguments) and not step.save_context
    ] == []
    assert [step.run for step in steps if "context" in step.let.values()] == []


def test_a_saved_context_appears_as_a_shell_variable() -> None:
    result = run_in_process("default", ["demo", "clocks", "--lab"], b"")
    lines = [line.strip() for line in result.stdout.decode().splitlines()]
    assert result.code == 0
    assert "$ d1=$(kvctl get d -r 3 -o json | jq -r .context)" in lines
    assert '$ kvctl put d D2 --via n1 --context "$d1"' in lines
    assert not any('"context"' in line for line in lines)


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize(
    "line",
    [
        *("get k", "get missing", "put k c --via n1", "del k --via n1", "resolve k --value c"),
        *("scan --keys-only", "scan", "where k", "ring", "gossip", "isolate n2", "faults", "hints"),
        *("inspect k", "scan --count"),
    ],
)
def test_the_recorded_result_equals_the_json_output(line: str) -> None:
    def run_after_a_conflict(arguments):
        engine = LabEngine(Run(parse_settings(["nodes=3"])))
        for value in "ab":
            run_on_engine(engine, ["put", "k", value, "--blind", "-w", "3"], b"")
        with recording() as recorded:
            return run_on_engine(engine, arguments, b""), recorded

    as_text = line.split()
    as_json = [*as_text, "-o", "jsonl" if line in ("scan", "scan --keys-only") else "json"]
    expected = run_after_a_conflict(as_json)[0].document(as_json)
    assert expected
    assert recorded_document(run_after_a_conflict(as_text)[1], as_text) == expected
