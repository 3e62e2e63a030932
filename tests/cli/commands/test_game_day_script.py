"""Tests for the script in `kvctl help game-day`, which hides a random fault."""

import re
import subprocess

import pytest

from kvctl.cluster.faults.fault_files import stored_faults
from kvctl.manual.pages import page_text
from kvctl.paths import ClusterDirectory
from tests.cli.cli_run import Command


@pytest.mark.slow
def test_the_script_hides_a_valid_fault_of_each_kind(
    kvctl: Command, shop: ClusterDirectory
) -> None:
    script = re.findall(r"```bash\n(.*?)```", page_text("game-day"), re.DOTALL)[0]
    program = f'kvctl() {{ echo "$@"; }}; RANDOM=1; for _ in $(seq 2000); do {script} done'
    printed = subprocess.run(["bash", "-c", program], capture_output=True, text=True, check=True)
    lines = set(printed.stdout.splitlines())
    assert all(len(set(names := re.findall(r"n\d", line))) == len(names) for line in lines)
    assert set(re.findall(r"n\d", printed.stdout)) == set(shop.load().names)

    one_of_each_kind = {re.sub(r"n\d", "", line): line for line in sorted(lines)}
    for line in one_of_each_kind.values():
        assert kvctl(*line.split()).code == 0, line
    assert [fault.hidden for fault in stored_faults(shop, shop.load().names)] == [True] * 8
