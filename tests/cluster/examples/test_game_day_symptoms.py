"""Tests that each fault of `kvctl help game-day` has the symptoms that its answer key gives."""

import re
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any

import pytest

from kvctl.api import Cluster
from kvctl.manual.pages import page_text
from tests.cli.cli_run import Command
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.long]

PAGE = page_text("game-day")
REQUESTS_MIN = 2000
"""The requests that a fault must have affected, which is ten seconds of the page's load."""
SLOW_MS = 1000


class Exercise:
    """A cluster with default settings under the page's load."""

    def __init__(self, run: Command) -> None:
        self.run = run

    def hide(self, name: str, command: str) -> None:
        """Inject a fault, and wait for enough load and for the notes in its row of the key."""
        [row] = [line for line in PAGE.splitlines() if line.startswith(f"| {name} |")]
        assert self.run(*shlex.split(command), "--hidden").code == 0
        wait_until(lambda: (self.incident()["cost"] or {}).get("requests", 0) >= REQUESTS_MIN)
        for note in re.findall(r"`kvctl status` says `(.*?)`", row):
            wait_until(lambda: note in self.text("status"), note)  # noqa: B023 - called at once

    def text(self, *words: str) -> str:
        result = self.run(*words, "-o", "table")
        return " ".join(f"{result.text} {result.stderr}".split())

    def incident(self) -> Any:
        return self.run("timeline", "-o", "json").document["incidents"][-1]

    def line(self, label: str) -> str:
        """Return the lines of the incident's summary that have this label."""
        return " ".join(line for line in self.incident()["lines"] if line.split()[0] == label)

    def queues(self) -> dict[tuple[str, str], Any]:
        queues = self.run("hints", "-o", "json").document["queues"]
        return {(queue["holder"], queue["target"]): queue for queue in queues}

    def pairs(self, state: str) -> set[tuple[str, str]]:
        """Return the holder and the target of each hint queue in this state."""
        return {pair for pair, queue in self.queues().items() if queue["state"] == state}


@pytest.fixture
def exercise(monkeypatch: pytest.MonkeyPatch) -> Iterator[Exercise]:
    [load] = re.findall(r"^kvctl (bench .*)", PAGE, re.MULTILINE)
    words = [*load.replace("30m", "9m").split(), "--keep", "-o", "jsonl"]
    with Cluster(nodes=5) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        command = [sys.executable, "-m", "kvctl", *words]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as bench:
            try:
                assert bench.stdout.readline(), "the first interval has been measured"
                yield Exercise(Command(monkeypatch))
            finally:
                bench.terminate()
                bench.communicate()


def test_a_partition_delays_puts_and_fails_only_gets_that_name_a_node(exercise: Exercise) -> None:
    exercise.hide("Partition", "partition n1,n2")
    cost = exercise.incident()["cost"]
    assert cost["failed"] == 0 and cost["peak_p99_ms"] >= SLOW_MS
    assert "n1,n2 and n3,n4,n5 marked each other down" in exercise.line("liveness")
    assert {("n1", "n3"), ("n3", "n1")} <= exercise.pairs("unreachable")
    keys = [f"probe{number}" for number in range(8)]
    assert all(exercise.run("put", key, "v").code == 0 for key in keys)
    assert all(exercise.run("get", key).code == 0 for key in keys)
    assert any(exercise.run("get", key, "--via", "n1").code == 3 for key in keys)


def test_a_one_way_cut_leaves_two_suspects_and_their_hints(exercise: Exercise) -> None:
    exercise.hide("One-way cut", "link n2>n4 --drop")
    assert exercise.incident()["cost"]["failed"] == 0
    assert "n2,n4 were suspected but so far not marked down" in exercise.line("liveness")
    assert "suspect" in exercise.text("gossip")
    assert exercise.pairs("unreachable") == {("n2", "n4"), ("n4", "n2")}
    assert exercise.queues()["n2", "n4"]["delivered"] == 0


def test_a_slow_link_is_late_and_fails_nothing(exercise: Exercise) -> None:
    exercise.hide("Slow link", "link n2<>n4 --delay 700ms")
    assert exercise.incident()["cost"]["failed"] == 0


def test_a_lossy_link_keeps_puts_slow_and_hints_flowing(exercise: Exercise) -> None:
    exercise.hide("Lossy link", "link n2<>* --loss 30%")
    cost = exercise.incident()["cost"]
    assert cost["failed"] < cost["requests"] / 100 and cost["peak_p99_ms"] >= SLOW_MS
    assert "late" not in exercise.text("status") and not exercise.incident()["marked_down_ms"]
    assert "got an error from n2 " in exercise.line("attempts")
    queues = exercise.queues()
    longest = sorted(queues, key=lambda pair: queues[pair]["count"])[-4:]
    assert all("n2" in pair for pair in longest)
    assert exercise.pairs("delivering").intersection(longest)
    delivered = queues[longest[-1]]["delivered"]
    wait_until(lambda: exercise.queues().get(longest[-1], {}).get("delivered", 0) > delivered)


def test_a_slow_client_link_shows_only_in_requests_through_its_node(exercise: Exercise) -> None:
    exercise.hide("Slow client link", "link client<>n2 --delay 700ms")
    cost = exercise.incident()["cost"]
    assert cost["failed"] == 0 and cost["peak_p99_ms"] >= SLOW_MS > cost["peak_p50_ms"]
    assert "not yet" in exercise.line("detected") and not exercise.queues()
    assert exercise.run("status", "--check").code == 0
    began = time.monotonic()
    assert exercise.run("get", "probe", "--via", "n2").code == 1
    assert time.monotonic() - began >= SLOW_MS / 1000


def test_a_slow_disk_makes_its_node_late_for_every_peer(exercise: Exercise) -> None:
    exercise.hide("Slow disk", "disk n2 --delay 700ms")
    cost = exercise.incident()["cost"]
    assert cost["failed"] == 0 and cost["peak_p99_ms"] >= 700
    wait_until(lambda: exercise.text("gossip").count("(late ") >= 4)


def test_a_full_disk_piles_up_hints(exercise: Exercise) -> None:
    exercise.hide("Full disk", "disk n2 --full")
    assert exercise.incident()["cost"]["failed"] == 0
    assert {target for _, target in exercise.pairs("target full")} == {"n2"}


def test_a_wrong_clock_costs_clients_nothing(exercise: Exercise) -> None:
    exercise.hide("Wrong clock", "clock n2 --skew 10m")
    incident = exercise.incident()
    assert (incident["cost"]["failed"], incident["failed_attempts"]) == (0, 0)
