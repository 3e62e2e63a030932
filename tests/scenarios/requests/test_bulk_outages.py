"""Tests of loads, restores and bulk deletes during which nodes have backlogs and also fail."""

import random
from unittest.mock import Mock

import pytest

from kvctl.errors import ExitCode, exit_code_of
from kvctl.transfer.formats.reader_types import LoadedRecord
from kvctl.transfer.restore import Restorer
from kvctl.transfer.writes.backpressure import Backpressure
from kvctl.transfer.writes.bulk_delete import delete_scanned
from kvctl.transfer.writes.unknown_attempt import AttemptFinder
from kvctl_node.causality.dvvset import ValueType
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import StoreError
from kvctl_node.protocol.peer_messages import ReplicaPut
from tests.scenarios.requests.bulk_search import (
    DC_B,
    TWO_DCS,
    USUAL_LAYOUTS,
    Case,
    back_up_other_cluster,
    draw_case,
    expected_after,
    keys_with_concurrent_tombstones,
    run_case,
)
from tests.scenarios.requests.slow_disks import SlowDisks, contents, plain_records
from tests.support.probes import OUTDATED_SEED

pytestmark = pytest.mark.slow


@pytest.fixture
def disks(monkeypatch):
    disks = SlowDisks(monkeypatch)
    with disks.driver:
        yield disks


@pytest.mark.sample(every=40, ci=[str(seed) for seed in range(1, 12)])
@pytest.mark.parametrize("seed", range(120))
def test_exit_code_0_means_that_each_key_ends_as_the_input_says(seed, monkeypatch, tmp_path):
    rng = random.Random(seed)
    run_case(draw_case(rng), rng, monkeypatch, tmp_path)


@pytest.mark.parametrize(
    "case",
    [
        Case("load", "down", "3 nodes", "strict"),
        Case("load", "none", "-w 1, one node left", "sloppy"),
        Case("load", "none", "-w one, one node left", "sloppy"),
        Case("load", "none", "fallback nodes", "sloppy"),
        Case("load", "none", "local, other DC down", "strict"),
        Case("restore", "none", "local, other DC down", "sloppy"),
        Case("restore", "none", "N=4, two nodes left", "strict"),
    ],
    ids=lambda case: f"{case.command}: {case.layout}",
)
def test_a_backlog_is_awaited_with_no_more_nodes_than_the_writes_need(case, monkeypatch, tmp_path):
    code, disks = run_case(case, random.Random(1), monkeypatch, tmp_path)
    assert code == ExitCode.DONE and disks.notices


@pytest.mark.parametrize(("mode", "types"), [("strict", ()), ("sloppy", (ValueType.COUNTER,))])
def test_a_retry_needs_a_read_quorum_if_the_first_attempt_did(monkeypatch, mode, types):
    disks = SlowDisks(monkeypatch, quorum=QuorumConfig(mode=mode), w=1)
    with disks.driver:
        for name in ("n2", "n3"):
            disks.cluster.kill(name)
        disks.cluster.run_for(6)
        disks.add_backlog(["n1"], 0, 1)
        assert disks.load([LoadedRecord("k", (b"1",), (), types)]) == {"refused": 1}
        assert disks.notices and not disks.client.get("k", r=1).found


def test_a_rejected_record_is_repeated_although_all_of_its_primaries_are_down(monkeypatch):
    disks = SlowDisks(monkeypatch, nodes=5)
    with disks.driver:
        for name in disks.client.describe().owners_of(b"k0"):
            disks.cluster.kill(name)
        disks.cluster.run_for(6)
        disks.add_backlog(disks.cluster.hosts, 0, 1)
        assert disks.load(plain_records(1)) == {"loaded": 1}
        assert disks.notices and disks.client.get("k0").value == b"v"


def test_a_retry_does_not_read_from_the_larger_side_of_a_partition(monkeypatch):
    disks = SlowDisks(monkeypatch, 6, QuorumConfig(6, 4, 4), replicas=TWO_DCS, level="local")
    with disks.driver:
        disks.cluster.kill("n5")
        disks.cluster.isolate(DC_B)
        disks.cluster.run_for(6)
        disks.client.put("k0", b"old")
        disks.add_backlog(disks.cluster.hosts, 0, 1)
        assert disks.load(plain_records(1)) == {"loaded": 1}
        assert contents(disks.client.scan()) == {"k0": [b"v"]}


