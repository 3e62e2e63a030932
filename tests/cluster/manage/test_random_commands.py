"""Seeded sequences of commands on real processes.

These cover what the simulation replaces: processes, ports, files, the lock and reused node names.
A seed fixes the random choices but not the timing, so a failure prints the commands that ran.
"""

import gzip
import json
import random
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from kvctl import Cluster
from kvctl.engine.up_options import UpOptions
from kvctl.transfer.backup import RECORDS_FILE
from tests.cli.cli_run import Command
from tests.cluster.fast_timing import fast_config

NODES_MAX = 5


class Session:
    """A user who writes a new key after every command, and loses at most one disk per round."""

    def __init__(self, cluster: Cluster, command: Command, seed: int, backups: Path) -> None:
        self._cluster, self._command, self._backups = cluster, command, backups
        self._rng = random.Random(seed)
        self._acknowledged: set[str] = set()
        self._rejected: set[str] = set()
        self._killed_pids: list[int] = []
        self.log: list[str] = []

    def attempt(self, line: str):
        result = self._command(*line.split(), "-c", self._cluster.name)
        self.log.append(f"kvctl {line} -> {result.code} {result.stderr.strip()}")
        assert "Traceback" not in result.stderr and "internal error" not in result.stderr
        return result

    def run(self, line: str):
        result = self.attempt(line)
        assert result.code == 0, line
        return result

    def play_round(self) -> None:
        expendable = self._rng.choice(self._cluster.nodes)
        steps = [self._change, self._change, self._fault, self._back_up, self._cancel]
        for step in self._rng.sample(steps, 4):
            step(expendable)
            self._write()
        self._recover()
        self._check()

    def _write(self) -> None:
        for prefix in ("plain", "lock"):
            key = f"{prefix}{len(self.log)}"
            code = self.attempt(f"put {key} v --timeout 2s").code
            if code in (0, 3):
                (self._rejected if code else self._acknowledged).add(key)

    def _fault(self, expendable: str) -> None:
        node, mode = self._rng.choice(self._cluster.nodes), self._rng.choice(["strict", "sloppy"])
        faults = [f"{verb} {node}" for verb in ("kill", "pause", "isolate", "restart")]
        faults += [f"wipe {expendable}", "link *>* --delay 50ms", f"config set mode={mode}"]
        self.attempt(f"{self._rng.choice(faults)} --timeout 5s")

    def _change(self, expendable: str) -> None:
        rng, nodes = self._rng, self._cluster.nodes
        lost = f"{expendable} --lost --force"
        changes = [f"set {rng.choice(nodes)} --capacity {rng.choice([0.5, 2])}"]
        if len(nodes) < NODES_MAX:
            count = rng.randint(1, NODES_MAX - len(nodes))
            changes += [f"add --count {count}", f"replace {rng.choice(nodes)}", f"replace {lost}"]
        if len(nodes) > 3:
            changes += [f"rm {rng.choice(nodes)}", f"rm {lost}"]
        line = f"node {rng.choice(changes)} --timeout 5s"
        if rng.random() < 0.3:
            self._interrupt(line)
        else:
            self.attempt(line + rng.choice(["", " --no-wait"]))

    def _interrupt(self, line: str) -> None:
        signum, after_s = (
            self._rng.choice([signal.SIGINT, signal.SIGKILL]),
            self._rng.uniform(0.3, 2),
        )
        arguments = [sys.executable, "-m", "kvctl", *line.split(), "-c", self._cluster.name]
        with subprocess.Popen(arguments, stdin=subprocess.DEVNULL) as process:
            with suppress(subprocess.TimeoutExpired):
                process.wait(after_s)
            process.send_signal(signum)
        if process.returncode == -signal.SIGKILL:
            self._killed_pids.append(process.pid)
        self.log.append(f"kvctl {line} -> {process.returncode} ({signum.name} at {after_s:.1f}s)")

    def _cancel(self, expendable: str) -> None:
        self.attempt("node cancel --timeout 5s")

    def _back_up(self, expendable: str) -> None:
        path = self._backups / str(len(self.log))
        if self.attempt(f"backup {path} --timeout 3s").code == 0:
            with gzip.open(path / RECORDS_FILE) as records:
                assert {json.loads(line)["key"] for line in records} >= self._acknowledged

    def _recover(self) -> None:
        self.run("heal")
        self.run("up")
        self._cluster.members.wait_and_finalize(timeout_s=60)
        self.run("wait converged")
        # SIGKILL during an atomic write leaves a temporary file, which `doctor` rightly reports.
        for pid in self._killed_pids:
            for temporary in self._cluster.directory.path.glob(f".*.{pid}"):
                temporary.unlink()

    def _check(self) -> None:
        self.run("status --timeout 30s")
        self.run("doctor")
        with self._cluster.client() as client:
            found = {key for key in self._acknowledged | self._rejected if client.get(key).found}
        assert found == self._acknowledged


@pytest.mark.ci
@pytest.mark.parametrize(
    ("seed", "rounds"),
    [(0, 1), *(pytest.param(seed, 3, marks=pytest.mark.long) for seed in range(1, 7))],
)
def test_cluster_recovers_with_every_acknowledged_write(
    seed: int, rounds: int, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    with Cluster(config=fast_config(UpOptions(nodes=3, linearizable=("lock",)))) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        session = Session(cluster, Command(monkeypatch), seed, tmp_path)
        try:
            for _ in range(rounds):
                session.play_round()
        finally:
            print("\n".join(session.log))
