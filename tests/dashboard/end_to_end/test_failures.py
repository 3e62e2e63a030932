"""Tests for a dashboard that stalls or crashes in a real terminal."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.dashboard.end_to_end.terminal import Terminal

pytestmark = pytest.mark.slow

PROGRAM = """
import pathlib, sys, time
from kvctl.dashboard.app import KvctlApp
from tests.dashboard.dashboard_pilot import NOW_MS, busy_cluster
from tests.dashboard.scripted_feed import ScriptedFeed

class FailingApp(KvctlApp):
    def action_freeze(self):
        while not pathlib.Path(sys.argv[1]).exists():
            time.sleep(0.01)

    def action_help(self):
        local_variable = "-".join(("large", "value"))
        raise RuntimeError("deliberate crash")

app = FailingApp(ScriptedFeed(*busy_cluster()), clock=lambda: NOW_MS)
app.run()
sys.exit(app.return_code)
"""


def start(release: Path) -> Terminal:
    """Run a dashboard that blocks on Space until `release` exists, and crashes on `?`."""
    return Terminal([str(release)], program=(sys.executable, "-c", PROGRAM))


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
def test_a_crash_prints_its_traceback_without_local_variables(tmp_path: Path) -> None:
    with start(tmp_path / "release") as terminal:
        terminal.until(lambda text: text.startswith("LIVE"))
        terminal.press("?")
        assert terminal.wait_for_exit() == 1
        assert b"deliberate crash" in terminal.output
        assert b"large-value" not in terminal.output
        assert terminal.settings == terminal.settings_before
