"""Tests that a user's code passes `mypy --strict`."""

import subprocess
import sys
from pathlib import Path

import pytest

SIMULATED_TESTS = """
import kvctl

@kvctl.simulate(runs=3)
def test_with_options(sim: kvctl.Simulation) -> None: ...

@kvctl.simulate
async def test_without_options(sim: kvctl.Simulation) -> None: ...

test_with_options()
kvctl.simulate(runs="3")  # type: ignore[arg-type]
"""
"""In strict mode, mypy also fails if it does not find the error on the last line."""


@pytest.mark.long
def test_simulated_tests_are_typed(tmp_path: Path, request: pytest.FixtureRequest) -> None:
    path = tmp_path / "test_user.py"
    path.write_text(SIMULATED_TESTS)
    command = [sys.executable, "-m", "mypy", "--strict", str(path)]
    result = subprocess.run(
        command, cwd=request.config.rootpath, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout
