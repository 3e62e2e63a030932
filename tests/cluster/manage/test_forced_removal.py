"""Tests for real nodes that are started after their force-removal was interrupted."""

import json
import re
import shlex
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

import kvctl
from kvctl.cluster.membership import propose
from kvctl.cluster.membership.local_deployment import LockedLocalDeployment
from kvctl.cluster.membership.manager import Members
from kvctl.errors import ContradictionError
from tests.cli.cli_run import Command
from tests.support.waiting import wait_until

pytestmark = pytest.mark.ci
Shell = Callable[..., str]


@pytest.fixture
def sh(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Shell]:
    """A function that runs command lines, checks their exit codes, and returns the last output."""

    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))
    command = Command(monkeypatch)

    def run(script: str, code: int | None = 0) -> str:
        for line in script.split(";"):
            result = command(*shlex.split(line))
            assert code in (None, result.code), (line, result.stderr)
        return result.text + result.stderr

    yield run
    run("down --purge")


def begin_and_die(sh: Shell, line: str) -> str:
    """Run a membership command as if it were killed once the change has begun."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Members, "detach", Mock())
        return sh(f"{line} --no-wait")


def test_removed_nodes_reject_writes_and_say_how_to_go_on(sh: Shell) -> None:
    sh("up -n 5; kill n4 n5")
    begin_and_die(sh, "node rm n4 n5 --lost")
    outputs = [
        sh("down; start n4 n5"),
        sh("put order paid", code=3),
        sh("status --check", code=1),
        sh("doctor", code=1),
    ]
    assert all("node rm n1 n2 n3 --lost`" in output for output in outputs)
    report = sh("status -o table")
    assert report.count("--lost`") == 1 and "\nn4, n5: blocked" in report
    assert re.findall(r"^kvctl_accepts_writes.* (.+)$", sh("metrics"), re.M) == ["0.0", "0.0"]
    sh("status --check-quorum", code=1)
    sh("up; put order paid")


@pytest.mark.long
def test_up_resolves_a_removal_that_had_already_switched_reads(sh: Shell) -> None:
    sh("up -n 5; kill n4 n5; link n1<>n2 n1<>n3 --delay 150ms")  # This prolongs each phase.
    begin_and_die(sh, "node rm n4 n5 --lost")
    wait_until(lambda: json.loads(sh("node changes -o json", code=None))["phase"] != "pending")
    sh("kill n1 n2 n3; start n4 n5; heal")
    sh("up; put order paid")


def test_a_plan_needs_force_wherever_the_removal_does(sh: Shell) -> None:
    sh("up -n 3; kill n1; node rm n1 --lost --plan; kill n2")
    sh("node rm n1 n2 --lost --plan", code=2)
    sh("node rm n1 n2 --lost --plan --force")
    begin_and_die(sh, "node rm n1 n2 --lost --force")
    sh("down; start n1 n2")
    sh("node rm n3 --lost --plan", code=2)
    sh("node rm n3 --lost --plan --force")


def test_lock_is_granted_again_only_after_an_overruling(sh: Shell) -> None:
    sh("up -n 3 --linearizable lock/; kill n1 n2")
    begin_and_die(sh, "node rm n1 n2 --lost --force")
    sh("put lock/a alice --if-absent; down; start n1 n2")
    sh("put lock/a bob --if-absent", code=3)
    cluster = kvctl.Cluster(name="default")
    with pytest.warns(UserWarning, match=r"lost\+found"):
        with pytest.raises(ContradictionError):
            cluster.remove_node("n3", lost=True)
        cluster.remove_node("n3", lost=True, force=True)
    sh("put lock/a bob --if-absent; status --check")
    assert "lock/a\tconflict" in sh("recover", code=1)


def test_older_linearizable_value_does_not_erase_an_overruled_write(
    sh: Shell, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    sh("up -n 3 --linearizable lock/; put lock/a old; kill n1 n2")
    begin_and_die(sh, "node rm n1 n2 --lost --force")
    sh("put lock/a new; put plain v; down; start n1 n2")
    sh("get lock/a; get lock/a; get lock/a", code=None)
    monkeypatch.setattr(propose, "_plan_after_loss", Mock(side_effect=KeyboardInterrupt))
    sh("node replace n3 --lost --force", code=130)
    sh("up; wait converged; status --check")
    assert sh("get lock/a").strip() == "old"
    sh("doctor", code=1)
    sh(f"recover --export {tmp_path}/saved.jsonl", code=1)
    assert '"new"' in (tmp_path / "saved.jsonl").read_text()
    sh("recover", code=1)
    assert sh("get plain").strip() == "v"


@pytest.mark.parametrize(
    "command",
    [
        "wipe n3",
        *(pytest.param(line, marks=pytest.mark.long) for line in ("doctor --fix", "start n3")),
    ],
)
def test_overruled_disk_is_saved_even_if_the_command_is_killed_first(
    sh: Shell, command: str
) -> None:
    sh("up -n 3; kill n1 n2")
    begin_and_die(sh, "node rm n1 n2 --lost --force")
    sh("put k v; down; start n1 n2")
    with pytest.MonkeyPatch.context() as patch:
        killed = Mock(side_effect=KeyboardInterrupt)
        patch.setattr(LockedLocalDeployment, "save_overruled_disks", killed)
        sh("node rm n3 --lost --force", code=130)
    sh(command, code=None)
    sh("up; wait converged; recover")
    assert sh("get k").strip() == "v"


@pytest.mark.parametrize(
    "start", [pytest.param("up", marks=pytest.mark.long), "start --all --no-wait"]
)
def test_removal_that_came_to_nothing_blocks_no_node(sh: Shell, start: str) -> None:
    sh("up -n 3; kill n2 n3")
    sh("node rm n2 n3 --lost --timeout 1s", code=124)
    sh(f"down; {start}; wait ready; put k v -w 3; status --check")


def test_printed_steps_restore_writes_that_only_removed_disks_have(sh: Shell) -> None:
    sh("up -n 3 --linearizable lock/; kill n3; put k v; put lock/a alice; down; start n3")
    removal = sh("node rm n1 n2 --lost --force")
    assert "removed/n1.1" in removal
    assert "recover`" in removal
    sh("get k", code=1)
    [steps] = {re.findall("`(.*) && kvctl .*`", sh(line))[0] for line in ("doctor", "recover")}
    subprocess.run(["sh", "-c", steps], check=True)
    assert "note.json" not in sh("doctor", code=1)
    assert "data may be missing" not in sh("recover")
    assert [sh(f"get {key}").strip() for key in ("k", "lock/a")] == ["v", "alice"]
    assert "mv " not in sh("status --check; doctor")


def test_key_that_both_sides_wrote_is_skipped_once(sh: Shell, tmp_path: Path) -> None:
    sh("up -n 3 --linearizable lock; kill n1 n2")
    begin_and_die(sh, "node rm n1 n2 --lost --force")
    sh("put k first; incr n 1; put lock alice; down; start n1 n2")
    begin_and_die(sh, "node rm n3 --lost --force")
    sh("put k second; incr n 2; put lock bob; down; start n3")
    sh("node rm n1 n2 --lost --force; wait ready; put k third; incr n 4")
    output = sh(f"recover --export {tmp_path}/saved.jsonl", code=1)
    assert sorted(re.findall(r"(\w+)\tconflict", output)) == ["k", "lock", "n"]
    assert "skipped 3 keys" in output
    assert "2 or 1" in output
    saved = map(json.loads, (tmp_path / "saved.jsonl").read_text().splitlines())
    values = sorted(line["value"] for line in saved if line["key"] != "n")
    assert values == ["alice", "first", "second"]
    assert sh("get lock").strip() == "bob"
    advice = sh("doctor", code=1)
    assert advice.index("recover --export") < advice.index("rm -r")


def test_corrupt_record_is_reported_and_starts_no_node(sh: Shell) -> None:
    sh("up -n 1; down")
    path = kvctl.Cluster(name="default").directory.path / "removals.json"
    path.write_text("{")
    assert str(path) in sh("up", code=2)
    assert str(path) in sh("doctor", code=1)
    path.unlink()
    sh("up")


def test_reset_erases_a_corrupt_record(sh: Shell) -> None:
    sh("up -n 1")
    cluster = kvctl.Cluster(name="default")
    (cluster.directory.path / "removals.json").write_text("{")
    cluster.reset()
    sh("put k v")
