"""Tests for the files and exit code of a `kvctl check` run, on an in-memory store."""

import json
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.extensions.check_runner import run_phases, runner
from kvctl.extensions.check_runner.api import check_cluster
from kvctl.extensions.check_runner.cli import GracefulInterrupt
from tests.cli.cli_run import Command
from tests.unit.extensions.check_runner.memory_target import MemoryTarget

pytestmark = pytest.mark.ci

TARGET = "redis://memory.invalid:1"
RUN = ("check", "set", "--target", TARGET, "--seed", "1", "--time", "10m", "--rate", "2000")
WRITES = 40


@pytest.fixture(autouse=True)
def lossy_store(monkeypatch: pytest.MonkeyPatch) -> None:
    """Run each check for `WRITES` writes, on a new store that loses every third one."""
    targets: list[MemoryTarget] = []

    def open_target(*_: object) -> MemoryTarget:
        targets.append(MemoryTarget(loses_every=3))
        return targets[-1]

    monkeypatch.setattr(runner, "open_target", open_target)
    monkeypatch.setattr(GracefulInterrupt, "should_stop", lambda _: targets[-1].writes > WRITES)
    monkeypatch.setattr(run_phases, "POLL_INTERVAL_S", 0.01)
    monkeypatch.setitem(sys.modules, "matplotlib", None)  # An HTML report takes a second.


def test_each_failed_run_is_saved_for_analysis_and_replay(kvctl: Command, home: Path) -> None:
    failed = kvctl(*RUN, "-o", "json")
    [saved] = (home / "checks").iterdir()
    assert failed.code == 1 and str(saved) in failed.stderr
    analyzed = kvctl("check", "--analyse", str(saved), "-o", "json")
    assert (analyzed.code, analyzed.document["violations"]) == (1, failed.document["violations"])

    assert kvctl("check", "--replay", str(saved)).code == 1
    first, second = (home / "checks").glob("*/plan.json")
    assert first.read_bytes() == second.read_bytes()


def test_the_history_of_an_earlier_run_is_not_overwritten(kvctl: Command, tmp_path: Path) -> None:
    out = tmp_path / "run"
    assert kvctl(*RUN, "--out", str(out), "--edn").code == 1
    files = {path: path.read_bytes() for path in out.glob("*.*")}
    assert {out / "history.jsonl", out / "history.edn", out / "verdict.json"} <= files.keys()
    for arguments in (RUN, ("check", "set", "--import", str(out / "history.jsonl"))):
        assert kvctl(*arguments, "--out", str(out)).code == 2
        assert {path: path.read_bytes() for path in files} == files


def test_a_rejected_run_leaves_its_directory_usable(kvctl: Command, tmp_path: Path) -> None:
    out = ("--out", str(tmp_path / "run"))
    assert kvctl(*RUN, *out, "--faults", "clock").code == 2
    assert kvctl(*RUN, *out).code == 1


def test_the_python_api_saves_the_files_of_a_run(kvctl: Command, tmp_path: Path) -> None:
    out = tmp_path / "run"
    options = {"faults": "none", "time": "20ms", "demand": "", "seed": 1, "rate_hz": 2000}
    verdict = check_cluster("set", cluster=None, home=None, target=TARGET, out=out, **options)
    assert json.loads((out / "verdict.json").read_bytes())["why"] == verdict.why
    assert kvctl("check", "--analyse", str(out), "-o", "json").document["why"] == verdict.why


def test_an_interrupted_cleanup_keeps_the_verdict_and_names_the_remaining_keys(
    kvctl: Command, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(MemoryTarget, "undo_topology_changes", Mock(side_effect=KeyboardInterrupt))
    outcome = kvctl(*RUN, "--out", str(tmp_path / "run"), "-o", "json")
    assert outcome.code == 130
    assert json.loads((tmp_path / "run" / "verdict.json").read_bytes()) == outcome.document
    prefix = outcome.document["violations"][0]["key"][: len("check-000000-")]
    assert repr(prefix) in outcome.stderr
