"""Tests for scenarios that run the user's own program on a real cluster."""

import json
import os
import re
import signal
import sys
from pathlib import Path

import pytest

import kvctl
from kvctl import Cluster
from kvctl.demos.command_executor import CommandResult, run_in_process
from tests.cluster.command_process import start_kvctl
from tests.dashboard.end_to_end.narration import watch_to_the_end
from tests.dashboard.end_to_end.terminal import Terminal
from tests.support.demos import is_alive, leftovers_in, step, write_scenario
from tests.support.ports import free_ports
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow
PAGE = Path(kvctl.__file__).parent / "manual/reference/scenarios.md"
PARTITION = step("partition n1 n2,n3")
HANGS = (
    """exec -- sh -c 'cd "$$1"; sleep 300 & echo $$$$ $$! >pids; touch ready; wait' """
    "sh $scenario_dir"
)


@pytest.fixture(autouse=True)
def environment(three_nodes: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(three_nodes.home))
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)


def run(cluster: Cluster, path: Path) -> CommandResult:
    return run_in_process(cluster.name, ["run", str(path), "-c", cluster.name], b"")


def assert_nothing_is_left(cluster: Cluster, folder: Path) -> None:
    assert [is_alive(int(pid)) for pid in (folder / "pids").read_text().split()] == [False, False]
    assert not cluster.faults()


@pytest.mark.parametrize(("wanted", "code"), [("milk", 0), ("bread", 1)])
def test_the_manual_example_tests_its_pipeline(
    three_nodes: Cluster, tmp_path: Path, wanted: str, code: int
) -> None:
    [example] = re.findall(r"`smoke.toml`:\n\n```toml\n(.*?)```", PAGE.read_text(), re.DOTALL)
    path = tmp_path / "smoke.toml"
    path.write_text(example.replace("grep -x milk", f"grep -x {wanted}"))
    result = run(three_nodes, path)
    assert (result.code, result.stderr) == (code, ""), result.stdout
    assert not three_nodes.faults()


@pytest.mark.parametrize(
    ("program", "code"), [("sh -c 'exit 2'", 1), ("sh -c 'exit 130'", 1), ("./missing", 7)]
)
def test_only_a_program_that_ran_can_fail_a_scenario(
    three_nodes: Cluster, tmp_path: Path, program: str, code: int
) -> None:
    path = write_scenario(tmp_path, step(f"exec -- {program}", exit=0))
    assert run(three_nodes, path).code == code


def test_a_missing_program_does_not_have_the_expected_exit_code(
    three_nodes: Cluster, tmp_path: Path
) -> None:
    assert run(three_nodes, write_scenario(tmp_path, step("exec -- ./missing", exit=2))).code == 7


def test_failed_cleanup_is_listed_and_fails_the_run(three_nodes: Cluster, tmp_path: Path) -> None:
    path = write_scenario(tmp_path, step("version", exit=0), cleanup=["start n9", "heal"])
    arguments = ["run", str(path), "-c", three_nodes.name, "-o", "json"]
    result = run_in_process(three_nodes.name, arguments, b"")
    assert (result.code, result.document(arguments)["verdict"]) == (1, "no")
    assert result.document(arguments)["cleanup_failures"] == [
        {"command": f"kvctl -c {three_nodes.name} start n9", "problem": "exited with code 2"}
    ]


@pytest.mark.parametrize(("cleanup", "code"), [("heal $fault", 0), ("heal n1", 1)])
def test_healing_a_fault_that_has_ended_is_no_failed_cleanup(
    three_nodes: Cluster, tmp_path: Path, cleanup: str, code: int
) -> None:
    fault = step("link n1>n2 --delay 1ms -o json", exit=0, let={"fault": "id"})
    result = run(three_nodes, write_scenario(tmp_path, fault, step("heal"), cleanup=[cleanup]))
    assert (result.code, "cleanup command" in result.stderr) == (code, code == 1)


def test_a_variable_reaches_a_script_as_data(three_nodes: Cluster, tmp_path: Path) -> None:
    text = {"count": 1, "line": "'; exit 1; \" `false` $$(false) *"}
    path = write_scenario(
        tmp_path,
        step("exec -- cat", input=text, let={"text": "stdout"}),
        step(
            """exec -- sh -c 'printf %s "$$1" >&2' sh $text""",
            check=[{"claim": "unchanged", "value": "stderr", "equals": f"{text['line']}\n"}],
        ),
    )
    assert run(three_nodes, path).code == 0


@pytest.mark.parametrize("line", ["exec -- sleep 300", "logs -qf"])
def test_a_timeout_is_inconclusive(three_nodes: Cluster, tmp_path: Path, line: str) -> None:
    path = write_scenario(tmp_path, PARTITION, step(line, exit=0, timeout="0.5s"), cleanup=["heal"])
    result = run(three_nodes, path)
    assert result.code == 7 and b"timeout" in result.stdout
    assert not three_nodes.faults()


@pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, -2), (signal.SIGTERM, -15)])
def test_a_signal_stops_the_program_and_heals(
    three_nodes: Cluster, tmp_path: Path, number: signal.Signals, code: int
) -> None:
    path = write_scenario(tmp_path, PARTITION, step(HANGS), cleanup=["heal"])
    with start_kvctl(three_nodes.home, "run", str(path), "-c", three_nodes.name) as process:
        wait_until((tmp_path / "ready").exists)
        assert three_nodes.faults()
        process.send_signal(number)
        _, errors = process.communicate(timeout=DEADLINE_S)
    assert (process.returncode, errors) == (code, "")
    assert_nothing_is_left(three_nodes, tmp_path)


@pytest.mark.long
@pytest.mark.parametrize("how", ["q", "SIGTERM"])
def test_leaving_the_dashboard_stops_the_program_and_heals(
    three_nodes: Cluster, tmp_path: Path, how: str
) -> None:
    path = write_scenario(tmp_path, PARTITION, step(HANGS), cleanup=["exec -- kvctl heal"])
    arguments = ("run", str(path), "-c", three_nodes.name, "--dashboard")
    home = {"KVCTL_HOME": str(three_nodes.home)}
    with Terminal(arguments, columns=80, rows=24, environment=home) as terminal:
        terminal.until(lambda text: "running..." in text and (tmp_path / "ready").exists())
        if how == "q":
            terminal.press("q")
            terminal.until(lambda text: "Quit anyway?" in text)
            terminal.press("y")
        else:
            terminal.process.terminate()
        assert terminal.wait_for_exit() == -signal.SIGINT
    assert_nothing_is_left(three_nodes, tmp_path)


@pytest.mark.long
@pytest.mark.parametrize("on_dashboard", [False, True])
def test_a_program_uses_the_gateway_of_a_temporary_cluster(
    tmp_path: Path, on_dashboard: bool
) -> None:
    [port] = free_ports(1)
    program = "import os, redis\nredis.from_url(os.environ['REDIS_URL']).set('k', 5)"
    path = write_scenario(
        tmp_path,
        step(f"gateway redis --port {port}"),
        step("exec -- kvctl restart n1"),
        step(f'exec -- {sys.executable} -c "{program}"'),
        step("get k --via n1", check=[{"claim": "stored", "value": "stdout", "equals": 5}]),
    )
    if on_dashboard:
        watch_to_the_end(tmp_path, "run", str(path), "--dashboard")
    else:
        process = start_kvctl(tmp_path, "run", str(path), "-o", "json")
        out, errors = process.communicate(timeout=DEADLINE_S)
        assert json.loads(out)["verdict"] == "holds", out + errors
    assert leftovers_in(tmp_path) == []
