"""Tests for the dashboard in a real terminal, against real nodes."""

import io
import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pyte
import pytest

from kvctl.api import Cluster
from kvctl.cli.app import main
from kvctl.dashboard.feeds.recorder import FeedRecorder
from kvctl.engine.reports import DEAD, UP
from kvctl.terminal.tty import check_terminal
from kvctl_node.errors import InvalidRequestError
from tests.dashboard.dashboard_pilot import busy_cluster
from tests.dashboard.end_to_end.terminal import Terminal
from tests.support.waiting import DEADLINE_S
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS

COLOR = re.compile(rb"\x1b\[[0-9;:]*\b(?:3[0-8]|4[0-8]|9[0-7]|10[0-7])[;:m]")
"""Any SGR color sequence: 30-38, 40-48, 90-97 or 100-107."""
ENTER_ALTERNATE_SCREEN = b"\x1b[?1049h"
LEAVE_ALTERNATE_SCREEN = b"\x1b[?1049l"
SHOW_CURSOR = b"\x1b[?25h"


@pytest.fixture
def cluster(three_nodes: Cluster) -> Cluster:
    """The shared three-node cluster. Tests must leave all of its nodes running."""
    return three_nodes


def open_dashboard(cluster: Cluster) -> Terminal:
    """Start the cluster's dashboard in a terminal."""
    environment = {"KVCTL_HOME": str(cluster.home), "KVCTL_CLUSTER": cluster.name}
    return Terminal(["dashboard"], environment=environment)


def states(cluster: Cluster) -> dict[str, str]:
    """Return each node's state, as `kvctl status` reports it."""
    return {node.id: node.state for node in cluster.status().nodes}


def shows_all_up(text: str) -> bool:
    """Return True if the table shows three nodes up and the header reports no problem."""
    return text.count("● up") == 3 and "nodes are up" in text


@pytest.mark.ci
def test_node_and_link_actions_are_displayed_and_undone(cluster: Cluster) -> None:
    with open_dashboard(cluster) as terminal:
        terminal.until(shows_all_up)
        terminal.press("\x1b[B")  # Down arrow.
        terminal.press("K")
        terminal.until(lambda text: "killed n2" in text and "○ down" in text)
        terminal.until(lambda text: "n2 is down" in text)
        assert states(cluster)["n2"] == DEAD
        terminal.press("U")
        terminal.until(lambda text: "started n2" in text and shows_all_up(text))
        terminal.press(":isolate n1\r")
        terminal.until(lambda text: "up isolated" in text and "network partition" in text)
        terminal.press(":heal\r")
        terminal.until(lambda text: "healed 1 fault" in text and shows_all_up(text))
        terminal.press("q")
        assert terminal.wait_for_exit() == 0
        assert LEAVE_ALTERNATE_SCREEN in terminal.output
        assert terminal.settings == terminal.settings_before
    assert set(states(cluster).values()) == {UP}, "the cluster should outlive the dashboard"


@pytest.mark.long
def test_killing_the_dashboard_leaves_the_cluster_running(cluster: Cluster) -> None:
    with open_dashboard(cluster) as terminal:
        terminal.until(shows_all_up)
        terminal.press("\x1b[B\x1b[BK")
        terminal.until(lambda text: "killed n3" in text)
        terminal.press("U")
        terminal.until(lambda text: "started n3" in text)
        # The restarted node is a child of the process being killed.
        os.kill(terminal.process.pid, signal.SIGKILL)
    cluster.wait("ready")
    assert set(states(cluster).values()) == {UP}


def traffic_keys(cluster: Cluster) -> list[str]:
    with cluster.client() as client:
        return [result.text for result in client.scan("kvctl-traffic:", keys_only=True)]


def start_traffic(terminal: Terminal, cluster: Cluster) -> None:
    terminal.until(shows_all_up)
    terminal.press("T")
    terminal.until(lambda _: traffic_keys(cluster))


@pytest.mark.long
def test_quitting_after_sigstop_and_sigcont_restores_the_terminal(cluster: Cluster) -> None:
    with open_dashboard(cluster) as terminal:
        terminal.until(shows_all_up)
        terminal.process.send_signal(signal.SIGSTOP)
        terminal.process.send_signal(signal.SIGCONT)
        terminal.press("4")
        terminal.until(lambda text: "no pending hints" in text and "HOLDER" in text)
        terminal.process.terminate()
        assert terminal.wait_for_exit() == 0
        assert terminal.settings == terminal.settings_before


@pytest.mark.long
@pytest.mark.parametrize("name", ["SIGTERM", "SIGHUP"])
def test_a_termination_signal_is_a_normal_quit(cluster: Cluster, name: str) -> None:
    with open_dashboard(cluster) as terminal:
        start_traffic(terminal, cluster)
        terminal.process.send_signal(signal.Signals[name])
        assert terminal.wait_for_exit() == 0
        assert LEAVE_ALTERNATE_SCREEN + SHOW_CURSOR in terminal.output
        assert terminal.settings == terminal.settings_before
    assert traffic_keys(cluster) == []


@pytest.mark.parametrize(
    "close", [Terminal.close_silently, pytest.param(Terminal.hang_up, marks=pytest.mark.long)]
)
def test_closing_the_terminal_deletes_the_traffic_keys(
    cluster: Cluster, close: Callable[[Terminal], None]
) -> None:
    with open_dashboard(cluster) as terminal:
        start_traffic(terminal, cluster)
        close(terminal)
        terminal.process.wait(DEADLINE_S)
    assert traffic_keys(cluster) == []


