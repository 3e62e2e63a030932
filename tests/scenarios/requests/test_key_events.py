"""Tests for the events that nodes emit about a key, from its first write to hint delivery."""

from kvctl.analysis.keys.history_text import describe_write
from kvctl.analysis.keys.key_history import extract_writes, trace_effects
from kvctl.analysis.keys.key_log import mentions_key
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.events import NodeEvent
from tests.scenarios.requests.test_sloppy_quorum import key_owned_by
from tests.scenarios.responses import failure_kind
from tests.support.events import typed_event


def key_events(cluster: SimulatedCluster, key: str) -> list[NodeEvent]:
    """Return the events that mention the key."""
    events = [typed_event(0, node, 1, 1, kind, fields) for node, kind, fields in cluster.events]
    return [event for event in events if mentions_key(event, key)]


def test_events_cover_write_replication_hint_and_delivery() -> None:
    cluster = SimulatedCluster(5, mode="sloppy")
    key = key_owned_by(cluster, "n1", "n2", "n3")
    cluster.kill("n3")
    cluster.run_for(0.1)
    assert isinstance(cluster.put("n1", key, "v", w=3), PutDone)
    cluster.start("n3")
    assert cluster.run_until(
        lambda: any(entry[1] == "hint_delivered" for entry in cluster.events), 30
    )
    kinds = {(event.node, event.kind) for event in key_events(cluster, key)}
    [fallback] = {node for node, kind in kinds if kind == "hint_stored"}
    assert fallback in ("n4", "n5")
    assert {("n1", "key_written"), ("n2", "copy_stored"), ("n3", "copy_stored")} < kinds
    assert (fallback, "hint_delivered") in kinds


def test_events_explain_siblings_from_blind_writes() -> None:
    cluster = SimulatedCluster(3, mode="sloppy")
    cluster.put("n1", "k", "one", kind=PutKind.BLIND)
    cluster.put("n2", "k", "two", kind=PutKind.BLIND)
    cluster.put("n3", "k", "both")
    first, second, last = trace_effects(extract_writes(key_events(cluster, "k")))
    assert not first.siblings and second.siblings == (first.write,)
    assert last.replaced == (first.write, second.write)
    assert "had not seen" in describe_write(second)
    assert "siblings_settled" in {event.kind for event in key_events(cluster, "k")}


def test_events_explain_siblings_from_network_partition() -> None:
    cluster = SimulatedCluster(5, mode="sloppy")
    key = key_owned_by(cluster, "n1", "n2", "n3")
    cluster.isolate(["n1", "n2"])
    cluster.run_for(10)  # Wait until both sides have detected the partition.
    cluster.put("n1", key, "here")
    cluster.put("n3", key, "there")
    _, second = trace_effects(extract_writes(key_events(cluster, key)))
    assert "n3:1 had not seen n1:1" in describe_write(second)
    assert "n3 could not reach n1 or n2" in describe_write(second)


def test_events_explain_fallback_that_could_not_read_primaries() -> None:
    cluster = SimulatedCluster(5, mode="sloppy")
    key = key_owned_by(cluster, "n1", "n2", "n3")
    cluster.isolate(["n1", "n4"])
    cluster.run_for(10)
    cluster.put("n2", key, "one")
    cluster.put("n4", key, "two")
    _, second = trace_effects(extract_writes(key_events(cluster, key)))
    reason = "n4 could not reach n2 or n3."
    assert reason in describe_write(second)


def test_write_events_are_rate_limited() -> None:
    outbox = Outbox()
    assert sum(outbox.sample_write_event(100.0) for _ in range(1000)) == 64
    assert sum(outbox.sample_write_event(101.0) for _ in range(1000)) == 16
    assert sum(outbox.sample_write_event(200.0) for _ in range(1000)) == 64
    assert all(Outbox(write_events_per_s=0).sample_write_event(100.0) for _ in range(1000)), (
        "a rate of 0 disables the limit"
    )


def test_write_event_rate_scales_down_with_cluster_size() -> None:
    outbox = Outbox()
    outbox.scale_event_rate(48)
    assert sum(outbox.sample_write_event(100.0) for _ in range(1000)) == 64
    assert sum(outbox.sample_write_event(110.0) for _ in range(1000)) == 10


def test_rejection_names_unreachable_replicas() -> None:
    cluster = SimulatedCluster(3, mode="strict")
    cluster.kill("n2")
    cluster.kill("n3")
    cluster.run_for(0.1)
    rejection = cluster.put("n1", "k", "v")
    assert failure_kind(rejection) == FailureKind.UNAVAILABLE
    assert "n2" in rejection.message and "n3" in rejection.message
    assert "kvctl faults" in rejection.hint


def test_indeterminate_write_appears_in_key_history() -> None:
    cluster = SimulatedCluster(3, mode="strict")
    cluster.put("n1", "k", "one")
    cluster.tap = lambda sender, receiver, message: receiver != "n1"
    assert failure_kind(cluster.put("n1", "k", "two", w=2)) == FailureKind.INDETERMINATE
    first, second = trace_effects(extract_writes(key_events(cluster, "k")))
    assert second.replaced == (first.write,)
    assert "unknown outcome" in describe_write(second)
    assert "unknown outcome" not in describe_write(first)
