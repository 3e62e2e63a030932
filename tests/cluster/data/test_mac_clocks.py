"""Tests with the clocks of a Mac that has slept, where `CLOCK_MONOTONIC` is ahead of Python's."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from kvctl.api import Cluster

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="emulates macOS with the clocks of Linux"),
]
AFTER_SLEEP = """
import time

time.CLOCK_UPTIME_RAW = time.CLOCK_MONOTONIC
time.CLOCK_MONOTONIC = time.CLOCK_REALTIME
del time.CLOCK_BOOTTIME
"""
"""This puts the two clocks decades apart, so that any comparison between them goes wrong."""


def python_on_a_mac(code: str, *arguments: str, home: Path | None = None) -> str:
    environment = os.environ | ({"KVCTL_HOME": str(home)} if home else {})
    command = [sys.executable, "-c", AFTER_SLEEP + code, *arguments]
    return subprocess.check_output(command, env=environment, text=True, timeout=120)


def test_the_client_reads_the_same_clock_as_python() -> None:
    code = "from kvctl.client import clock\n"
    code += "print(time.monotonic() <= clock.monotonic() <= time.monotonic())"
    assert python_on_a_mac(code).strip() == "True"


@pytest.mark.ci
def test_bench_counts_its_operations(three_nodes: Cluster) -> None:
    code = "import runpy; runpy.run_module('kvctl', run_name='__main__')"
    arguments = f"bench -c {three_nodes.name} --time 500ms --keys 10 -o json".split()
    report = json.loads(python_on_a_mac(code, *arguments, home=three_nodes.home))
    assert report["ops"] > 0
