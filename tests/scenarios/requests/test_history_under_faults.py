"""Tests that the history in `kvctl why` claims no more than the events show."""

import pytest
from msgspec.structs import replace

from kvctl.analysis.keys.history_text import describe_write, history_entries
from kvctl.analysis.keys.key_history import trace_history
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import PutKind
from kvctl_node.protocol.peer_messages import ReplicaPut
from tests.scenarios.requests.test_key_events import key_events
from tests.scenarios.requests.test_sloppy_quorum import key_owned_by
from tests.scenarios.responses import context_token, failure_kind, values


def last_write(cluster: SimulatedCluster, key: str = "k") -> str:
    return describe_write(trace_history(key_events(cluster, key))[-1])


def drop_puts_from(cluster: SimulatedCluster, node: str) -> None:
    cluster.tap = lambda sender, _, message: not (sender == node and type(message) is ReplicaPut)


def test_writes_that_missed_each_other_are_not_said_to_have_overlapped() -> None:
    cluster = SimulatedCluster(3, r=1, w=1)
    drop_puts_from(cluster, "n1")
    cluster.put("n1", "k", "one")
    cluster.run_for(0.5)
    cluster.put("n2", "k", "two")
    assert "or n2 read stale replicas." in last_write(cluster)


def test_a_write_that_lacked_only_its_read_quorum_is_not_said_to_lack_acks() -> None:
    cluster = SimulatedCluster(3, r=3, w=1)
    cluster.pause("n3")
    assert failure_kind(cluster.put("n1", "k", "v")) == FailureKind.INDETERMINATE
    assert last_write(cluster).endswith("acked by n1 and n2; the client got an unknown outcome.")


def test_a_fallback_that_read_a_quorum_is_not_said_to_have_missed_it() -> None:
    cluster = SimulatedCluster(4, r=2, w=1, mode="sloppy")
    key = key_owned_by(cluster, "n1", "n2", "n3")
    cluster.isolate(["n3"])
    cluster.run_for(5)
    cluster.put("n3", key, "one")
    cluster.put("n4", key, "two", w=3)
    text = last_write(cluster, key)
    assert "n4 could not reach n3." in text
    assert "enough primary replicas" not in text


def test_an_expired_version_is_not_said_to_remain_as_a_sibling() -> None:
    cluster = SimulatedCluster(3)
    cluster.run_for(3)  # The nodes must first agree that all of them support expiry.
    cluster.put("n1", "k", "one", expires_ms=cluster.wall_ms + 500)
    cluster.run_for(1)
    cluster.put("n1", "k", "two", kind=PutKind.BLIND)
    assert values(cluster.get("n1", "k")) == ["two"]
    assert "had not seen n1:1" in last_write(cluster) and "sibling" not in last_write(cluster)


def test_a_context_is_not_called_stale_because_its_write_finished_last() -> None:
    cluster = SimulatedCluster(3)
    first = cluster.put("n1", "k", "one", w=3)
    cluster.network.quality["n1", "n3"] = LinkQuality(delay_s=0.5)
    context = context_token(cluster, "k", first)
    slow = cluster.put_request("k", "two", kind=PutKind.CONTEXT, context=context, w=3)
    cluster.send("n1", slow)
    cluster.run_for(0.1)
    cluster.put("n2", "k", "three", kind=PutKind.BLIND)
    cluster.await_reply(slow.id)
    events = [replace(event, at_ms=index) for index, event in enumerate(key_events(cluster, "k"))]
    text = describe_write(trace_history(events)[-1])
    assert "had not seen n2:1, because the client's context lacked it." in text


def test_a_write_is_listed_after_the_one_it_replaced_although_its_clock_is_behind() -> None:
    cluster = SimulatedCluster(3)
    cluster.put("n1", "k", "one", w=3)
    cluster.put("n2", "k", "two", w=3)
    clock_ms = {"n1": 9000, "n2": 1000, "n3": 9000}
    events = [replace(event, at_ms=clock_ms[event.node]) for event in key_events(cluster, "k")]
    entries = history_entries(sorted(events, key=lambda event: event.at_ms))
    assert [(at_ms, text.partition(" {")[0]) for at_ms, text in entries] == [
        (9000, "n1 wrote n1:1"),
        (1000, "n2 wrote n2:1"),
    ]


def test_a_counter_is_not_called_a_number_of_writes() -> None:
    """A coordinator that missed a version uses two counter values to replace it."""
    cluster = SimulatedCluster(3, r=3, w=1)
    drop_puts_from(cluster, "n1")
    cluster.put("n1", "k", "one", kind=PutKind.BLIND)
    cluster.put("n2", "k", "two")
    assert trace_history(key_events(cluster, "k"))[-1].write.dot == ("n2", 2)
    assert last_write(cluster).startswith("n2 wrote n2:2 ")


@pytest.mark.parametrize("kind", [PutKind.OVERWRITE, PutKind.BLIND])
def test_a_retried_write_is_listed_once(kind: PutKind) -> None:
    cluster = SimulatedCluster(3)
    for attempt in (0, 1):
        cluster.put("n1", "k", "v", kind=kind, sequence=7, attempt=attempt)
    events = key_events(cluster, "k")
    assert sum(event.kind == "key_written" for event in events) == 2
    (effect,) = trace_history(events)
    assert describe_write(effect).startswith("n1 wrote n1:1 {n1:1}, acked by ")
