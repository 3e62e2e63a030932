"""Seeded runs that compare the hint queues in the dashboard and in `hints` with the disks.

The expected depths come from the simulated disks, and the expected reasons from the faults that the
run has injected. Neither passes through a node's status reports.
"""

from collections import Counter
from unittest.mock import Mock

import pytest

from kvctl.cluster.repair import hints_document
from kvctl.dashboard.model.hint_queues import hint_queues
from kvctl.engine.reports import ClusterStatus, build_node_status
from kvctl_node.protocol.admin_messages import HINTS
from kvctl_node.protocol.repair_messages import HandoffPut
from tests.simulation.dashboard.faulty_run import FAULTS, NOTICE_S, FaultyRun
from tests.support.observed_cluster import ObservedCluster

pytestmark = pytest.mark.slow


def check(run: FaultyRun) -> set[str]:
    """Compare the dashboard and the CLI with the disks, and return the states that appeared."""
    cluster, expected = run.cluster, run.hint_queues()
    queues = [queue for queue in hint_queues(cluster.poll()) if queue.pending]
    silent = set(cluster.hosts) - set(cluster.responsive_nodes())
    assert all((queue.state == "stale") == (queue.holder in silent) for queue in queues)
    assert expected == {
        (queue.holder, queue.target): (queue.pending, queue.state)
        for queue in queues
        if queue.holder not in silent
    }
    nodes = cluster.admin
    snapshots = nodes.status(nodes.names)
    statuses = tuple(
        build_node_status(spec, cluster.view.nodes[spec.name].state, snapshots.get(spec.name))
        for spec in cluster.config.nodes
    )
    status = ClusterStatus(cluster="c", quorum=cluster.quorum, epoch=1, nodes=statuses)
    faults = tuple(cluster.view.faults.values())
    engine = Mock(config=cluster.config, status=lambda timeout_s: status.with_details(faults, ()))
    rows = hints_document(engine, nodes.broadcast(HINTS), nodes.names).queues
    assert {(row.holder, row.target): (row.count, row.state) for row in rows} == expected
    return {queue.state for queue in queues}


def run_seed(seed: int) -> set[str]:
    run, states = FaultyRun(seed), set()
    for _ in range(8):
        run.inject(run.rng.choice(FAULTS))
        run.write()
        run.cluster.watch(NOTICE_S, every_s=NOTICE_S / 2)
        states |= check(run)
    return states


@pytest.mark.long
def test_every_queue_shows_its_depth_on_disk_and_the_fault_that_blocks_it() -> None:
    assert set().union(*map(run_seed, range(4))) == {
        *("stale", "held", "target down", "unreachable"),
        *("target full", "unacknowledged", "holder full"),
    }


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4, 40))
def test_queues_match_the_disks_for_many_seeds(seed: int) -> None:
    run_seed(seed)


def cluster_with_hints(*keys: str) -> ObservedCluster:
    """Return a cluster in which n1 holds a hint for each key, stored a second apart, for n3."""
    cluster = ObservedCluster(3)
    cluster.hosts["n3"].storage.full = True
    for key in keys:
        cluster.put("n1", key, "v")
        cluster.run_for(1.0)
    return cluster


def test_as_many_hints_are_delivered_as_were_stored_although_keys_are_overwritten() -> None:
    cluster = cluster_with_hints(*"abab")
    cluster.hosts["n3"].storage.full = False

    def overwrite_in_flight(sender: str, receiver: str, message: object) -> bool:
        if type(message) is HandoffPut:
            cluster.tap = None
            handoff, partition = cluster.node("n1").parts.handoff, cluster.ring.partition_of(b"a")
            cluster.time.after(
                0, lambda: handoff.store_hints(["n3"], partition, b"a", cluster.now, counted=False)
            )
        return True

    cluster.tap = overwrite_in_flight
    [queue] = hint_queues(cluster.poll())
    assert [(queue.pending, queue.state) for queue in hint_queues(cluster.watch(NOTICE_S))] == [
        (0, "delivered")
    ]
    totals: Counter[tuple[str, str]] = Counter()
    for event in cluster.node_events:
        for field in ("count", "writes"):
            totals[event.kind, field] += event.details().get(field, 0)
    assert totals["hint_stored", "count"] == totals["hint_delivered", "count"] == queue.pending == 2
    assert totals["hint_stored", "writes"] == 5


def test_age_of_a_queue_is_that_of_the_oldest_hint_still_pending() -> None:
    cluster = cluster_with_hints(*"aaaab")
    cluster.tap = lambda _, __, sent: not (type(sent) is HandoffPut and sent.key == b"b")
    cluster.hosts["n3"].storage.full = False
    [queue] = hint_queues(cluster.watch(2 * NOTICE_S))
    [stored] = cluster.hosts["n1"].storage.hints.queues()
    assert (queue.pending, queue.state) == (1, "unacknowledged")
    assert queue.history.latest.oldest_ms == cluster.wall_ms - stored.oldest_ms


def test_queue_of_corrupt_records_says_so() -> None:
    cluster = cluster_with_hints("a")
    cluster.watch(NOTICE_S)
    cluster.kill("n2")  # The record cannot be discarded while a replica is missing.
    cluster.corrupt_record("n1", b"a")
    cluster.tap = lambda _, __, sent: "repair_messages" not in type(sent).__module__
    cluster.hosts["n3"].storage.full = False
    [queue] = hint_queues(cluster.watch(NOTICE_S))
    assert queue.reason == "the hinted records are corrupt on n1"
