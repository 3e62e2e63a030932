"""Tests that demos pass on real processes and leave nothing behind.

`tests/unit/demos/test_lab_backend.py` runs every demo in the lab. The demos here cover the commands
that no manual page runs against real nodes.
"""

from __future__ import annotations

import json
import signal
from pathlib import Path
from typing import Any

import psutil
import pytest

from kvctl.cassandra.local.install import find_jars
from kvctl.cassandra.local.requirements import check_driver, find_java
from kvctl.errors import NodeStartError
from tests.cluster.command_process import start_kvctl

DEMO_TIMEOUT_S = 240
DEMOS = (
    "bad-hosts",
    "cart",
    "counting",
    "fencing",
    "merkle",
    "partition",
    "quorums",
    "race",
    "replace",
)


def leftovers_in(home: Path) -> list[str]:
    """Return the processes and temporary clusters that remain in this home."""
    processes = [
        " ".join(process.info["cmdline"])
        for process in psutil.process_iter(["cmdline"])
        if any(str(home) in argument for argument in process.info["cmdline"] or ())
    ]
    return processes + [str(path) for path in home.glob("kvctl-*")]


def run_demo(home: Path, *arguments: str) -> tuple[dict[str, Any], int]:
    """Run a demo, check that it cleaned up, and return its result and exit code."""
    process = start_kvctl(home, *arguments, "-o", "json")
    out, err = process.communicate(timeout=DEMO_TIMEOUT_S)
    assert out, err
    assert leftovers_in(home) == []
    return json.loads(out), process.returncode


@pytest.mark.sample("quorums")
@pytest.mark.parametrize("name", DEMOS)
def test_demo_passes_on_real_processes(name: str, tmp_path: Path) -> None:
    result, code = run_demo(tmp_path, "demo", name, "--timing", "fast")
    assert (result["verdict"], code) == ("holds", 0), result
    assert len(result["checks"]) >= 5


@pytest.mark.long
def test_only_cassandra_loses_a_concurrent_write(tmp_path: Path) -> None:
    try:
        check_driver()
        find_java()
    except NodeStartError as error:
        pytest.skip(error.message)
    if find_jars() is None:
        pytest.skip("Cassandra is not downloaded; run `kvctl up --engine cassandra` once")
    result, code = run_demo(tmp_path, "demo", "last-write-wins", "--timing", "fast")
    assert (result["verdict"], code) == ("holds", 0), result
    found = {check["claim"]: check["found"] for check in result["checks"]}
    assert sorted(found["kvctl kept both writes as siblings"]) == ["bread", "milk"]
    assert found["Cassandra kept only the later write, so bread is lost"] == ["milk"]


@pytest.mark.long
def test_an_interrupted_demo_leaves_nothing_behind(tmp_path: Path) -> None:
    process = start_kvctl(tmp_path, "demo", "handoff")
    assert process.stdout is not None
    for line in process.stdout:
        if line.startswith("3/"):
            break
    assert len(leftovers_in(tmp_path)) > 4, "the cluster should be running at this point"
    process.send_signal(signal.SIGINT)
    _, err = process.communicate(timeout=DEMO_TIMEOUT_S)
    assert (process.returncode, err) == (130, "")
    assert leftovers_in(tmp_path) == []
