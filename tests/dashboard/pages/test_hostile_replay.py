"""Tests that an untrusted recording cannot inject escape sequences into a real terminal."""

from pathlib import Path

import pytest

from kvctl.analysis.cluster_view.observation import ConflictScan, KeyConflict, SiblingVersion
from kvctl.dashboard.feeds.recorder import FeedRecorder
from tests.dashboard.dashboard_pilot import NOW_MS, busy_cluster
from tests.dashboard.end_to_end.terminal import Terminal
from tests.dashboard.pages.hostile_text import CLEAR_SCREEN, FAMILY, KEYS
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS


def hostile_recording(directory: Path) -> Path:
    path = directory / "evil.kvrec"
    versions = (SiblingVersion(("n1", 4), CLEAR_SCREEN), SiblingVersion(("n2", 2), FAMILY))
    keys = tuple(KeyConflict(key, (("n1", 4), ("n2", 2)), versions) for key in KEYS)
    with FeedRecorder(path, cluster=CLEAR_SCREEN, began_ms=BEGAN_MS) as recorder:
        for observation in (*busy_cluster(), ConflictScan(NOW_MS, keys)):
            recorder.record(observation)
    return path


@pytest.mark.ci
def test_recorded_keys_cannot_clear_the_screen_or_set_the_window_title(tmp_path: Path) -> None:
    recording = hostile_recording(tmp_path)
    with Terminal(["dashboard", "--replay", str(recording)], columns=80, rows=24) as terminal:
        terminal.until(lambda text: "REPLAY" in text)
        terminal.press("....3")
        terminal.until(lambda text: r"line1\nline2" in text and "3:conflicts" in text)
        lines = terminal.text.split("\n")
        assert lines[0].startswith("REPLAY"), "nothing has scrolled"
        assert lines[2].split()[0] == "KEY"
        assert lines[3].strip().startswith(r"a\x1b[2J\x1b]0;pwned\x07")
        assert "3:conflicts" in lines[-2]
        terminal.press("q")
        assert terminal.wait_for_exit() == 0
    assert CLEAR_SCREEN[1:].encode() not in terminal.output
    assert b"pwned\a" not in terminal.output
    assert b"\x1b[2J\x1b]" not in terminal.output
