"""Tests for whom `stop` interrupts and what it concludes, on a scripted session of processes."""

import os
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock, Mock

import msgspec
import psutil
import pytest

from kvctl.demos import child_process, command_executor, pipelines, workload
from kvctl.demos.child_process import ChildProcess
from kvctl.demos.command_executor import CommandResult, RecordedCommand
from kvctl.demos.runner import ScenarioReporter, ScenarioRunner
from kvctl.demos.scenario import load_scenario
from kvctl.demos.step import Step
from kvctl.demos.step_checks import check_step
from kvctl.demos.variables import Variables
from kvctl.processes.job import POLL_INTERVAL_S
from tests.support.demos import step, write_scenario

A, B, C = "pipe:[1]", "pipe:[2]", "pipe:[3]"
S1, S2, S3, S4 = (f"socket:[{number}]" for number in range(1, 5))
LEADER = 1
PID_BASE = 1 << 30
"""No real process has an ID this high, so a signal that escapes the script can reach none."""


@dataclass(frozen=True)
class Process:
    """A scripted process. A reader that does not linger exits once its writer has."""

    number: int
    parent: int = LEADER
    stdin: str = "/dev/null"
    stdout: str = "/dev/null"
    stderr: str = "/dev/null"
    on_interrupt: str = "exits"
    """`exits`, `continues` or `ignores`. With `forbids` or `vanishes`, sending a signal fails."""
    last_words: bytes = b""
    """What it prints when it is interrupted: to stderr if that is pipe `B`, or else to stdout."""
    lingers: bool = False

    @property
    def pid(self) -> int:
        return PID_BASE + self.number

    def ppid(self) -> int:
        return PID_BASE + self.parent


SHELL = Process(LEADER, parent=0)


