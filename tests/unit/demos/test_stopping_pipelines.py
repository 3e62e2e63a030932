"""Tests that `stop` drains a pipeline, and never blames a program for an error that it causes."""

import shutil
import sys
import time
from pathlib import Path
from typing import Any

import msgspec
import pytest

from kvctl.demos import workload
from kvctl.demos.child_process import Limits
from kvctl.demos.command_executor import RecordedCommand
from kvctl.demos.step import Step
from kvctl.demos.step_checks import check_step
from kvctl.demos.variables import Variables
from tests.support.waiting import DEADLINE_S

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")]
NO_ERROR = {"claim": "no error", "value": "stdout", "lacks": "ERROR"}
PROGRAMS = {
    # It prints its argument when it is interrupted, but only after a reader would have died.
    "app": """
try:
    print("up", flush=True)
    time.sleep(300)
except KeyboardInterrupt:
    time.sleep(0.1)
    print(sys.argv[1])
""",
    # It exits with code 130 instead of dying of the signal. It ends with `keys`.
    "put": """
try:
    print("up", flush=True)
    while not os.path.exists("done"):
        time.sleep(0.01)
except KeyboardInterrupt:
    sys.exit(130)
""",
    "keys": """
try:
    print("k1", flush=True)
    time.sleep(300)
except KeyboardInterrupt:
    time.sleep(0.1)
    open("done", "w").close()
""",
    # It connects `app | cat` as ksh93 and Node.js do.
    "sockets": """
output, input = socket.socketpair()
subprocess.Popen(["./app", sys.argv[1]], stdout=output)
os.dup2(input.fileno(), 0)
os.execvp("cat", ["cat"])
""",
}


@pytest.fixture(autouse=True)
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    header = f"#!{sys.executable} -S\nimport os, socket, subprocess, sys, time\n"
    for name, source in PROGRAMS.items():
        Path(name).write_text(header + source)
        Path(name).chmod(0o755)


def verdict(shell: str, script: str, grace_s: float = DEADLINE_S, **fields: Any) -> str:
    """Stop a script once it has printed `up`, and return the verdict of the step's last check."""
    if shutil.which(shell) is None:
        pytest.skip(f"{shell} is not installed")

    def without_kvctl(cluster: str, arguments: list[str]) -> RecordedCommand:
        command = RecordedCommand(cluster, arguments)
        command.argv, command.limits = [shell, "-c", script], Limits(interrupt_grace_s=grace_s)
        return command

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(workload, "RecordedCommand", without_kvctl)
        program = workload.start_workload("none", ["exec", "--", shell], b"", "^up")
    try:
        assert program.wait_until_ready(DEADLINE_S, time.sleep) == ""
    finally:
        observation = program.stop(DEADLINE_S, time.sleep)
    step = msgspec.convert({"stop": "load", "check": [NO_ERROR]} | fields, Step)
    return check_step(1, step, observation, Variables(), "").results[-1].verdict.value


@pytest.mark.parametrize(
    ("shell", "script"),
    [
        ("sh", "./sockets WORD"),
        pytest.param("ksh", "./app WORD | cat", marks=pytest.mark.ci),
        pytest.param(
            "ksh", "./app WORD | cat | while read x; do echo $x; done", marks=pytest.mark.ci
        ),
        pytest.param("bash", "exec cat < <(./app WORD)", marks=pytest.mark.ci),
    ],
)
@pytest.mark.parametrize(
    ("word", "expected"), [("ERROR", "no"), pytest.param("fine", "holds", marks=pytest.mark.ci)]
)
def test_the_last_output_passes_through_sockets_and_through_the_writers_parent(
    shell: str, script: str, word: str, expected: str
) -> None:
    assert verdict(shell, script.replace("WORD", word)) == expected


@pytest.mark.parametrize("shell", ["sh", pytest.param("ksh", marks=pytest.mark.ci)])
def test_a_loop_that_reads_a_pipeline_finishes_its_command(shell: str) -> None:
    script = "./keys | while read key; do true | ./put || echo ERROR; done"
    assert verdict(shell, script) == "holds"


@pytest.mark.parametrize(
    "loop",
    ["seq 100000 | while read key", pytest.param("for key in 1 2", marks=pytest.mark.ci)],
)
def test_an_error_that_the_interrupt_causes_in_a_loop_is_inconclusive(loop: str) -> None:
    script = f"{loop}; do ./put </dev/null || echo ERROR; done"
    assert verdict("bash", script, grace_s=0.3) == "undecided"


@pytest.mark.ci
@pytest.mark.parametrize("selector", ["stdout", "first"])
def test_an_earlier_error_in_an_interrupted_loop_still_fails(selector: str) -> None:
    script = "echo ERROR; seq 100000 | while read key; do ./put </dev/null; done"
    fields = {"check": [NO_ERROR | {"value": selector}], "extract": {"first": "(.+)"}}
    assert verdict("bash", script, 0.1, **fields) == "no"
