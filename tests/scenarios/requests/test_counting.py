"""Tests of which responses a node counts, their latency, and the events for failures."""

import pytest
from msgspec.structs import replace

from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import HEALTH_CHECK_PREFIX
from tests.support.observed_cluster import ObservedCluster


def counts(cluster: ObservedCluster) -> dict[str, tuple[int, int, int]]:
    return {
        f"{name} {operation}": (counted.ok, counted.rejected, counted.unknown)
        for name in cluster.running()
        for operation, counted in cluster.node(name).snapshot(cluster.now).requests.items()
    }


def failure_events(cluster: ObservedCluster):
    return [event for event in cluster.node_events if event.kind == "requests_failed"]


def test_absent_keys_and_invalid_requests_are_served():
    cluster = ObservedCluster()
    cluster.get("n1", "absent")
    assert cluster.put("n1", "k", "v", w=9).kind == FailureKind.INVALID
    assert counts(cluster) == {"n1 get": (1, 0, 0), "n1 put": (1, 0, 0)}
    assert not failure_events(cluster)


def test_a_forwarded_request_counts_once_and_a_redirect_does_not_count():
    cluster = ObservedCluster(4)
    partition = cluster.node("n1").parts.ring.map.partition_of(b"k")
    [via] = [name for name in cluster.hosts if not cluster.node(name).parts.ring.owns(partition)]
    assert cluster.put(via, "k", "v", may_forward=False).kind == FailureKind.NOT_OWNER
    assert cluster.put(via, "k", "v").coordinator != via
    assert counts(cluster) == {f"{via} put": (1, 0, 0)}


def test_monitoring_resized_reads_and_a_stopping_node_do_not_count():
    cluster = ObservedCluster()
    cluster.put("n2", "k", "value")
    cluster.run_for(0.1)
    cluster.get("n1", "")
    cluster.get("n1", f"{HEALTH_CHECK_PREFIX.decode()}1", lists=True)
    cluster.scan("n1", conflicts_only=True)
    cluster.describe("n1")
    bounded = replace(cluster.get_request("k"), bytes_max=1)
    cluster.send("n1", bounded)
    assert cluster.await_reply(bounded.id).size_bytes
    cluster.node("n1").drain.begin()
    assert cluster.get("n1", "k").stopping
    assert counts(cluster) == {"n2 put": (1, 0, 0)}


def test_requests_that_leave_a_batch_count_once():
    cluster = ObservedCluster(latency_s=(0.01, 0.01))
    cluster.isolate(["n1"])
    for key in "ab":  # The other replicas report these keys, which detaches their requests.
        cluster.put("n2", key, "missed by n1")
    cluster.heal()
    writes = {"a": None, "c": None, "d": "v", "e": "v", "f": "v"}
    puts = [cluster.put_request(key, value) for key, value in writes.items()]
    cluster.send("n1", *puts, *map(cluster.get_request, "bxyz"))
    cluster.run_for(1)
    served = {name: ok for name, (ok, _, _) in counts(cluster).items()}
    assert served == {"n1 del": 2, "n1 put": 3, "n1 get": 4, "n2 put": 2}
    gets = cluster.node("n1").meter.snapshot()["get"]
    assert gets.latency_sum_s == pytest.approx(4 * 0.02)


def test_failures_are_logged_once_per_second_including_the_last():
    cluster = ObservedCluster()
    cluster.kill("n2")
    cluster.kill("n3")
    failed_ms = []
    for _ in range(25):
        cluster.run_for(0.1)
        message = cluster.get("n1", "k").message
        failed_ms.append(cluster.wall_ms)
    cluster.run_for(5)
    events = failure_events(cluster)
    assert len(events) == 4
    assert events[0].at_ms == failed_ms[0]
    for fields in (event.details() for event in events):
        covered = sum(fields["first_ms"] <= at_ms <= fields["last_ms"] for at_ms in failed_ms)
        assert (fields["causes"], fields["message"]) == ({"no quorum": covered}, message)
    assert sum(event.details()["rejected"] for event in events) == 25
    assert counts(cluster) == {"n1 get": (0, 25, 0)}


def test_a_write_that_times_out_has_an_unknown_outcome():
    cluster = ObservedCluster()
    cluster.isolate(["n1"])
    cluster.put("n1", "k", "v", timeout_s=0.1)
    [event] = failure_events(cluster)
    assert (event.details()["unknown"], event.details()["cause"]) == (1, "replica timeout")
    assert counts(cluster) == {"n1 put": (0, 0, 1)}