@pytest.fixture(autouse=True)
def proc(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Replace `/proc` with a directory."""
    (tmp_path / "self/fd").mkdir(parents=True)
    monkeypatch.setattr(pipelines, "_PROC", tmp_path)
    return tmp_path


def describe(proc: Path, processes: tuple[Process, ...]) -> list[Any]:
    """Write what Linux would reveal about the processes, and return them."""
    for process in processes:
        folder = proc / str(process.pid)
        (folder / "fd").mkdir(parents=True)
        for descriptor, target in enumerate((process.stdin, process.stdout, process.stderr)):
            (folder / f"fd/{descriptor}").symlink_to(target)
        mask = "0000000000001002" if process.on_interrupt == "ignores" else "000000000000001d"
        (folder / "status").write_text(f"Name:\tapp\nSigIgn:\t{mask}\n")
    return list(processes)


@pytest.mark.parametrize(
    ("processes", "readers"),
    [
        pytest.param((SHELL, Process(2, stdout=A), Process(3, stdin=A)), {3}, id="app | tee"),
        pytest.param((Process(2, stderr=A), Process(3, stdin=A)), {3}, id="app 2> >(tee)"),
        pytest.param((Process(2, stdout=A), Process(3, stdin=B)), set(), id="here document"),
        pytest.param((Process(2, stdout=S1), Process(3, stdin=S2)), {3}, id="socket pair"),
        pytest.param((Process(2, stdout=A), Process(3, stdin=S2)), set(), id="lone socket"),
        pytest.param(
            (Process(2, stdin=S1, stdout=S2), Process(3, stdin=S3, stdout=S4)), set(), id="workers"
        ),
        pytest.param(
            (
                Process(2, stdin=S1, stdout=A),
                Process(3, stdin=A, stdout=S2),
                Process(4, stdin=S3, stdout=S4),
            ),
            {3},
            id="a worker that is a pipeline",
        ),
        pytest.param(
            (Process(2, stdin=A, stdout=B), Process(3, stdin=B, stdout=A)), set(), id="coprocess"
        ),
        pytest.param(
            (
                Process(2, stdout="socket:[9]"),
                Process(3, stdin=S1, stdout=S2),
                Process(4, stdin=S3, stdout=S4),
            ),
            {3, 4},
            id="a long pipeline of sockets",
        ),
        pytest.param(
            (
                Process(2, stdout=A),
                Process(3, stdin=A),
                Process(4, 3),
                Process(5, 3),
                Process(6, 4),
                Process(7, 5),
            ),
            {3, 4, 5, 6, 7},
            id="loop",
        ),
        pytest.param((Process(2, stdin=S1, stdout=S2),), set(), id="its own socket"),
        pytest.param(
            (
                Process(LEADER, parent=0, stdin=S4),
                Process(2, stdout=S1),
                Process(3, stdin=S2, stdout=S3),
                Process(4, parent=2),
                Process(5),
            ),
            {LEADER, 3, 5},
            id="a loop that started its writers",
        ),
        pytest.param(
            (Process(LEADER, 0, stdin=B), Process(2, stdout=A), Process(3, stdin=A, stdout=B)),
            {LEADER, 3},
            id="tee < <(app | sort)",
        ),
    ],
)
def test_the_readers_of_a_pipeline_include_their_descendants_but_not_their_writers(
    proc: Path, processes: tuple[Process, ...], readers: set[int]
) -> None:
    assert pipelines.pipeline_readers(describe(proc, processes)) == {PID_BASE + n for n in readers}


def test_a_process_that_has_just_exited_is_no_reader_and_ignores_no_signal() -> None:
    reaped, zombie = Mock(pid=7, **{"ppid.side_effect": psutil.NoSuchProcess(7)}), Mock(pid=8)
    assert pipelines.pipeline_readers([reaped, zombie]) == set()
    assert not pipelines.ignores_interrupt(reaped)


class Session(ChildProcess):
    """A child whose processes are scripted, and whose waits take no time."""

    def __init__(self, processes: list[Any], stdout: bytes, code: int) -> None:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(child_process, "Popen", lambda *_, **__: MagicMock(returncode=code))
            super().__init__([], {}, b"", child_process.Limits())
        self.pid, self.running = SHELL.pid, processes
        self._pipes.close()
        self._pipes = MagicMock(**{"get_map.return_value": {1: "open"}})
        self.stdout += stdout
        self.interrupted: list[int] = []
        self.timeouts = 0
        """The number of grace periods that have expired."""
        self.has_daemon = False
        """Whether a process outside the session keeps the output open."""

    def _read_from(self, *_: object) -> None:
        """Read nothing, because `kill` writes the output."""

    def members(self) -> list[Any]:
        return list(self.running)

    def has_exited(self) -> bool:
        return all(process.number != LEADER for process in self.running)

    def wait(self, is_canceled: Callable[[], bool]) -> str:
        while not (is_canceled() or self.has_exited()):
            time.sleep(0.0005)
        return ""

    def kill(self, pid: int, number: int) -> None:
        [process] = (process for process in self.running if process.pid == pid)
        if process.on_interrupt == "forbids":
            self.running.remove(process)
            raise PermissionError
        if process.on_interrupt == "vanishes":
            self.running.remove(process)
            raise ProcessLookupError
        if number == signal.SIGINT:
            self.interrupted.append(process.number)
            (self.stderr if process.stderr == B else self.stdout).extend(process.last_words)
        if number != signal.SIGINT or process.on_interrupt == "exits":
            self.running.remove(process)

    def wait_until(self, condition: Callable[[], object], timeout_s: float) -> None:
        if condition():
            return
        if timeout_s > POLL_INTERVAL_S:
            outputs = {process.stdout for process in self.running} | {"/dev/null"}
            self.running = [item for item in self.running if item.lingers or item.stdin in outputs]
            self.timeouts += not condition()
        elif not self.has_daemon and all(process.stdout == C for process in self.running):
            self._pipes.get_map.return_value = {}
            assert condition(), "the wait for the end of the output has not ended"


@contextmanager
def scripted(session: Session, stdin: bytes = b"") -> Iterator[None]:
    """Make the session the process of any workload that starts during the block."""

    def spawn(argv: list[str], environment: dict[str, str], given: bytes, *_: object) -> Session:
        assert (environment["KVCTL_CLUSTER"], given) == ("mine", stdin)
        return session

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(workload, "ChildProcess", spawn)
        patch.setattr(RecordedCommand, "is_replaced", lambda *_: True)
        patch.setattr("os.kill", session.kill)
        yield


@contextmanager
def running(session: Session, ready: str = "", *options: str) -> Iterator[workload.Workload]:
    with scripted(session, b"input"):
        program = workload.start_workload("mine", ["exec", *options, "--", "app"], b"input", ready)
        try:
            yield program
        finally:
            program.abort()
            program.join()


def pause(seconds: float) -> None:
    time.sleep(0.0005)


def outcome(session: Session, *options: str, **check: Any) -> tuple[str, str]:
    """Stop the session, and return the verdict and problem of the first unmet check."""
    with running(session, "", *options) as program:
        observation = program.stop(None, pause)
    check = {"claim": "c", "value": "stdout"} | (check or {"lacks": "ERROR"})
    fields = msgspec.convert({"stop": "load", "check": [check]}, Step)
    results = check_step(1, fields, observation, Variables(), "").results
    assert session.running == []
    assert all(result.step == 1 and result.claim for result in results)
    problems = [(result.verdict.value, result.problem) for result in results if result.problem]
    return problems[0] if problems else ("holds", "")


APP, TEE = Process(2, stdout=A), Process(3, stdin=A)
LOOP = Process(3, stdin=A, lingers=True)
FAILING_COMMAND = Process(4, parent=3, last_words=b"ERROR\n")
STUBBORN_SHELL = Process(LEADER, parent=0, on_interrupt="continues")
IGNORING_READER = Process(3, stdin=A, on_interrupt="ignores")
FAILING_APP = Process(2, stdout=A, last_words=b"ERROR\n")


@pytest.mark.parametrize(
    ("processes", "interrupted", "timeouts", "verdict", "problem"),
    [
        ((SHELL, APP, TEE), [1, 2], 0, "holds", ""),
        ((Process(2, on_interrupt="forbids"), SHELL), [1], 0, "holds", ""),
        ((Process(2, on_interrupt="vanishes"), SHELL), [1], 0, "holds", ""),
        ((SHELL, APP, IGNORING_READER), [1, 2], 0, "holds", ""),
        ((SHELL, FAILING_APP, TEE), [1, 2], 0, "no", "ERROR"),
        ((SHELL, APP, LOOP), [1, 2, 3], 1, "undecided", "still reading"),
        ((SHELL, FAILING_APP, LOOP), [1, 2, 3], 1, "no", "ERROR"),
        ((SHELL, APP, LOOP, FAILING_COMMAND), [1, 2, 3, 4], 1, "undecided", "may have caused"),
        ((STUBBORN_SHELL, FAILING_APP), [1, 2], 1, "undecided", "may have caused"),
        ((STUBBORN_SHELL, FAILING_APP, LOOP), [1, 2, 3], 2, "undecided", "may have caused"),
        (
            (Process(LEADER, 0, stdin=A, lingers=True), FAILING_APP),
            [2, 1],
            1,
            "no",
            "ERROR",
        ),
        (
            (STUBBORN_SHELL, Process(2, on_interrupt="continues", last_words=b"ERROR")),
            [1, 2],
            1,
            "no",
            "ERROR",
        ),
        ((SHELL, Process(2, on_interrupt="ignores")), [1, 2], 0, "undecided", "terminated"),
        ((SHELL, Process(2, stdout=C, on_interrupt="ignores")), [1, 2], 0, "holds", ""),
        ((SHELL, Process(2, on_interrupt="continues")), [1, 2], 1, "undecided", "terminated"),
        ((STUBBORN_SHELL,), [1], 1, "undecided", "terminated"),
        ((Process(LEADER, 0, on_interrupt="ignores"),), [1], 1, "undecided", "terminated"),
    ],
)
def test_a_verdict_depends_on_how_the_processes_have_ended(
    proc: Path,
    processes: tuple[Process, ...],
    interrupted: list[int],
    timeouts: int,
    verdict: str,
    problem: str,
) -> None:
    session = Session(describe(proc, processes), b"up\n", -signal.SIGINT)
    actual = outcome(session)
    assert (actual[0], session.interrupted, session.timeouts) == (verdict, interrupted, timeouts)
    assert problem in actual[1]


@pytest.mark.parametrize(
    ("processes", "stdout", "code", "problem"),
    [
        ((SHELL,), b"", 130, "before it had printed anything"),
        ((SHELL,), b"", 0, ""),
        ((SHELL, APP, TEE), b"", 0, "before it had printed anything"),
        ((Process(LEADER, 0, last_words=b"bye\n"),), b"", 130, ""),
        ((SHELL,), b"." * 4096, 130, "middle of a line"),
        ((SHELL,), b"." * 4096, 0, ""),
        ((SHELL,), b"." * 4095, 130, ""),
        ((SHELL,), b"." * 4095 + b"\n", 130, ""),
        ((STUBBORN_SHELL,), b"up\n", 0, ""),
        ((SHELL, Process(2, on_interrupt="ignores")), b"up\n", 0, "terminated"),
        ((STUBBORN_SHELL, APP), b"up\n", 0, ""),
        ((), b"up\n", 0, "already exited"),
    ],
    ids=lambda value: len(value) if isinstance(value, bytes) else None,
)
def test_an_absence_is_inconclusive_only_if_output_may_be_missing(
    proc: Path, processes: tuple[Process, ...], stdout: bytes, code: int, problem: str
) -> None:
    verdict, actual = outcome(Session(describe(proc, processes), stdout, code))
    assert (verdict, problem in actual) == ("undecided" if problem else "holds", True)


@pytest.mark.parametrize(
    ("check", "verdict"),
    [
        ({"value": ".stderr", "equals": ""}, "undecided"),
        ({"contains": "up"}, "holds"),
        ({"value": "exit", "equals": 130}, "holds"),
        ({"value": "exit", "at_least": 131}, "no"),
        ({"contains": "done"}, "undecided"),
        ({"lacks": "up"}, "no"),
        ({"differs_from": "up\n"}, "undecided"),
        ({"equals": "up\ndone\n"}, "undecided"),
        ({"equals": "down\n"}, "no"),
    ],
)
def test_incomplete_output_still_decides_the_checks_that_do_not_need_all_of_it(
    proc: Path, check: dict[str, Any], verdict: str
) -> None:
    session = Session(describe(proc, (SHELL, APP, LOOP)), b"up\n", 130)
    assert outcome(session, **check)[0] == verdict


def test_json_lines_that_may_be_incomplete_prove_no_absence(proc: Path) -> None:
    session = Session(describe(proc, (SHELL, APP, LOOP)), b'{"level": "info"}\n', 130)
    verdict, problem = outcome(session, "-o", "jsonl", value="[*].level", lacks="error")
    assert (verdict, "still reading" in problem) == ("undecided", True)


@pytest.mark.parametrize(
    ("check", "verdict"),
    [
        ({"value": "count([*])", "at_least": 3}, "undecided"),
        ({"value": "count([*])", "equals": 3}, "undecided"),
        ({"value": "count([*])", "equals": 1}, "no"),
        ({"value": "count([*])", "at_most": 1}, "no"),
        ({"value": "[*].n", "any_order": [3, 2, 1]}, "undecided"),
        ({"value": "[*].n", "any_order": [3, 2]}, "no"),
        ({"value": "[*].n", "equals": 3}, "no"),
    ],
)
def test_a_failure_on_incomplete_json_lines_stands_only_if_more_lines_could_not_help(
    proc: Path, check: dict[str, Any], verdict: str
) -> None:
    session = Session(describe(proc, (SHELL, APP, LOOP)), b'{"n": 1}\n{"n": 2}\n', 130)
    assert outcome(session, "-o", "jsonl", **check)[0] == verdict


def test_text_that_is_absent_from_complete_output_fails_contains(proc: Path) -> None:
    session = Session(describe(proc, (SHELL, APP, TEE)), b"up\n", 130)
    assert outcome(session, contains="done")[0] == "no"


def test_an_earlier_error_on_stderr_fails_although_a_loop_was_interrupted(proc: Path) -> None:
    session = Session(describe(proc, (SHELL, APP, LOOP)), b"", 130)
    session.stderr += b"ERROR \xff"
    assert outcome(session, value="stderr", lacks="ERROR")[0] == "no"


def test_a_later_error_on_stderr_may_come_from_the_interrupt(proc: Path) -> None:
    command = Process(4, parent=3, stderr=B, last_words=b"ERROR")
    session = Session(describe(proc, (SHELL, APP, LOOP, command)), b"up\n", 130)
    assert outcome(session, value="stderr", lacks="ERROR")[0] == "undecided"


def test_a_check_can_hold_on_what_an_interrupted_reader_prints(proc: Path) -> None:
    session = Session(describe(proc, (SHELL, APP, LOOP, FAILING_COMMAND)), b"up\n", 130)
    assert outcome(session, value="stdout", contains="ERROR")[0] == "holds"


def test_a_daemon_that_keeps_the_output_open_cuts_nothing_off(proc: Path) -> None:
    session = Session(describe(proc, (SHELL,)), b"up\n", 130)
    session.has_daemon = True
    assert outcome(session) == ("holds", "")


def test_output_on_stderr_shows_that_a_program_has_started(proc: Path) -> None:
    session = Session(describe(proc, (SHELL,)), b"", 130)
    session.stderr += b"up \xff\n"
    assert outcome(session) == ("holds", "")


@pytest.mark.parametrize(
    ("processes", "verdict"), [([SHELL, APP], "holds"), ([SHELL, APP, TEE], "undecided")]
)
def test_siblings_may_be_a_pipeline_on_a_system_without_proc(
    proc: Path, processes: list[Process], verdict: str
) -> None:
    (proc / "self/fd").rmdir()
    assert outcome(Session(list(processes), b"up\n", 130))[0] == verdict


@pytest.mark.parametrize("command", ["exec -- app", "bench"])
def test_a_run_that_fails_interrupts_a_whole_workload_at_once(
    proc: Path, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    session = Session(describe(proc, (SHELL, APP, LOOP)), b"", 130)
    monkeypatch.setattr(workload, "BenchControl", lambda: Mock(environment={}))
    monkeypatch.setattr(workload.BenchWorkload, "_is_ready", lambda _: True)
    steps = step(command, background="load"), step("get k", exit=0), {"stop": "load"}
    scenario = load_scenario(write_scenario(proc, *steps))
    execute = Mock(return_value=CommandResult(1, b"", ""))
    with scripted(session):
        runner = ScenarioRunner(
            scenario, execute, ScenarioReporter(), keys={}, cluster="mine", pause=pause
        )
        assert runner.run().verdict.value == "no"
    assert (session.interrupted, session.running) == ([1, 2, 3], [])
    assert session.timeouts == (command == "bench")  # Only `bench` may first exit unprompted.


@pytest.mark.parametrize(
    ("stdout", "buffered", "cause"),
    [
        (b"", b"listening \xff\n", "only when the program was stopped"),
        (b"", b"", "nothing arrived"),
        (b"starting\n", b"", ""),
    ],
)
def test_a_late_ready_line_is_explained_by_what_the_pipeline_held(
    proc: Path, stdout: bytes, buffered: bytes, cause: str
) -> None:
    processes = SHELL, Process(2, stdout=A, last_words=buffered), TEE
    session = Session(describe(proc, processes), stdout, 130)
    with running(session, "^listening") as program:
        problem = program.wait_until_ready(0.001, pause)
    assert problem.startswith("it was not ready within 1ms") and cause in problem
    assert ("flush=True" in problem, session.interrupted) == (bool(cause), [1, 2])


@pytest.mark.parametrize(
    ("argv", "is_setuid", "is_replaced"),
    [(None, False, False), (["app"], False, True), ([], False, False), ([], True, True)],
    ids=["kvctl", "program", "starting", "setuid"],
)
def test_a_program_has_started_once_it_has_replaced_kvctl(
    monkeypatch: pytest.MonkeyPatch, argv: list[str] | None, is_setuid: bool, is_replaced: bool
) -> None:
    with closing(RecordedCommand("mine", ["exec", "--", "app"])) as command:
        process = Mock(**{"uids.return_value.effective": os.geteuid() + is_setuid})
        arguments = {process: command.argv if argv is None else argv}
        monkeypatch.setattr(psutil, "Process", {SHELL.pid: process}.__getitem__)
        monkeypatch.setattr(command_executor, "process_arguments", arguments.__getitem__)
        assert command.is_replaced(SHELL.pid) == is_replaced
