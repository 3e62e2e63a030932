"""Tests for what the transcript of a scenario shows when a step injects a fault."""

import re
from pathlib import Path

import pytest

from kvctl import Cluster
from kvctl.cli.app import main
from tests.support.demos import step, write_scenario

pytestmark = pytest.mark.slow
FAULTS = ("partition n1 n2,n3", "link n1>n2 --drop", "isolate n3", "clock n1 --skew 1s")


def test_a_fault_step_shows_the_whole_table_unless_it_asks_for_plain_output(
    three_nodes: Cluster,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(three_nodes.home))
    only_the_id = {"claim": "plain output is only the ID", "value": "stdout", "lacks": "n2"}
    plain = step("isolate n2 -o plain", check=[only_the_id])
    path = write_scenario(tmp_path, *map(step, FAULTS), plain, cleanup=["heal"])
    assert main(["run", str(path), "-c", three_nodes.name, "-o", "table"]) == 0
    output = capfd.readouterr()
    assert len(re.findall(r"ID +KIND +LINKS +EFFECT", output.out + output.err)) == len(FAULTS)