@pytest.mark.parametrize(
    ("seed", "command", "is_on_a_primary"),
    [
        (40236, "load", False),
        (41962, "restore", False),
        (50505, "load", True),
        (50670, "restore", True),
    ],
)
def test_a_first_attempt_through_another_node_stays_indeterminate_unless_a_primary_holds_it(
    seed, command, is_on_a_primary, monkeypatch, tmp_path
):
    may_have_missed, judged = AttemptFinder.may_have_missed, []

    def record(finder, result, attempt):
        judged.append((result, attempt.receivers - attempt.rejected_by, attempt.was_read))
        return may_have_missed(finder, result, attempt)

    monkeypatch.setattr(AttemptFinder, "may_have_missed", record)
    rng = random.Random(seed)
    case = draw_case(rng, USUAL_LAYOUTS)
    code, disks = run_case(case, rng, monkeypatch, tmp_path)
    ring = disks.cluster.ring
    assert case.command == command and is_on_a_primary in [
        was_read
        for result, receivers, was_read in judged
        if set(result.replied) == set(ring.owners_of(ring.partition_of(result.key)))
        and not receivers <= set(result.replied)
    ], OUTDATED_SEED
    assert code == (ExitCode.DONE if is_on_a_primary else ExitCode.INDETERMINATE)


def fail_during_wait(disks, name, fault):
    """Let only one node store writes for a second, and make it fail once the command waits."""
    disks.add_backlog(set(disks.cluster.hosts) - {name}, 0, 1)
    disks.on_wait = lambda: disks.notices or fault(name)


@pytest.mark.parametrize(("begin", "end"), [("kill", "start"), ("pause", "resume")])
def test_a_record_whose_first_attempt_is_on_a_failed_node_stays_indeterminate(disks, begin, end):
    fail_during_wait(disks, "n1", getattr(disks.cluster, begin))
    failures = []
    loader = disks.loader(lambda *failure: failures.append(failure))
    records = [LoadedRecord("k", (b"first",)), LoadedRecord("k", (b"last",))]
    assert disks.load(records, loader) == {"loaded": 1, "indeterminate": 1}
    [(line, key, error)] = failures
    assert (line, key, exit_code_of(error)) == (1, "k", ExitCode.INDETERMINATE)
    assert "kvctl repair" in error.hint
    getattr(disks.cluster, end)("n1")
    assert contents(disks.settled_results()) == {"k": [b"first", b"last"]}
    assert disks.load(records) == {"loaded": 2}
    assert contents(disks.settled_results()) == {"k": [b"last"]}


def test_an_indeterminate_record_is_still_written_to_the_remaining_nodes(disks):
    fail_during_wait(disks, "n1", disks.cluster.kill)
    records = [*plain_records(2), LoadedRecord("hits", (b"7",), (), (ValueType.COUNTER,))]
    assert disks.load([*records, LoadedRecord("lock", (b"v",))]) == {
        "loaded": 1,
        "indeterminate": 3,
    }
    assert contents(disks.client.scan()) == expected_after(records) | {"lock": [b"v"]}


def test_an_attempt_counts_although_its_node_died_before_responding(disks):
    disks.add_backlog(["n2", "n3"], 0, 6)

    def kill_coordinator(receiver, frame):
        if isinstance(frame.messages[0], ReplicaPut) and "n1" in disks.cluster.running():
            disks.cluster.time.after(0, lambda: disks.cluster.kill("n1"))
            disks.cluster.network.intercept = lambda receiver, frame: frame.sender == "n1"
        return False

    disks.cluster.network.intercept = kill_coordinator
    assert disks.load(plain_records(1)) == {"indeterminate": 1}
    assert contents(disks.client.scan()) == {"k0": [b"v"]}


def test_an_attempt_that_only_an_earlier_read_found_stays_indeterminate(monkeypatch):
    disks = SlowDisks(monkeypatch, nodes=4)
    cluster, rounds = disks.cluster, []
    read_replicas, wait_out_backlog = AttemptFinder.read_replicas, Backpressure._wait_out_backlog

    def read_during_next_backlog(*arguments):
        if not rounds:
            disks.add_backlog(cluster.hosts, 0, 1)
        rounds.append(read_replicas(*arguments))
        return rounds[-1]

    def lose_fallback_after_first_read(*arguments):
        if rounds and fallback in cluster.running():
            cluster.kill(fallback)
            cluster.heal()
            disks.driver.sleep(3)
        return wait_out_backlog(*arguments)

    monkeypatch.setattr(AttemptFinder, "read_replicas", read_during_next_backlog)
    monkeypatch.setattr(Backpressure, "_wait_out_backlog", lose_fallback_after_first_read)
    with disks.driver:
        first, *others = disks.client.describe().owners_of(b"k0")
        [fallback] = set(cluster.hosts) - {first, *others}
        cluster.isolate([first])
        cluster.run_for(6)
        disks.add_backlog(others, 0, 1)
        assert disks.load(plain_records(1)) == {"indeterminate": 1}
        assert [reads["k0"].result().found for reads in rounds] == [True, False]