@pytest.mark.long
def test_lab_quits_when_its_terminal_closes_without_a_signal(tmp_path: Path) -> None:
    with Terminal(["lab"], environment={"KVCTL_HOME": str(tmp_path)}) as terminal:
        terminal.until(lambda text: "n3" in text)
        terminal.close_silently()
        terminal.process.wait(DEADLINE_S)


@pytest.mark.long
def test_app_quits_although_it_draws_a_lot_after_its_terminal_has_closed() -> None:
    program = """
import time
from textual.app import App
from kvctl.dashboard.termination import has_closed, quit_on_termination

class Flood(App):
    async def run_async(self, **options):
        with quit_on_termination(self.exit):
            await super().run_async(**options)

    def on_key(self):
        self._driver.write("waiting")
        while not has_closed(2):
            time.sleep(0.01)
        for _ in range(1000):  # This is more than Textual's output queue holds.
            self._driver.write("x" * 100)

Flood().run()
"""
    with Terminal([program], program=[sys.executable, "-c"]) as terminal:
        terminal.until(lambda _: ENTER_ALTERNATE_SCREEN in terminal.output)
        terminal.until(lambda text: terminal.press("x") or "waiting" in text)
        terminal.close_silently()
        terminal.process.wait(DEADLINE_S)


@pytest.mark.ci
def test_app_quits_if_its_closed_terminal_is_still_a_tty_as_on_macos() -> None:
    program = """
import asyncio, os
from kvctl.dashboard.termination import quit_on_termination

terminal = os.fstat(1).st_rdev
os.isatty = lambda descriptor: os.fstat(descriptor).st_rdev == terminal

async def main():
    closed = asyncio.Event()
    with quit_on_termination(closed.set):
        await asyncio.sleep(0.1)
        # The terminal closes as soon as it shows the word, so a newline after it could fail.
        os.write(1, b"closed" if closed.is_set() else b"open")
        await closed.wait()

asyncio.run(main())
"""
    with Terminal([program], program=[sys.executable, "-c"]) as terminal:
        terminal.until(lambda text: "open" in text)
        terminal.close_silently()
        assert terminal.process.wait(DEADLINE_S) == 0


def test_a_terminal_that_reads_as_empty_as_on_macos_has_no_more_output() -> None:
    with Terminal([], program=["true"]) as terminal:
        terminal.close_silently()  # This leaves /dev/null, which is always ready and empty.
        assert not terminal.read(0)
        assert terminal.wait_for_exit() == 0


@pytest.fixture
def recording(tmp_path: Path) -> Path:
    """A recording of a fictional cluster, which starts after all nodes have responded."""
    path = tmp_path / "recording"
    with FeedRecorder(path, cluster="demo", began_ms=BEGAN_MS + 2000) as recorder:
        for observation in busy_cluster():
            recorder.record(observation)
    return path


@pytest.mark.long
def test_no_color_option_emits_no_color_sequences(recording: Path) -> None:
    assert COLOR.search(b"\x1b[1;38;5;253;48;5;233m"), "the pattern must match a color"
    arguments = ["dashboard", "--replay", str(recording), "--no-color"]  # Sets NO_COLOR.
    with Terminal(arguments, columns=80, rows=24) as terminal:
        terminal.until(lambda text: "REPLAY" in text and text.count("● up") == 5)
        terminal.press("2")
        terminal.until(lambda text: "commit log" in text)
        terminal.press("?")
        terminal.until(lambda text: "esc close" in text)
        assert COLOR.search(terminal.output) is None


@pytest.mark.long
def test_asciicast_export_reproduces_the_replay(recording: Path) -> None:
    cast = recording.with_suffix(".cast")
    command = [sys.executable, "-m", "kvctl", "dashboard", "--replay", str(recording)]
    subprocess.run([*command, "--cast", str(cast)], check=True)
    header, *frames = map(json.loads, cast.read_text().splitlines())
    assert (header["version"], header["title"]) == (2, "recording")
    times = [at_s for at_s, _, _ in frames]
    assert times[0] == 0
    assert times == sorted(times)
    screen = pyte.Screen(header["width"], header["height"])
    stream = pyte.Stream(screen)
    for _, _, text in frames:
        stream.feed(text)
    assert "REPLAY" in screen.display[0]


@pytest.mark.long
def test_sixteen_color_output_is_readable_on_any_background(
    recording: Path,
) -> None:
    environment = {"TERM": "xterm", "COLORTERM": ""}
    with Terminal(["dashboard", "--replay", str(recording)], environment=environment) as terminal:
        terminal.until(lambda text: "REPLAY" in text and text.count("● up") == 5)
        terminal.press("X")
        terminal.until(lambda text: "random" in text and "clear" in text)
        assert COLOR.search(terminal.output)
        for color, background in terminal.colors:
            assert "default" not in (color, background)
            assert (color, background) != ("blue", "black")


def test_conflicting_options_are_rejected(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["dashboard", "--record", "a", "--replay", "b"]) == 2
    assert "cannot be used together" in capsys.readouterr().err


@pytest.mark.ci
def test_dashboard_is_rejected_if_stderr_is_not_a_terminal(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delenv("TEXTUAL_DRIVER", raising=False)
    for name in ("stdin", "stdout"):
        monkeypatch.setattr(sys, name, SimpleNamespace(isatty=lambda: True))
    monkeypatch.setattr(sys, "stderr", io.StringIO())
    with pytest.raises(InvalidRequestError, match="stderr"):
        check_terminal()
