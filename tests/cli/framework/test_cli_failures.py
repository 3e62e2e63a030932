"""Tests that a failing command prints a one-line error and a hint, and sets its exit code."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from kvctl.cli.parsing import wants_json
from kvctl.cluster.engine import BuiltinEngine
from kvctl.errors import ClusterUnreachableError
from kvctl_node.errors import IndeterminateError
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient
from tests.support.full_disk import FULL_DEVICE, needs_full_device


def test_failure_is_reported_with_its_exit_code_and_kind(kvctl: Command, store: FakeClient) -> None:
    """The code and kind of each error class are tested in `tests/unit/test_errors.py`."""
    store.failures["k"] = IndeterminateError("nobody knows.")
    assert kvctl("put", "k", "v") == (4, b"", "error: nobody knows.\n")
    as_json = kvctl("-o", "jsonl", "put", "k", "v")
    expected = {"code": 4, "kind": "indeterminate", "message": "nobody knows.", "hint": ""}
    assert (as_json.code, as_json.error) == (4, expected)


def test_missing_cluster_exits_with_code_5_and_a_hint(kvctl: Command) -> None:
    expected = "error: no cluster exists yet\nhint: run `kvctl up` to create one\n"
    assert kvctl("get", "k") == (5, b"", expected)
    assert kvctl("get", "k", "-c", "shop", "-o", "json").error["kind"] == "no_such_cluster"


@pytest.mark.usefixtures("shop")
@pytest.mark.parametrize(
    ("nodes", "names_stopped_node"),
    [(["n2"], True), ([], False), (["n1"], False), (["n2", "n3"], False), (["n99"], False)],
)
def test_an_unreachable_node_that_is_stopped_is_recognized_in_any_wording(
    nodes: list[str],
    names_stopped_node: bool,
    kvctl: Command,
    store: FakeClient,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(BuiltinEngine, "running_pids", lambda _: {"n1": 1})
    store.failures["k"] = ClusterUnreachableError("no response", nodes=nodes)
    stopped = "error: n2 is not running\nhint: run `kvctl start n2` to start it\n"
    assert kvctl("get", "k") == (5, b"", stopped if names_stopped_node else "error: no response\n")


@needs_full_device
def test_full_disk_on_stdout_is_reported_in_one_line() -> None:
    command = [sys.executable, "-m", "kvctl", "config", "explain", "r=1"]
    with FULL_DEVICE.open("wb") as full:
        process = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, check=False)
    assert process.returncode == 74
    assert process.stderr == b"error: cannot write to standard output: No space left on device\n"


INTERRUPT_IN_EXEC = """
def run(**options):
    try:
        exec("raise KeyboardInterrupt")
    except KeyboardInterrupt:
        return 130
"""
INTERRUPT_IN_FINALIZER = """
class Garbage:
    def __del__(self):
        signal.raise_signal(signal.SIGINT)
def run(**options):
    Garbage()
    time.sleep(30)
    return 0
"""


@pytest.mark.parametrize(
    "run", [INTERRUPT_IN_EXEC, INTERRUPT_IN_FINALIZER], ids=["string", "finalizer"]
)
def test_an_interrupted_command_dies_of_sigint(run: str, tmp_path: Path) -> None:
    """By default, CPython ignores the signal if it arrives in a finalizer."""
    (tmp_path / "interrupted.py").write_text(
        "import atexit, signal, time\n"
        "atexit.register(print, 'cleaned up')\n"
        "from kvctl import __main__\n"
        "from kvctl.cli import app\n"
        f"{run}\n"
        "app.main = run\n"
        "__main__.main()\n"
    )
    process = subprocess.run(
        [sys.executable, "-m", "interrupted"], cwd=tmp_path, capture_output=True, check=False
    )
    assert (process.returncode, process.stderr) == (-signal.SIGINT, b"")
    assert process.stdout == b"cleaned up\n"


SIGTERM_IN_FINALIZER = """
import signal, time
from kvctl import __main__
from kvctl.cli import app
from kvctl.cluster.processes.foreground import interrupt_on_termination
from kvctl.errors import Terminated
class Garbage:
    def __del__(self):
        signal.raise_signal(signal.SIGTERM)
def run(**options):
    try:
        with interrupt_on_termination():
            Garbage()
            time.sleep(10)
    except Terminated as stop:
        return stop.number
    return 0
app.main = run
__main__.main()
"""


def test_a_sigterm_that_arrives_in_a_finalizer_stops_the_command() -> None:
    command = [sys.executable, "-c", SIGTERM_IN_FINALIZER]
    process = subprocess.run(command, capture_output=True, check=False)
    assert (process.returncode, process.stderr) == (signal.SIGTERM, b"")


INTERNAL_ERROR = "error: internal error: RuntimeError: Boom\n"
DEBUG_HINT = "hint: run the command again with --debug to see the traceback\n"


@pytest.mark.parametrize(
    ("error", "code", "told"),
    [
        (RuntimeError("Boom"), 74, INTERNAL_ERROR + DEBUG_HINT),
        (BrokenPipeError(32, "Broken pipe"), 74, "error: system error: Broken pipe\n"),
        (KeyboardInterrupt(), 130, ""),
    ],
)
def test_unexpected_error_shows_a_traceback_only_with_debug(
    error: BaseException, code: int, told: str, kvctl: Command, store: FakeClient
) -> None:
    store.failures["k"] = error  # type: ignore[assignment]
    assert kvctl("get", "k") == (code, b"", told)
    assert ("Traceback" in kvctl("get", "k", "--debug").stderr) == (code == 74)


@pytest.mark.parametrize(
    ("line", "json"),
    [
        ("get -o json", True),
        ("-ojsonl get", True),
        ("--output=json get", True),
        ("get -qo json", True),
        ("-o json get -o table", False),
        ("get -o", False),
        ("--frob frob --json --timeout", True),
        ("put k -- -o json", False),
    ],
)
def test_json_output_is_detected_on_an_unparsable_command_line(line: str, json: bool) -> None:
    assert wants_json(line.split()) is json


def test_existing_backup_is_a_usage_error_even_without_a_cluster(
    kvctl: Command, tmp_path: Path
) -> None:
    (tmp_path / "backup.json").touch()
    outcome = kvctl("backup", str(tmp_path))
    assert outcome.code == 2 and "already contains a backup" in outcome.stderr


def test_an_unreadable_configuration_file_is_a_usage_error(kvctl: Command) -> None:
    outcome = kvctl("up", "--config", "absent.toml")
    assert outcome.code == 2 and "cannot read" in outcome.stderr
