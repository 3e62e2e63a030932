"""Tests that loads, restores and bulk deletes wait out a flush backlog, and nothing else."""

import math
import random
from contextlib import suppress
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from kvctl.client import Batch
from kvctl.sim.driver import Driver
from kvctl.transfer import backpressure
from kvctl.transfer.backpressure import WAIT_MAX_S, Backpressure
from kvctl.transfer.backup import write_backup
from kvctl.transfer.bulk_delete import delete_scanned
from kvctl.transfer.load_tally import LoadTally
from kvctl.transfer.loader import Loader
from kvctl.transfer.reader_types import InputEntry, LoadedRecord
from kvctl.transfer.restore import Restorer
from kvctl_node.causality.dvvset import ValueType
from kvctl_node.errors import IndeterminateError, OverloadedError
from tests.scenarios.linearizable.helpers import PaxosCluster

pytestmark = pytest.mark.slow


class SlowDisks:
    """A simulated cluster whose nodes have flush backlogs at scheduled times."""

    def __init__(self, monkeypatch):
        self.cluster = PaxosCluster(linearizable=("lock",))
        self.driver = Driver(self.cluster, 0)
        self.client = self.driver.client("user")
        self.notices = []
        self._backlogs = {name: [] for name in self.cluster.hosts}
        clock = SimpleNamespace(monotonic=self.driver.monotonic, sleep=self.driver.sleep)
        monkeypatch.setattr(backpressure, "time", clock)
        for name in self.cluster.hosts:
            self._patch_storage(name)

    def _patch_storage(self, name):
        storage, backlogs = self.cluster.hosts[name].storage, self._backlogs[name]
        stats, frozen_max = storage.stats, self.cluster.config.storage.frozen_memtables_max

        def has_backlog():
            return any(start <= self.driver.monotonic() < end for start, end in backlogs)

        def stats_with_backlog():
            now = self.driver.monotonic()
            ended = [int((now - end) * 1000) for _, end in backlogs if end <= now]
            return replace(
                stats(),
                frozen_memtables=frozen_max * has_backlog(),
                backlog_ended_ms_ago=min(ended, default=None),
            )

        storage.accepts_writes = lambda: not (storage.full or has_backlog())
        storage.stats = stats_with_backlog

    def add_backlog(self, names, after_s, duration_s):
        start = self.driver.monotonic() + after_s
        for name in names:
            self._backlogs[name].append((start, start + duration_s))

    def add_random_backlogs(self, rng):
        after_s = 0.0
        for _ in range(12):
            duration_s = rng.choice([0.004, 0.02, 0.1])
            self.add_backlog(rng.sample(sorted(self._backlogs), 2), after_s, duration_s)
            after_s += duration_s + rng.uniform(0.005, 0.04)

    def backpressure(self):
        return Backpressure(self.client, self.cluster.config, on_wait=self.notices.append)

    def loader(self):
        return Loader(LoadTally(), in_flight=8, backpressure=self.backpressure())

    def load(self, records, loader=None):
        loader = loader or self.loader()
        entries = [InputEntry(line, 1, record) for line, record in enumerate(records, 1)]
        loader.load(self.client, entries, lambda size: None)
        return {name: count for name, count in loader.tally.counts().items() if count}

    def settled_results(self):
        self.cluster.run_for(8)
        return list(self.client.scan(r="all"))


@pytest.fixture
def disks(monkeypatch):
    disks = SlowDisks(monkeypatch)
    with disks.driver:
        yield disks


def draw_records(rng):
    """Return records of every kind, in which most keys repeat."""
    records = []
    for number in range(60):
        kind, value = rng.choice(["plain", "siblings", "counter", "lock"]), b"%d" % number
        versions = (value, value + b"b", value + b"c") if kind == "siblings" else (value,)
        types = (ValueType.COUNTER,) if kind == "counter" else ()
        records.append(LoadedRecord(f"{kind}{rng.randrange(6)}", versions, (), types))
    return records


def plain_records(count):
    return [LoadedRecord(f"k{number}", (b"v",)) for number in range(count)]


def contents(results):
    return {result.text: sorted(item.value for item in result.siblings) for result in results}


seeds = pytest.mark.parametrize("seed", range(30))


@pytest.mark.sample(every=10)
@seeds
def test_a_load_ends_with_exactly_the_last_record_of_each_key(disks, seed):
    rng = random.Random(seed)
    records = draw_records(rng)
    disks.add_random_backlogs(rng)
    assert disks.load(records) == {"loaded": len(records)}
    assert len(disks.notices) == 1
    expected = {record.key: sorted(record.versions) for record in records}
    assert contents(disks.settled_results()) == expected


