"""Tests that `kvctl events` lists what kvctl did to real processes, and nothing else."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from kvctl.api import Cluster
from kvctl.extensions.pytest_plugin import failure_report
from kvctl.schemas.data import EventDocument
from tests.cli.cli_run import Command
from tests.support.waiting import wait_until


@pytest.fixture
def kvctl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Command]:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    monkeypatch.delenv("KVCTL_CLUSTER", raising=False)
    command = Command(monkeypatch)
    assert command("up", "-n", "2").code == 0
    yield command
    command("down", "--purge")


def actions(kvctl: Command, *options: str) -> list[str]:
    return [
        f"{event['kind'].removeprefix('operator_')} {event['member']}"
        + (" on schedule" if event["scheduled"] else "")
        for event in kvctl("events", "-o", "jsonl", *options).lines
        if msgspec.convert(event, EventDocument).kind.startswith("operator_")
    ]


def test_actions_are_listed_from_commands_timers_and_the_api(kvctl: Command) -> None:
    assert kvctl("pause", "n1", "--for", "100ms").code == 0
    wait_until(lambda: len(actions(kvctl)) >= 2, "the timer resumes n1")
    Cluster(name="default").kill("n2")
    assert kvctl("wipe", "n2", "--force").code == kvctl("stop", "n1").code == 0

    assert actions(kvctl, "--node", "n1") == ["paused n1", "resumed n1 on schedule", "stopped n1"]
    assert actions(kvctl, "--node", "n2") == ["killed n2", "wiped n2", "started n2"]
    assert actions(kvctl, "--kind", "operator_killed") == ["killed n2"]
    assert "operator_killed" in kvctl("events", "-o", "mermaid").text
    assert "operator" not in kvctl("events", "-o", "shiviz").text
    assert "operator_stopped" in "".join(failure_report._events(Cluster(name="default"), 0))
    assert kvctl("reset", "--purge").code == 0
    assert actions(kvctl) == []


@pytest.mark.ci
def test_a_crash_is_not_listed_as_a_kill_and_a_broken_log_blocks_nothing(kvctl: Command) -> None:
    cluster = Cluster(name="default")
    os.kill(cluster.status().nodes[0].pid, signal.SIGKILL)
    wait_until(lambda: cluster.status().nodes[0].state == "dead", "n1 exits")
    cluster.kill("n1")
    assert actions(kvctl) == []

    cluster.directory.operator_log_path.unlink()
    cluster.directory.operator_log_path.mkdir()
    outcome = kvctl("kill", "n2")
    assert outcome.code == 0 and "will not show this kill" in outcome.stderr
    assert cluster.status().nodes[1].state == "dead"
