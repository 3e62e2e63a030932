"""Tests of loads, restores and bulk deletes during which nodes have backlogs and also fail.

The rule is that exit code 0 means that each key ends as the input says. To search further seeds,
run `python -m tests.scenarios.requests.test_bulk_outages FIRST COUNT`.
"""

import random
import sys
import traceback
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import Mock

import pytest

from kvctl.cli.commands.delete_prefix import PrefixDeletion
from kvctl.cli.render.load_summary import load_exit_code
from kvctl.client.results import stored_object
from kvctl.errors import ExitCode, exit_code_of
from kvctl.transfer.backup import write_backup
from kvctl.transfer.formats.reader_types import LoadedRecord
from kvctl.transfer.restore import Restorer
from kvctl.transfer.writes.bulk_delete import delete_scanned
from kvctl_node.causality.dvvset import ValueType
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import StoreError
from kvctl_node.protocol.peer_messages import ReplicaPut
from tests.scenarios.requests.slow_disks import SlowDisks, contents, draw_records, plain_records

pytestmark = pytest.mark.slow

RECORDS = 30
FAULTS = ("none", "down", "kill", "kill", "pause", "partition")
"""A node that is "down" has failed well before the command starts."""


@pytest.fixture
def disks(monkeypatch):
    disks = SlowDisks(monkeypatch)
    with disks.driver:
        yield disks


def expected_after(records):
    return {record.key: sorted(record.versions) for record in records}


def prepare_load(disks, rng, directory):
    """Return a function that runs the command, and the contents that exit code 0 promises."""
    records = draw_records(rng, RECORDS)
    earlier = rng.choice([[], records, draw_records(rng, RECORDS)])
    disks.load(earlier)

    def run():
        loader = disks.loader()
        disks.load(records, loader)
        return load_exit_code(loader.tally)

    return run, expected_after(earlier + records)


def back_up_other_cluster(records, directory):
    with pytest.MonkeyPatch.context() as patch:
        source = SlowDisks(patch)
        with source.driver:
            source.load(records)
            write_backup(source.client, "source", directory, r="all")


def prepare_restore(disks, rng, directory):
    records = draw_records(rng, RECORDS)
    back_up_other_cluster(records, directory)
    saved = expected_after(records)
    existing = [record for record in draw_records(rng, RECORDS) if record.key in saved]
    disks.load(rng.choice([[], existing + plain_records(8)]))

    def run():
        restorer = Restorer(disks.client, Mock(), disks.backpressure())
        restorer.restore(directory, replace=True)
        return load_exit_code(restorer.tally)

    return run, saved


def prepare_delete(disks, rng, directory):
    # An indeterminate delete of a lock is not repeated, so few seeds with locks would succeed.
    has_locks = rng.random() < 0.2
    disks.load(
        [record for record in draw_records(rng, RECORDS) if has_locks or "lock" not in record.key]
    )

    def run():
        deletion = PrefixDeletion(disks.client, {}, disks.backpressure(), has_contexts=True)
        deletion.run(disks.client.scan(keys_only=True), Mock())
        return ExitCode.DONE if deletion.error is None else exit_code_of(deletion.error)

    return run, {}


COMMANDS = {"load": prepare_load, "restore": prepare_restore, "delete": prepare_delete}


def schedule_fault(disks, rng, fault):
    """Make one node fail. Return functions that cancel a future fault, and end an active one."""
    cluster, name = disks.cluster, rng.choice(sorted(disks.cluster.hosts))
    begin, end = {
        "none": (Mock(), Mock()),
        "down": (cluster.kill, cluster.start),
        "kill": (cluster.kill, cluster.start),
        "pause": (cluster.pause, cluster.resume),
        "partition": (lambda name: cluster.isolate([name]), lambda name: cluster.heal()),
    }[fault]
    steps = [end, begin]

    def advance_to(remaining):
        while len(steps) > remaining:
            steps.pop()(name)

    def cancel():
        if len(steps) == 2:
            steps.clear()

    if fault == "down":
        advance_to(1)
        cluster.run_for(6)
    else:
        after_s = rng.uniform(0, rng.choice([0.02, 0.3]))
        cluster.time.after(after_s, lambda: advance_to(1))
        cluster.time.after(after_s + rng.choice([0.05, 3, 1000]), lambda: advance_to(0))
    return cancel, lambda: advance_to(0)


def has_overwrite_without_read_quorum(disks):
    """Return whether a sloppy quorum acknowledged an overwrite that only one primary had seen.

    Such a write can miss the current version, whichever client sends it.
    """
    replies = [put.reply for put in disks.client.remembered if put.overwrites and put.reply]
    return any(reply.hinted and len(reply.acked) - len(reply.hinted) < 2 for reply in replies)