@pytest.mark.sample(every=15)
@seeds
def test_a_restore_reproduces_the_values_and_clocks(disks, seed, tmp_path, monkeypatch):
    rng = random.Random(seed)
    disks.load(draw_records(rng))
    original = disks.settled_results()
    write_backup(disks.client, "source", tmp_path, r="all")
    target, failures = SlowDisks(monkeypatch), []
    with target.driver:
        target.add_backlog(["n1", "n2"], 0, 0.2)
        target.add_random_backlogs(rng)
        restorer = Restorer(
            target.client, lambda *failure: failures.append(failure), target.backpressure()
        )
        restorer.restore(tmp_path, replace=False)
        restored = target.settled_results()
    assert not failures
    assert (restorer.tally.loaded, len(target.notices)) == (len(original), 1)
    assert contents(restored) == contents(original)
    for before, after in zip(original, restored, strict=True):
        if before.text.startswith(("plain", "siblings")):  # Other types get a new clock.
            assert before.siblings[0].version == after.siblings[0].version


def test_a_bulk_delete_waits(disks):
    disks.load(plain_records(20))
    results = disks.settled_results()
    disks.add_backlog(["n1", "n2"], 0, 1)
    assert delete_scanned(disks.client, results, backpressure=disks.backpressure()) == 20
    assert disks.settled_results() == []


@pytest.mark.parametrize("error_class", [OverloadedError, IndeterminateError])
def test_a_lock_is_deleted_again_only_after_a_rejection(disks, error_class, monkeypatch):
    disks.load([LoadedRecord("lock", (b"v",))])
    results, delete = disks.settled_results(), Batch.delete

    def fail_once(batch, key, **options):
        monkeypatch.setattr(Batch, "delete", delete)
        return SimpleNamespace(key=key, error=error_class("failed"))

    monkeypatch.setattr(Batch, "delete", fail_once)
    disks.add_backlog(["n1"], 0, 1)
    with suppress(IndeterminateError):
        delete_scanned(disks.client, results, backpressure=disks.backpressure())
    assert len(disks.settled_results()) == (error_class is IndeterminateError)


def test_an_interrupted_load_does_not_try_each_record_of_a_failing_key(disks):
    for name in ("n2", "n3"):
        disks.cluster.hosts[name].storage.full = True
    loader = Loader(
        LoadTally(lambda *_: loader.interrupt()), in_flight=8, backpressure=disks.backpressure()
    )
    with pytest.raises(KeyboardInterrupt):
        disks.load(plain_records(1) * 6, loader)
    assert (loader.tally.indeterminate, loader.tally.rejected) == (1, 5)


def test_a_load_waits_although_one_node_is_down(disks):
    disks.cluster.kill("n3")
    disks.cluster.run_for(6)
    disks.add_backlog(["n2"], 0, 5)
    assert disks.load(plain_records(20)) == {"loaded": 20}


@pytest.mark.parametrize("fault", ["full disks", "dead nodes", "partition"])
def test_a_backlog_is_not_awaited_if_the_writes_would_fail_anyway(disks, fault):
    for name in ("n2", "n3"):
        if fault == "full disks":
            disks.cluster.hosts[name].storage.full = True
        elif fault == "dead nodes":
            disks.cluster.kill(name)
        else:
            disks.cluster.isolate([name])
    disks.cluster.run_for(6)
    disks.add_backlog(["n1"], 0, math.inf)
    assert "loaded" not in disks.load(plain_records(5))
    assert not disks.notices


def test_an_endless_backlog_is_awaited_only_once(disks, monkeypatch):
    monkeypatch.setattr(backpressure, "POLL_INTERVAL_S", 5)
    disks.add_backlog(disks.cluster.hosts, 0, math.inf)
    began_s = disks.driver.monotonic()
    assert disks.load(plain_records(40)) == {"refused": 40}
    assert WAIT_MAX_S <= disks.driver.monotonic() - began_s < 2 * WAIT_MAX_S


def test_a_rejected_repetition_leaves_the_outcome_indeterminate(disks):
    waiting = disks.backpressure()
    disks.add_backlog(["n1"], 0, 1)
    unknown, rejections = IndeterminateError("unknown"), [OverloadedError("rejected")]
    errors = waiting.repeat({"k": unknown}, lambda keys: {"k": rejections.pop()})
    assert (errors, rejections) == ({"k": unknown}, [])


def test_an_interrupt_ends_the_wait(disks):
    disks.add_backlog(disks.cluster.hosts, 0, math.inf)
    waiting = Backpressure(disks.client, disks.cluster.config, on_wait=lambda _: loader.interrupt())
    loader = Loader(LoadTally(), in_flight=8, backpressure=waiting)
    began_s = disks.driver.monotonic()
    with pytest.raises(KeyboardInterrupt):
        disks.load(plain_records(40), loader)
    assert loader.tally.indeterminate == 0 < loader.tally.rejected < 40
    assert disks.driver.monotonic() - began_s < 1
