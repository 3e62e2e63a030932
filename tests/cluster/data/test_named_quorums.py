"""Tests that `up`, `backup` and `check` accept quorums by name."""

from pathlib import Path

import pytest

import kvctl
from kvctl.errors import ExitCode
from kvctl.extensions.check_runner.artifacts import RunDirectory
from tests.cli.cli_run import Command


def test_up_and_backup_accept_named_quorums(
    two_nodes: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(two_nodes.home))
    run = Command(monkeypatch)
    assert run("up", "-r", "all", "-w", "quorum", "-o", "json").document["quorum"]["r"] == 2
    assert "cannot be started with -r 1" in run("up", "-r", "one").stderr
    run("put", "k", "v")
    assert run("backup", str(tmp_path / "backup"), "-r", "all", "-o", "json").document["keys"] == 1


@pytest.mark.parametrize(("in_file", "option"), [(1, "all"), (2, "one")])
def test_up_checks_the_overlap_of_the_quorums_that_it_uses(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, in_file: int, option: str
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))
    nodes = 'nodes = [{name = "n1", dc = "a"}, {name = "n2", dc = "b"}]'
    (file := tmp_path / "dcs.toml").write_text(f"quorum = {{r = 1, w = {in_file}}}\n{nodes}")
    run = Command(monkeypatch)
    assert ("do not overlap" in run("config", "check", str(file)).stderr) == (in_file == 1)
    started = run("up", "--config", str(file), "-w", option, "--no-wait")
    run("down", "--purge")
    assert (started.code, "do not overlap" in started.stderr) == (ExitCode.DONE, option == "one")


@pytest.mark.long
def test_check_accepts_and_records_named_quorums(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    options = ("-n", "1", "--faults", "none", "--time", "300ms", "--out", str(tmp_path / "run"))
    assert Command(monkeypatch)("check", "-r", "ALL", "-w", "1", *options).code == ExitCode.DONE
    plan = RunDirectory(tmp_path / "run").read_plan()
    assert (plan.r, plan.w) == ("all", 1)
    assert "-r all -w 1" in plan.command


@pytest.mark.ci
def test_a_cluster_rejects_other_strings() -> None:
    with pytest.raises(kvctl.InvalidRequestError, match="'quorum' or 'all', not '2'"):
        kvctl.Cluster(r="2")  # type: ignore[arg-type]
