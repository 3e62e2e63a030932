"""Tests that loads, restores and bulk deletes wait out a flush backlog, and nothing else."""

import math
import random
from contextlib import suppress
from types import SimpleNamespace

import pytest

from kvctl.client import Batch
from kvctl.transfer.backup import write_backup
from kvctl.transfer.formats.reader_types import LoadedRecord
from kvctl.transfer.restore import Restorer
from kvctl.transfer.writes import backpressure
from kvctl.transfer.writes.backpressure import WAIT_MAX_S, Backpressure
from kvctl.transfer.writes.bulk_delete import delete_keys, delete_scanned
from kvctl.transfer.writes.load_tally import LoadTally
from kvctl.transfer.writes.loader import Loader
from kvctl_node.errors import IndeterminateError, OverloadedError
from tests.scenarios.requests.slow_disks import SlowDisks, contents, draw_records, plain_records

pytestmark = pytest.mark.slow


@pytest.fixture
def disks(monkeypatch):
    disks = SlowDisks(monkeypatch)
    with disks.driver:
        yield disks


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


def test_a_bulk_delete_waits_for_fewer_syncs_than_an_ordinary_batch(disks):
    contexts = dict.fromkeys(b"k%d" % number for number in range(600))
    for host in disks.cluster.hosts.values():
        host.storage.commit_delay_s = 0.05

    def virtual_duration_s(waiting):
        began_s = disks.driver.monotonic()
        assert not delete_keys(disks.client, contexts, {}, waiting)
        return disks.driver.monotonic() - began_s

    assert virtual_duration_s(disks.backpressure()) < virtual_duration_s(None) * 2 / 3
