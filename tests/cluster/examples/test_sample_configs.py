"""Tests that the commands at the top of each sample configuration work on real nodes."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.cluster.examples.__main__ import ROOT
from tests.cluster.examples.shown_commands import open_new_home
from tests.support.waiting import DEADLINE_S

SAMPLES = ROOT / "sample_configs"
FAILURES = {
    "fast-read": [("3", "kvctl put price 2 --via n1")],
    "fast-write": [("3", "kvctl get price --via n1"), ("3", "kvctl put price 3 --via n1")],
    "stale-reads": [("3", "kvctl update user:4 -- tr a-z A-Z")],
}
"""The commands that a sample says will fail, with their exit codes."""


@pytest.mark.ci
@pytest.mark.parametrize("sample", sorted(SAMPLES.glob("*.toml")), ids=lambda path: path.stem)
def test_commands_in_the_header_exit_as_described(sample: Path, tmp_path: Path) -> None:
    commands = re.findall(r"^#     (.+)", sample.read_text(), re.MULTILINE)
    assert commands
    # One shell runs them all, because a command may set a variable for the next.
    script = "".join(f"{command}\necho $? >>codes\n" for command in commands)
    if "| jq" in script and not shutil.which("jq"):
        pytest.skip("jq is not installed")
    (tmp_path / SAMPLES.name).symlink_to(SAMPLES)
    with open_new_home(tmp_path) as reader:
        subprocess.run(
            ["bash", "-o", "pipefail", "-c", script],
            cwd=tmp_path,
            env=reader.environment,
            timeout=DEADLINE_S,
            check=True,
        )
    outcomes = zip((tmp_path / "codes").read_text().split(), commands, strict=True)
    failures = [(code, command) for code, command in outcomes if code != "0"]
    assert failures == FAILURES.get(sample.stem, [])
