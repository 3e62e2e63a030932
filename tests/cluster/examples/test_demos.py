"""Demos on real processes: they hold, and leave nothing behind.

Every demo holds in the lab (`tests/unit/demos/test_demos_in_the_lab.py`). These together run the
commands that no page of the manual shows on real nodes.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import psutil
import pytest

PLAY_TIMEOUT_S = 240
PLAYED = ("merkle", "partition", "quorums", "replace")


def kvctl(home: Path, *arguments: str) -> subprocess.Popen[str]:
    environment = {**os.environ, "KVCTL_HOME": str(home), "TMPDIR": str(home)}
    environment.pop("KVCTL_CLUSTER", None)
    return subprocess.Popen(
        [sys.executable, "-m", "kvctl", *arguments],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=environment,
    )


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
    process = kvctl(home, *arguments, "-o", "json")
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
    process = kvctl(tmp_path, "demo", "handoff")
    assert process.stdout is not None
    for line in process.stdout:
        if line.startswith("3/"):
            break
    assert len(left_in(tmp_path)) > 4, "the cluster must be there to be left behind"
    process.send_signal(signal.SIGINT)
    _, err = process.communicate(timeout=PLAY_TIMEOUT_S)
    assert (process.returncode, err) == (130, "")
    assert left_in(tmp_path) == []
