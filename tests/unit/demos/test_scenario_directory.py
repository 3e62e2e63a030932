"""Tests for steps that use a file beside their scenario."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from kvctl.demos.command_executor import CommandResult
from kvctl.demos.runner import ScenarioReporter, ScenarioRunner
from kvctl.demos.scenario import load_scenario
from kvctl.schemas.demos import Result, Verdict

CASES = Path("my cases")


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    CASES.mkdir()
    (CASES / "seed.csv").write_text("a,1\n")
    Path("here.csv").write_text("b,2\n")


def load(arguments: Sequence[str], stdin: bytes, timeout_s: float | None) -> CommandResult:
    if Path(arguments[1]).exists():
        return CommandResult(0, b"", "")
    return CommandResult(2, b"", f"error: cannot read {arguments[1]}")


def run_loading(path: str) -> Result:
    file = CASES / "seeded.toml"
    file.write_text(f'title = "t"\n[[step]]\nrun = "kvctl load {path}"\nexit = 0\n')
    return ScenarioRunner(load_scenario(file), load, ScenarioReporter(), keys={}).run()


@pytest.mark.parametrize("path", ["$scenario_dir/seed.csv", "here.csv"])
def test_a_step_can_name_a_file_in_either_directory(path: str) -> None:
    assert run_loading(path).verdict is Verdict.HOLDS


def test_the_variable_is_suggested_only_for_a_file_beside_the_scenario() -> None:
    assert "$scenario_dir/seed.csv" in run_loading("seed.csv").reason
    assert "$scenario_dir" not in run_loading("nowhere.csv").reason
