"""Tests for broken pipes.

A command must finish its work if stderr is closed, and must exit with its failure code whichever
stream is closed.
"""

import io
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.terminal.progress import Progress, delayed_progress
from kvctl.terminal.streams import ReaderGoneError, print_error
from kvctl_node.errors import UnavailableError
from tests.cli.cli_run import Command, CommandResult, without_reader
from tests.cli.fake_client import FakeClient, stored_object
from tests.cli.stopped_cluster import make_cluster
from tests.support.full_disk import FULL_DEVICE

KVCTL = (sys.executable, "-m", "kvctl")
HALF_INVALID = b"".join(b'{"key":"k%d","value":"v"}\nnonsense\n' % number for number in range(50))
SCENARIO = 'title = "t"\nquestion = "q"\nconclusion = "c"\n[[step]]\nrun = "kvctl status"\n'


def test_load_completes_with_a_closed_or_full_stderr(
    kvctl: Command, store: FakeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert kvctl("load", stdin=HALF_INVALID, closed=["stderr"]).code == 1
    assert len(store.objects) == 50
    if FULL_DEVICE.is_char_device():
        with FULL_DEVICE.open("w") as full:
            monkeypatch.setattr("tests.cli.cli_run.without_reader", lambda: full)
            assert kvctl("load", stdin=HALF_INVALID, closed=["stderr"]).code == 1


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("", 2),
        ("frobnicate", 2),
        ("put", 2),
        ("get nope --debug", 1),
        ("get down --debug", 3),
        ("get twice", 6),
        ("get defect", 74),
        ("scan", 6),
        ("resolve twice --merge false", 1),
        ("resolve twice --pick n1:1", 0),
        ("put twice x --blind", 0),
    ],
)
@pytest.mark.parametrize("options", [(), ("-o", "json")], ids=["text", "json"])
def test_closed_stderr_does_not_change_the_exit_code(
    line: str, options: tuple[str, ...], code: int, kvctl: Command, store: FakeClient
) -> None:
    baseline: CommandResult | None = None
    for closed in ((), ("stderr",)):
        store.objects = {"twice": stored_object(b"a", b"b"), "once": stored_object(b"c")}
        store.failures = {"down": UnavailableError("too few replicas.")}
        store.failures["defect"] = RuntimeError("boom")  # type: ignore[assignment]
        outcome = kvctl(*line.split(), *options, closed=closed)
        assert outcome.code == code
        assert baseline is None or outcome.stdout == baseline.stdout
        baseline = outcome


@pytest.mark.parametrize("line", ["dump", "scan", "conflicts", "--help"])
def test_read_only_command_exits_quietly_when_stdout_is_closed(
    line: str, kvctl: Command, store: FakeClient
) -> None:
    store.objects = {"a": stored_object(b"1", b"2"), "b": stored_object(b"3")}
    assert kvctl(line, closed=["stdout"])[::2] == (0, "")


def test_closed_stdout_does_not_hide_the_outcome_of_a_write(
    kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", "-o", "json", stdin=HALF_INVALID, closed=["stdout", "stderr"])
    assert outcome.code == 1
    assert len(store.objects) == 50
    store.objects["twice"] = stored_object(b"a", b"b")
    assert kvctl("resolve", "twice", "-o", "json", closed=["stdout"]).code == 6
    assert kvctl("put", "k", "v", "-o", "json", closed=["stdout"]).code == 0


def test_demo_is_undecided_if_stdout_closes_before_the_verdict(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("kvctl.demos.cli.run_scenario", Mock(side_effect=ReaderGoneError))
    scenario = tmp_path / "short.toml"
    scenario.write_text(SCENARIO)
    assert kvctl("run", str(scenario))[::2] == (7, "")


class Terminal(io.StringIO):
    """A fake terminal that captures its output."""

    def isatty(self) -> bool:
        return True


def test_a_progress_bar_never_hides_the_cursor(monkeypatch: pytest.MonkeyPatch) -> None:
    """SIGTERM and Ctrl-Z give the bar no chance to show it again."""
    terminal = Terminal()
    monkeypatch.setattr(sys, "stderr", terminal)
    monkeypatch.setenv("TERM", "xterm")
    with Progress("load", total=10, enabled=True, threaded=False) as progress:
        progress.advance(5)
        assert "load: 1 record" in terminal.getvalue()
        assert "\x1b[?25l" not in terminal.getvalue()


def test_messages_are_printed_alongside_a_progress_bar(monkeypatch: pytest.MonkeyPatch) -> None:
    terminal = Terminal()
    monkeypatch.setattr(sys, "stderr", terminal)
    with Progress("load", total=10, enabled=True) as progress:
        print_error("line 1: no record \x1b[2J.")
        progress.advance(5)
    print_error("1 refused.")
    output = terminal.getvalue()
    assert "line 1: no record \\x1b[2J.\n" in output
    assert output.endswith("1 refused.\n")


@pytest.mark.parametrize("is_piped", [True, False])
def test_progress_is_not_drawn_over_the_next_command_of_a_pipeline(
    is_piped: bool, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("TERM", "xterm")
    bar, line = Terminal(), Terminal()
    with without_reader() if is_piped else (tmp_path / "out").open("w") as stdout:
        monkeypatch.setattr(sys, "stdout", stdout)
        monkeypatch.setattr(sys, "stderr", bar)
        with Progress("dump", enabled=True) as progress:
            progress.advance()
        monkeypatch.setattr(sys, "stderr", line)
        with delayed_progress(0, enabled=True) as show:
            show("repairing", 0.5)
    assert (bar.getvalue() == "", line.getvalue() == "") == (is_piped, is_piped)


def test_progress_bar_survives_a_closed_terminal(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with without_reader() as stderr:
        monkeypatch.setattr(stderr, "isatty", lambda: True, raising=False)
        monkeypatch.setattr(sys, "stderr", stderr)
        with Progress("load", total=10, enabled=True) as progress:
            print_error("line 1: no record.")
            progress.advance(5)
        assert progress.records == 1


def test_process_exit_code_is_preserved_when_stderr_is_closed() -> None:
    """As in `kvctl ... 2>&1 | head -0`, the pipe is closed before the first write."""
    with without_reader() as stderr:
        process = subprocess.run([*KVCTL, "frobnicate"], stderr=stderr, check=False)
    assert process.returncode == 2


def test_follow_exits_when_stdout_is_closed() -> None:
    """`kvctl events -f --key job | head -1` must exit without waiting for another event."""
    make_cluster()
    with without_reader() as stdout:
        process = subprocess.run([*KVCTL, "events", "-f"], stdout=stdout, timeout=30, check=False)
    assert process.returncode == 0
