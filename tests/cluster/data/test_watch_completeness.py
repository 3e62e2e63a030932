"""Tests that `watch --initial` reports every acknowledged write, with default settings."""

import json
import random
import subprocess
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import msgspec
import pytest

from kvctl.api import Cluster
from kvctl.schemas.data import ChangeDocument
from tests.cli.cli_run import Command
from tests.support.waiting import wait_until

KVCTL = (sys.executable, "-m", "kvctl")
PREFIX = "app:"
LOADED_KEYS = 600


class Workload:
    """Seeded writes of every kind, mixed with writes outside the prefix."""

    def __init__(self, cluster, seed):
        self.acknowledged = Counter()
        """The number of acknowledged writes per (op, key)."""
        self.sequences = {}
        """The ops of each key that `alternate` wrote, in order."""
        self._seed = seed
        self._cluster = cluster
        self._rng = random.Random(seed)
        self._rounds = 0

    @contextmanager
    def running(self):
        stop = threading.Event()
        with ThreadPoolExecutor(1) as executor:
            self._writer = executor.submit(self._write_until, stop)
            try:
                yield
            finally:
                stop.set()
            self._writer.result()

    def wait_for_rounds(self, count=3):
        target = self._rounds + count
        wait_until(lambda: self._rounds >= target or self._writer.done(), "more writes")

    def load(self, name):
        keys = [f"{PREFIX}{name}:{number}" for number in range(LOADED_KEYS)]
        records = "".join(json.dumps({"key": key, "value": key}) + "\n" for key in keys)
        subprocess.run([*KVCTL, "load", "-"], input=records.encode(), check=True)
        self.acknowledged.update(("put", key) for key in keys)

    def alternate(self):
        """Put and delete keys one request at a time, each through a different node."""
        rng = random.Random(self._seed)
        with self._cluster.client() as client:
            for number in range(20):
                key = f"{PREFIX}{rng.choice(['plain', 'lock'])}:sequence:{number}"
                first, second, third = rng.sample(["n1", "n2", "n3"], 3)
                client.put(key, "old", via=first)
                client.delete(key, via=second)
                client.put(key, "new", via=third)
                self.sequences[key] = ["put", "del", "put"]

    def _write_until(self, stop):
        with self._cluster.client() as client:
            while not stop.wait(0.01):
                with client.batch(raise_errors=False) as batch:
                    writes = [self._submit(batch, number) for number in range(40)]
                self.acknowledged.update(
                    (op, write.key.decode()) for op, write in writes if write.error is None
                )
                self._rounds += 1

    def _submit(self, batch, number):
        batch.put(f"other:{number}", "v")
        kind = self._rng.choice(["new", "plain", "counter", "lock"])
        key = f"{PREFIX}{kind}:{number}"
        if kind == "new":
            return "put", batch.put(f"{key}:{self._rounds}", "v")
        if self._rng.random() < 0.25:
            return "del", batch.delete(key)
        if kind == "counter":
            return "put", batch.increment(key)
        return "put", batch.put(key, str(self._rng.random()))


@pytest.fixture
def cluster(monkeypatch):
    with Cluster(nodes=3, linearizable=[f"{PREFIX}lock:"]) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        with cluster.client() as client:
            client.put(f"{PREFIX}first", "v")
        yield cluster


@contextmanager
def watching(cluster, directory):
    """Run a watch. The yielded list has its lines once the block has ended."""
    output, errors, lines = directory / "stdout", directory / "stderr", []
    command = [*KVCTL, "watch", PREFIX, "--initial", "-o", "jsonl"]

    def wait_for_line(key):
        def is_printed():
            assert process.poll() is None, errors.read_text()
            return f'"{key}"' in output.read_text()

        wait_until(is_printed, f"a line for {key}")

    with (
        output.open("w") as stdout,
        errors.open("w") as stderr,
        subprocess.Popen(command, stdout=stdout, stderr=stderr) as process,
    ):
        try:
            wait_for_line(f"{PREFIX}first")
            yield lines
            with cluster.client() as client:
                for key in (f"{PREFIX}end:1", f"{PREFIX}end:2"):  # Timestamps can be equal.
                    client.put(key, "v")
                    wait_for_line(key)
        finally:
            process.kill()
    lines += map(json.loads, output.read_text().splitlines())
    assert "missed" not in errors.read_text()


@pytest.mark.sample("1")
@pytest.mark.parametrize("seed", [1, 2])
def test_every_acknowledged_write_has_a_line_despite_faults(cluster, tmp_path, seed):
    workload = Workload(cluster, seed)
    killed, isolated, other = random.Random(seed).sample(["n1", "n2", "n3"], 3)
    steps = [
        lambda: cluster.clock(other, skew="200ms"),
        workload.alternate,
        lambda: workload.load("before"),
        lambda: cluster.kill(killed),
        lambda: cluster.start(killed),
        lambda: cluster.partition([isolated], [killed, other]),
        cluster.heal,
        cluster.add_node,
        lambda: workload.load("after"),
    ]
    with watching(cluster, tmp_path) as lines, workload.running():
        for step in steps:
            step()
            workload.wait_for_rounds(2)

    changes = [line for line in lines if line["sure"] and "initial" not in line]
    assert not workload.acknowledged - Counter((line["op"], line["key"]) for line in changes)
    assert {line["node"] for line in changes} == {"n1", "n2", "n3", "n4"}
    assert all(line["key"].startswith(PREFIX) for line in lines)
    for key, ops in workload.sequences.items():
        assert [line["op"] for line in changes if line["key"] == key] == ops


def test_a_mirror_that_starts_under_load_equals_a_dump(cluster, tmp_path, monkeypatch):
    workload, run = Workload(cluster, seed=3), Command(monkeypatch)
    with ExitStack() as watch, workload.running():
        workload.wait_for_rounds(10)
        lines = watch.enter_context(watching(cluster, tmp_path))
        workload.load("during")
        workload.wait_for_rounds(10)

    latest = {line["key"]: [version["value"] for version in line["now"]] for line in lines}
    dumped = {
        record["key"]: [str(record.get("value", record.get("total")))]
        for record in run("dump", PREFIX).lines
    }
    assert {key: values for key, values in latest.items() if values} == dumped


def test_initial_lines_are_complete_and_do_not_count_as_changes(cluster, monkeypatch):
    run = Command(monkeypatch)
    listed = run("watch", "--initial", "--limit", "1", "--for", "1ms")
    assert (listed.code, listed.text) == (124, f"put\t{PREFIX}first\tv\n")
    [line] = run("watch", "--initial", "--keys-only", "--for", "1ms", "-o", "jsonl").lines
    assert msgspec.convert(line, ChangeDocument).initial is True
    assert line["now"] is None
    assert run("watch", "--initial", "--after", "n1:1:1").code == 2

    monkeypatch.setattr("kvctl.cli.commands.watch.START_DELAY_MAX_S", 0.1)
    cluster.pause("n2")
    cluster.kill("n3")
    warning = run("watch", "--for", "1ms").stderr
    assert "n2" in warning and "n3" not in warning
    cluster.resume("n2")
    assert run("config", "set", "w", "1").code == 0  # n3 alone may now hold a write.
    wait_until(lambda: run("scan").code == 0, "an ordinary scan")
    assert run("watch", "--initial", "--for", "1ms").code == 3