def run_seed(seed, monkeypatch, directory):
    """Run and check one seed. Return its command, its fault and the exit code."""
    rng = random.Random(seed)
    command = rng.choice(["load", "load", "restore", "delete"])
    fault = rng.choice(FAULTS)
    nodes, mode = rng.choice([3, 3, 5]), rng.choice(["strict", "sloppy"])
    disks = SlowDisks(monkeypatch, nodes, QuorumConfig(3, 2, 2, mode))
    disks.cluster.rules.clear()  # Deliver hints.
    with disks.driver:
        run, expected = COMMANDS[command](disks, rng, directory)
        cancel_fault, end_fault = schedule_fault(disks, rng, fault)
        disks.add_backlog(rng.sample(sorted(disks.cluster.hosts), nodes - 1), 0, rng.random() / 4)
        disks.add_random_backlogs(rng)
        disks.client.remember(100_000)
        try:
            code = run()
        except StoreError as error:
            code = exit_code_of(error)
        if code == ExitCode.DONE and not has_overwrite_without_read_quorum(disks):
            cancel_fault()
            if fault in ("none", "down", "kill"):  # A write quorum outlives one node.
                assert contents_without_a_node(disks, rng) == expected
            end_fault()
            assert contents(disks.settled_results()) == expected
            if fault in ("none", "down"):
                assert not keys_with_concurrent_tombstones(disks)
    if fault in ("none", "down") and command != "delete":
        assert code == ExitCode.DONE, "no node has failed during the command"
    return command, fault, int(code)


def keys_with_concurrent_tombstones(disks):
    """Return the keys for which a write can miss a tombstone, and then conflict with it."""
    keys = {record.key for record in disks.written if "lock" not in record.key}
    stored = {key: stored_object(disks.client.get(key, r="all")) for key in sorted(keys)}
    return [key for key in stored if stored[key].deleted and len(stored[key].siblings) > 1]


def contents_without_a_node(disks, rng):
    """Return the contents as seen without the node that is down, or else without a random one."""
    cluster = disks.cluster
    if len(cluster.running()) < len(cluster.hosts):
        return contents(disks.client.scan())
    cluster.kill(name := rng.choice(cluster.running()))
    seen = contents(disks.client.scan())
    cluster.start(name)
    return seen


@pytest.mark.sample(every=40, ci=[str(seed) for seed in range(1, 12)])
@pytest.mark.parametrize("seed", range(120))
def test_exit_code_0_means_that_each_key_ends_as_the_input_says(seed, monkeypatch, tmp_path):
    run_seed(seed, monkeypatch, tmp_path)


@pytest.mark.parametrize("seed", [40236, 41551], ids=["load", "restore"])
def test_a_first_attempt_on_a_former_fallback_node_stays_indeterminate(seed, monkeypatch, tmp_path):
    assert run_seed(seed, monkeypatch, tmp_path)[-1] == ExitCode.INDETERMINATE


@pytest.mark.parametrize("seed", [50505, 50670], ids=["load", "restore"])
def test_a_first_attempt_that_was_forwarded_to_a_primary_is_replaced(seed, monkeypatch, tmp_path):
    assert run_seed(seed, monkeypatch, tmp_path)[-1] == ExitCode.DONE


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


def test_a_restore_keeps_its_first_attempt_only_once_a_write_quorum_holds_it(backup, disks):
    disks.add_backlog(["n2", "n3"], 0, 1)
    backpressure = disks.backpressure()
    read_replicas, backlogs_s = backpressure.read_replicas, [1]

    def read_during_next_backlog(keys):
        disks.add_backlog(["n2", "n3"], 0, backlogs_s.pop() if backlogs_s else 0)
        return read_replicas(keys)

    backpressure.read_replicas = read_during_next_backlog
    restorer = Restorer(disks.client, Mock(), backpressure)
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


def test_a_delete_is_repeated_even_if_its_first_attempt_cannot_be_read(disks):
    disks.load(plain_records(3))
    results = list(disks.client.scan())
    disks.add_backlog(["n2", "n3"], 0, 1)
    backpressure = disks.backpressure()
    failed_read = Mock(error=StoreError("too few replicas"))
    backpressure.read_replicas = lambda keys, repair: dict.fromkeys(keys, failed_read)
    assert delete_scanned(disks.client, results, backpressure=backpressure) == 3
    assert disks.settled_results() == []


def search(seeds):
    """Run the seeds, print those that fail and a count of each outcome, and return an exit code."""
    outcomes, has_failed = Counter(), False
    for seed in seeds:
        with pytest.MonkeyPatch.context() as patch, TemporaryDirectory() as scratch:
            try:
                outcomes[run_seed(seed, patch, Path(scratch))] += 1
            except (AssertionError, StoreError):
                has_failed = True
                print(f"seed {seed}: {traceback.format_exc(limit=-1)}", flush=True)
    for (command, fault, code), count in sorted(outcomes.items()):
        print(f"{command}, fault {fault}, exit code {code}: {count}")
    return int(has_failed)


if __name__ == "__main__":
    first, count = map(int, sys.argv[1:])
    sys.exit(search(range(first, first + count)))