def test_a_node_that_rejected_a_record_cannot_hold_its_first_attempt(disks):
    disks.cluster.isolate(["n1"])
    disks.cluster.run_for(6)
    disks.add_backlog(["n3"], 0, 1)
    records = plain_records(12)
    assert disks.load(records) == {"loaded": 12}
    disks.cluster.heal()
    assert contents(disks.settled_results()) == expected_after(records)


@pytest.fixture
def backup(tmp_path):
    back_up_other_cluster(plain_records(2), tmp_path)
    return tmp_path


def test_a_restore_is_indeterminate_if_its_first_attempt_is_on_a_dead_node(backup, disks):
    fail_during_wait(disks, "n1", disks.cluster.kill)
    restorer = Restorer(disks.client, Mock(), disks.backpressure())
    restorer.restore(backup, replace=False)
    assert (restorer.tally.loaded, restorer.tally.indeterminate) == (0, 2)
    assert contents(disks.client.scan()) == {"k0": [b"v"], "k1": [b"v"]}


def test_a_restore_repeats_the_deletes_of_the_keys_that_its_backup_lacks(backup, disks):
    disks.load(plain_records(8))
    restorer = Restorer(disks.client, Mock(), disks.backpressure())
    restorer.finish = lambda: disks.add_backlog(["n2", "n3"], 0, 1)
    assert restorer.restore(backup, replace=True) == 6
    assert disks.notices and not keys_with_concurrent_tombstones(disks)
    assert contents(disks.settled_results()) == {"k0": [b"v"], "k1": [b"v"]}


def test_a_restore_keeps_its_first_attempt_only_once_a_write_quorum_holds_it(
    backup, disks, monkeypatch
):
    disks.add_backlog(["n2", "n3"], 0, 1)
    read_replicas, backlogs_s = AttemptFinder.read_replicas, [1]

    def read_during_next_backlog(*arguments):
        disks.add_backlog(["n2", "n3"], 0, backlogs_s.pop() if backlogs_s else 0)
        return read_replicas(*arguments)

    monkeypatch.setattr(AttemptFinder, "read_replicas", read_during_next_backlog)
    restorer = Restorer(disks.client, Mock(), disks.backpressure())
    restorer.restore(backup, replace=False)
    disks.cluster.kill("n1")
    assert restorer.tally.loaded == 2
    assert contents(disks.client.scan()) == {"k0": [b"v"], "k1": [b"v"]}


def test_a_restore_keeps_its_first_attempt_although_one_node_is_down(backup, disks):
    disks.cluster.kill("n3")
    disks.cluster.run_for(6)
    disks.add_backlog(["n2"], 0, 1)
    restorer = Restorer(disks.client, Mock(), disks.backpressure())
    restorer.restore(backup, replace=False)
    assert restorer.tally.loaded == 2
    clocks = [result.siblings[0].version for result in disks.client.scan()]
    assert [[count for _, count in clock] for clock in clocks] == [[1], [1]]


def test_keys_stay_deleted_if_the_first_attempts_are_on_a_dead_node(disks):
    disks.load(plain_records(5))
    results = list(disks.client.scan())
    fail_during_wait(disks, "n1", disks.cluster.kill)
    assert delete_scanned(disks.client, results, backpressure=disks.backpressure()) == 5
    disks.cluster.start("n1")
    assert disks.settled_results() == []


@pytest.mark.parametrize("coordinator", ["n1", "n2", "n3"])
def test_a_repeated_delete_replaces_the_tombstone_of_its_first_attempt(disks, coordinator):
    disks.load(plain_records(6))
    results = list(disks.client.scan())
    disks.add_backlog(set(disks.cluster.hosts) - {coordinator}, 0, 1)
    assert delete_scanned(disks.client, results, backpressure=disks.backpressure()) == 6
    assert not keys_with_concurrent_tombstones(disks)


def test_a_repeated_delete_keeps_a_value_that_was_written_since_the_scan(disks):
    disks.load(plain_records(1))
    results = list(disks.client.scan())
    disks.client.put("k0", b"newer")
    disks.add_backlog(["n2", "n3"], 0, 1)
    delete_scanned(disks.client, results, backpressure=disks.backpressure())
    assert b"newer" in disks.client.get("k0", r="all").values


def test_a_delete_is_repeated_even_if_its_first_attempt_cannot_be_read(disks, monkeypatch):
    disks.load(plain_records(3))
    results = list(disks.client.scan())
    disks.add_backlog(["n2", "n3"], 0, 1)
    backpressure = disks.backpressure()
    failed_read = Mock(error=StoreError("too few replicas"))
    monkeypatch.setattr(
        AttemptFinder, "read_replicas", lambda _, keys: dict.fromkeys(keys, failed_read)
    )
    assert delete_scanned(disks.client, results, backpressure=backpressure) == 3
    assert disks.settled_results() == []
