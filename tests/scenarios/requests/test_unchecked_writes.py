"""Tests of sloppy overwrites that a flush backlog keeps from checking R primary replicas."""

import math
import random
from collections import Counter

import pytest

from kvctl.transfer.formats.reader_types import LoadedRecord
from kvctl.transfer.writes import backpressure
from kvctl.transfer.writes.bulk_delete import delete_keys
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import IndeterminateError
from tests.scenarios.requests.bulk_search import Case, run_case
from tests.scenarios.requests.slow_disks import SlowDisks, contents

pytestmark = pytest.mark.slow

KEYS = 6


class StalePrimary(SlowDisks):
    """Five nodes, and some keys whose first primary has missed the value that the others hold."""

    def __init__(self, monkeypatch, quorum=None):
        super().__init__(monkeypatch, 5, quorum)

    def prepare(self, *, kills_third):
        owners_of = self.client.describe().owners_of
        candidates = {f"k{number}": owners_of(b"k%d" % number) for number in range(500)}
        owners = Counter(candidates.values()).most_common(1)[0][0]
        self.keys = [key for key in candidates if candidates[key] == owners][:KEYS]
        self.stale, self.second, self.third = owners
        storage = self.cluster.hosts[self.stale].storage
        storage.full = True
        for key in self.keys:
            self.client.put(key, b"old", via=self.second)
        self.cluster.run_for(1)
        storage.full = False
        if kills_third:
            self.cluster.kill(self.third)
            self.cluster.run_for(6)

    def load_keys(self, *values):
        return self.load([LoadedRecord(key, values) for key in self.keys])

    def contents_after_recovery(self):
        if self.third not in self.cluster.running():
            self.cluster.start(self.third)
        self.cluster.rules.clear()  # Deliver hints.
        return contents(self.settled_results())


@pytest.fixture
def disks(monkeypatch):
    disks = StalePrimary(monkeypatch)
    with disks.driver:
        disks.prepare(kills_third=True)
        yield disks


@pytest.mark.parametrize("values", [[b"new"], [b"one", b"two"]])
def test_a_load_replaces_the_value_that_only_a_backlogged_primary_holds(disks, values):
    disks.add_backlog([disks.second], 0, 1)
    assert disks.load_keys(*values) == {"loaded": KEYS}
    assert disks.contents_after_recovery() == dict.fromkeys(disks.keys, values)


def test_a_load_repeats_batched_puts_if_w_is_less_than_r(monkeypatch):
    disks = StalePrimary(monkeypatch, QuorumConfig(3, 3, 1))
    with disks.driver:
        disks.prepare(kills_third=False)
        disks.add_backlog([disks.second, disks.third], 0, 1)
        assert disks.load_keys(b"new") == {"loaded": KEYS}
        assert disks.contents_after_recovery() == {key: [b"new"] for key in disks.keys}


def test_a_plain_bulk_delete_removes_the_value_that_only_a_backlogged_primary_holds(disks):
    disks.add_backlog([disks.second], 0, 1)
    contexts = dict.fromkeys(key.encode() for key in disks.keys)
    assert delete_keys(disks.client, contexts, {}, disks.backpressure()) == {}
    assert disks.contents_after_recovery() == {}


def test_the_outcome_is_unknown_if_the_backlog_does_not_end(disks, monkeypatch):
    monkeypatch.setattr(backpressure, "POLL_INTERVAL_S", 5)
    monkeypatch.setattr(backpressure, "WAIT_MAX_S", 10)
    disks.add_backlog([disks.second], 0, math.inf)
    assert disks.load_keys(b"new") == {"indeterminate": KEYS}
    key = disks.keys[0].encode()
    error = delete_keys(disks.client, {key: None}, {}, disks.backpressure())[key]
    assert isinstance(error, IndeterminateError) and disks.second in error.message


def test_a_full_disk_is_not_awaited(disks):
    disks.cluster.hosts[disks.second].storage.full = True
    assert disks.load_keys(b"new") == {"loaded": KEYS}
    assert not disks.notices


def test_a_single_put_succeeds_despite_the_backlog(disks):
    disks.add_backlog([disks.second], 0, math.inf)
    assert disks.second not in disks.client.put(disks.keys[0], b"new").acked


@pytest.mark.parametrize("position", ["second", "fallback"])
def test_a_backlog_is_not_awaited_if_no_further_primary_is_needed(monkeypatch, position):
    disks = StalePrimary(monkeypatch)
    with disks.driver:
        disks.prepare(kills_third=position == "fallback")
        fallbacks = set(disks.cluster.hosts) - {disks.stale, disks.second, disks.third}
        disks.add_backlog([disks.second] if position == "second" else fallbacks, 0, math.inf)
        assert disks.load_keys(b"new") == {"loaded": KEYS}
        assert not disks.notices


@pytest.mark.sample(every=20)
@pytest.mark.parametrize("seed", range(60))
def test_a_load_replaces_the_versions_that_a_replica_has_missed(seed, monkeypatch, tmp_path):
    rng = random.Random(seed)
    fault, layout = rng.choice([("down", "5 nodes"), ("down", "N=5"), ("none", "R=3 W=1")])
    run_case(Case("load", fault, layout, "sloppy", is_stale=True), rng, monkeypatch, tmp_path)
