"""Demos on real processes: they hold, and leave nothing behind.

Every demo holds in the lab (`tests/unit/demos/test_lab_backend.py`). These together run the
commands that no page of the manual shows on real nodes.
"""

from __future__ import annotations

import json
import signal
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.cluster.command_process import start_kvctl

PLAY_TIMEOUT_S = 240
PLAYED = ("merkle", "partition", "quorums", "replace")


def left_in(home: Path) -> list[str]:
    """Processes that work in this home, and what lies in it."""
    processes = [
        " ".join(one.info["cmdline"])
        for one in psutil.process_iter(["cmdline"])
        if any(str(home) in word for word in one.info["cmdline"] or ())
    ]
    return processes + [str(path) for path in home.glob("kvctl-*")]


def played(home: Path, *arguments: str) -> tuple[dict[str, Any], int]:
    """The result of a play, and the exit code; nothing may be left when it is over."""
    process = start_kvctl(home, *arguments, "-o", "json")
    out, err = process.communicate(timeout=PLAY_TIMEOUT_S)
    assert out, err
    assert left_in(home) == []
    return json.loads(out), process.returncode


@pytest.mark.parametrize("name", PLAYED)
def test_the_demo_holds_on_real_processes(name: str, tmp_path: Path) -> None:
    result, code = played(tmp_path, "demo", name, "--timing", "fast")
    assert (result["verdict"], code) == ("holds", 0), result
    assert len(result["checks"]) >= 5


def test_an_interrupted_demo_leaves_nothing_behind(tmp_path: Path) -> None:
    process = start_kvctl(tmp_path, "demo", "handoff")
    assert process.stdout is not None
    for line in process.stdout:
        if line.startswith("3/"):
            break
    assert len(left_in(tmp_path)) > 4, "the cluster must be there to be left behind"
    process.send_signal(signal.SIGINT)
    _, err = process.communicate(timeout=PLAY_TIMEOUT_S)
    assert (process.returncode, err) == (130, "")
    assert left_in(tmp_path) == []
