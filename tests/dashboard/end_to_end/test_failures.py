"""Tests for a dashboard that stalls or crashes in a real terminal."""

import sys
from pathlib import Path

import pytest

from tests.dashboard.end_to_end.terminal import Terminal

pytestmark = pytest.mark.slow

PROGRAM = """
import pathlib, sys, time
from kvctl.cli.error_handler import report_exception
from kvctl.dashboard.app import KvctlApp
from tests.dashboard.dashboard_pilot import NOW_MS, busy_cluster
from tests.dashboard.scripted_feed import ScriptedFeed

class FailingApp(KvctlApp):
    def action_freeze(self):
        while not pathlib.Path(sys.argv[1]).exists():
            time.sleep(0.01)

    def action_help(self):
        raise RuntimeError("deliberate crash")

    def action_undo(self):
        self.monitor.feed._failed.set_exception(RuntimeError("broken feed"))

try:
    FailingApp(ScriptedFeed(*busy_cluster()), clock=lambda: NOW_MS).run()
except Exception as error:
    sys.exit(report_exception(error, json=False))
"""


def start(release: Path) -> Terminal:
    """Run a dashboard that blocks on Space until `release` exists, and has bugs on `?` and `U`."""
    program = (sys.executable, "-c", PROGRAM)
    environment = {"KVCTL_FAIL_FAST": "", "TMPDIR": str(release.parent)}
    return Terminal([str(release)], program=program, environment=environment)


@pytest.mark.long
def test_a_blocked_dashboard_does_not_say_live(tmp_path: Path) -> None:
    with start(tmp_path / "release") as terminal:
        terminal.until(lambda text: text.startswith("LIVE"))
        terminal.press("2")
        terminal.until(lambda text: "commit log" in text)
        terminal.press(" ")
        terminal.until(lambda text: text.startswith("STALLED"))
        (tmp_path / "release").touch()
        terminal.until(lambda text: text.startswith("LIVE") and "out of date" not in text)


@pytest.mark.ci
def test_a_failed_action_is_survived_and_a_failed_feed_exits_briefly(tmp_path: Path) -> None:
    with start(tmp_path / "release") as terminal:
        terminal.until(lambda text: text.startswith("LIVE"))
        terminal.press("?")
        terminal.until(lambda text: "deliberate crash" in text)
        terminal.press("U")
        assert terminal.wait_for_exit() == 74
        assert b"error: internal error: RuntimeError: broken feed" in terminal.output
        assert b"Traceback" not in terminal.output
        assert terminal.settings == terminal.settings_before
    (log,) = tmp_path.glob("kvctl-error-*.log")
    assert log.read_text().count("Traceback") == 2
