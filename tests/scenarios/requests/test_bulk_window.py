"""Tests that bulk commands adapt to disks whose commits are slow."""

import pytest

from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord
from kvctl.transfer.writes.backpressure import BULK_IN_FLIGHT, PROGRESS_MAX_S, WAIT_MAX_S
from kvctl.transfer.writes.load_tally import LoadTally
from kvctl.transfer.writes.loader import Loader
from tests.scenarios.requests.slow_disks import SlowDisks, contents, plain_records

pytestmark = pytest.mark.slow


@pytest.fixture
def disks(monkeypatch):
    disks = SlowDisks(monkeypatch)
    with disks.driver:
        yield disks


def delay_commits(disks, delay_s):
    for host in disks.cluster.hosts.values():
        host.storage.commit_delay_s = delay_s


@pytest.mark.parametrize(("delay_s", "is_widened"), [(0, True), (0.4, False)])
def test_the_window_of_a_load_widens_only_on_fast_disks(disks, delay_s, is_widened):
    delay_commits(disks, delay_s)
    loader = Loader(LoadTally(), in_flight=BULK_IN_FLIGHT, backpressure=disks.backpressure())
    records = [LoadedRecord(f"k{number}", (bytes(8192),)) for number in range(1200)]
    entries = [InputEntry(line, 1, record) for line, record in enumerate(records, 1)]
    depths = []
    loader.load(disks.client, entries, lambda _: depths.append(len(depths) - loader.tally.loaded))
    assert loader.tally.loaded == len(records)
    assert max(depths[:300]) <= 256
    assert (max(depths) > 256) == is_widened


def test_a_load_repeats_the_writes_that_time_out_when_the_disks_slow_down(disks):
    disks.cluster.time.after(0.05, lambda: delay_commits(disks, 1.5))
    disks.cluster.time.after(8, lambda: delay_commits(disks, 0.3))
    records = plain_records(200)
    assert disks.load(records) == {"loaded": len(records)}
    delay_commits(disks, 0)
    assert contents(disks.settled_results()) == {record.key: [b"v"] for record in records}


@pytest.mark.parametrize(("after_s", "duration_max_s"), [(0, PROGRESS_MAX_S), (0.05, WAIT_MAX_S)])
def test_a_load_gives_up_on_disks_too_slow_for_any_write(disks, after_s, duration_max_s):
    disks.cluster.time.after(after_s, lambda: delay_commits(disks, 3))
    began_s, failed_at = disks.driver.monotonic(), []

    def on_rejection(*failure):
        failed_at.append(disks.driver.monotonic())
        loader.interrupt()

    loader = disks.loader(on_rejection)
    with pytest.raises(KeyboardInterrupt):
        disks.load(plain_records(200), loader)
    assert failed_at[0] - began_s < duration_max_s


def test_a_slow_disk_does_not_delay_the_failure_of_a_write_without_a_quorum(disks):
    def fill_disk():
        disks.cluster.hosts["n1"].storage.full = True

    disks.w = "all"
    delay_commits(disks, 0.25)
    disks.cluster.time.after(1.2, fill_disk)
    began_s = disks.driver.monotonic()
    assert 0 < disks.load(plain_records(40))["loaded"] < 40
    assert disks.driver.monotonic() - began_s < PROGRESS_MAX_S
