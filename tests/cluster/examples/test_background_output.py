"""Tests that a check on a background program sees all its output, or else is inconclusive."""

import shutil
import sys
from pathlib import Path
from typing import Any

import pytest

from kvctl import Cluster
from kvctl.demos import pipelines
from tests.cluster.examples.test_background_steps import STOP, play, script

pytestmark = pytest.mark.slow
linux_only = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
APP = f"{sys.executable} app.py"
NO_ERROR = STOP | {"check": [{"claim": "no error", "value": "stdout", "lacks": "ERROR"}]}
HAS_STARTED = script("test -e started", exit=0, within="1m")
LAUNCHER = """
const { spawn } = require("child_process");
const workers = [1, 2].map(() => spawn("node", ["worker.js", process.argv[2]]));
let starting = workers.length;
for (const worker of workers) {
  worker.stdout.pipe(process.stdout, { end: false });
  worker.stdout.once("data", () => --starting || console.log("all started"));
}
// A worker that has received no signal after a while is told to quit.
process.on("SIGINT", () => setTimeout(() => workers.forEach((w) => w.stdin.end()), 3000).unref());
"""
WORKER = """
process.on("SIGINT", () => process.stdout.write(`${process.argv[2]}\\n`, () => process.exit(0)));
process.stdin.resume();
console.log("up");
"""


@pytest.fixture(autouse=True)
def environment(three_nodes: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(three_nodes.home))
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    monkeypatch.chdir(tmp_path)


def write_app(*lines: str) -> None:
    """Write a program that runs the lines, creates the file `started`, and then sleeps."""
    ending = "open('started', 'w').close()", "while True: time.sleep(0.05)"
    Path("app.py").write_text("\n".join(("import atexit, signal, sys, time", *lines, *ending)))


def stop(cluster: Cluster, command: str, ending: dict[str, Any] = NO_ERROR) -> Any:
    return play(cluster, script(command, background="load"), HAS_STARTED, ending)


@linux_only
@pytest.mark.parametrize(
    ("pipeline", "line", "verdict"),
    [
        ("tee app.log", "ERROR", "no"),
        pytest.param("tee app.log", "fine", "holds", marks=pytest.mark.ci),
        pytest.param("sort | (sleep 1; tee app.log)", "ERROR", "no", marks=pytest.mark.ci),
    ],
)
def test_buffered_output_passes_through_a_pipeline(
    three_nodes: Cluster, pipeline: str, line: str, verdict: str
) -> None:
    write_app("print('up', flush=True)", f"atexit.register(print, '{line}')")
    assert stop(three_nodes, f"{APP} | {pipeline}")["verdict"] == verdict
    assert line in Path("app.log").read_text()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("command", "lines", "reason"),
    [
        (APP, [], "before it had printed anything"),
        (f"{APP} | cat", [], "before it had printed anything"),
        (f"{APP} & wait", ["print('up', flush=True)", "print('ERROR')"], "terminated"),
        (
            f"exec {APP}",
            [
                "signal.signal(signal.SIGINT, signal.SIG_DFL)",
                "print('.' * 4096, end='', flush=True)",
                "print('ERROR')",
            ],
            "middle of a line",
        ),
    ],
    ids=["silent", "silent pipeline", "terminated", "unflushed"],
)
def test_text_that_is_absent_from_incomplete_output_proves_nothing(
    three_nodes: Cluster, command: str, lines: list[str], reason: str
) -> None:
    write_app(*lines)
    result = stop(three_nodes, command)
    assert result["verdict"] == "undecided"
    assert reason in result["reason"]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("options", "check"),
    [
        ("", {"value": ".stdout", "lacks": "ERROR"}),
        ("-o jsonl", {"value": "[*].level", "lacks": "ERROR"}),
        ("-o jsonl", {"value": "count([*])", "at_most": 0}),
    ],
)
def test_no_selector_proves_an_absence_from_incomplete_output(
    three_nodes: Cluster, options: str, check: dict[str, Any]
) -> None:
    write_app()
    start = {"run": f"kvctl exec {options} -- {APP}", "background": "load"}
    ending = STOP | {"check": [{"claim": "no error", **check}]}
    result = play(three_nodes, start, HAS_STARTED, ending)
    assert result["verdict"] == "undecided"
    assert "before it had printed anything" in result["reason"]


@pytest.mark.ci
def test_a_line_that_is_missing_from_incomplete_output_proves_nothing(three_nodes: Cluster) -> None:
    write_app("print('up', flush=True)", "print('done')")
    ending = STOP | {"check": [{"claim": "it finished", "value": "stdout", "contains": "done"}]}
    result = stop(three_nodes, f"{APP} & wait", ending)
    assert (result["verdict"], "terminated" in result["reason"]) == ("undecided", True)


@linux_only
@pytest.mark.ci
@pytest.mark.skipif(not shutil.which("node"), reason="Node.js is not installed")
@pytest.mark.parametrize(("line", "verdict"), [("ERROR", "no"), ("finished", "holds")])
def test_the_workers_of_a_launcher_are_interrupted(
    three_nodes: Cluster, line: str, verdict: str
) -> None:
    Path("launcher.js").write_text(LAUNCHER)
    Path("worker.js").write_text(WORKER)
    start = script(f"exec node launcher.js {line}", background="load", ready="^all started")
    last_line = {"claim": "complete", "value": "stdout", "contains": line}
    checks = NO_ERROR["check"] + ([last_line] if verdict == "holds" else [])
    assert play(three_nodes, start, STOP | {"check": checks})["verdict"] == verdict


@pytest.mark.ci
def test_a_pipeline_that_cannot_be_inspected_proves_no_absence(
    three_nodes: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pipelines, "_PROC", Path("absent"))
    # The program prints no error, because whether one passes through `cat` depends on timing.
    write_app("print('up', flush=True)")
    result = stop(three_nodes, f"{APP} | cat")
    assert result["verdict"] == "undecided"
    assert "may have ended a pipeline" in result["reason"]


@pytest.mark.ci
@pytest.mark.parametrize(("code", "verdict"), [(0, "holds"), (1, "undecided")])
def test_a_quiet_program_that_handles_the_interrupt_must_exit_with_zero(
    three_nodes: Cluster, code: int, verdict: str
) -> None:
    write_app(f"signal.signal(signal.SIGINT, lambda *_: sys.exit({code}))")
    result = stop(three_nodes, f"exec {APP}")
    assert result["verdict"] == verdict
    assert ("expected exit code 0, got 1" in result["reason"]) == bool(code)


@pytest.mark.ci
@pytest.mark.parametrize("pipeline", ["", pytest.param("| cat", marks=linux_only)])
def test_an_unflushed_ready_line_is_named_as_the_cause(three_nodes: Cluster, pipeline: str) -> None:
    write_app("print('listening')")
    start = script(f"{APP} {pipeline}", background="load", ready="^listening", timeout="3s")
    result = play(three_nodes, start, STOP)
    assert result["verdict"] == "undecided"
    assert "flush=True" in result["reason"]
    if Path("started").exists():  # A busy host may not have started the program in time.
        assert "only when the program was stopped" in result["reason"]
