"""Tests that a key's history accounts for rebuilds, and for batches that omit the key."""

from collections.abc import Iterable

from kvctl.analysis.keys.copy_table import copy_notes
from kvctl.analysis.keys.key_log import KeyHistory, KeyLog
from kvctl.engine.key_copies import KeyCopies
from kvctl.extensions.lab.steps.admin_client import read_copies
from kvctl_node.config import RepairConfig
from kvctl_node.ports.outbox import KEYS_NAMED_MAX
from kvctl_node.protocol.admin_messages import HINTS_HOLD, REPAIR
from kvctl_node.protocol.events import KeyWritten, NodeEvent
from tests.scenarios.requests.test_sloppy_quorum import key_owned_by
from tests.support.events import typed_event
from tests.support.observed_cluster import ObservedCluster

KEYS = [f"k{number}" for number in range(KEYS_NAMED_MAX + 4)]


def history(cluster: ObservedCluster, key: str) -> str:
    log = KeyLog(key)
    for event in cluster.node_events:
        log.add(event)
    return "\n".join(text for _, text in log.entries())


def cluster_in_which_n3_missed_the_keys() -> ObservedCluster:
    cluster = ObservedCluster(3, repair=RepairConfig(compare_interval_ms=0))
    cluster.put("n1", "earlier", "value", w=3)
    cluster.isolate(["n3"])
    cluster.run_for(5)
    for key in KEYS:
        cluster.put("n1", key, "value")
        cluster.run_for(0.5)
    return cluster


def assert_every_key_is_accounted_for(cluster: ObservedCluster, verb: str) -> None:
    histories = [history(cluster, key) for key in KEYS]
    assert all(verb in text for text in histories)
    assert sum("perhaps" in text for text in histories) == len(KEYS) - KEYS_NAMED_MAX
    assert verb not in history(cluster, "earlier")


def test_a_delivery_that_omits_the_key_is_marked_as_a_gap() -> None:
    cluster = cluster_in_which_n3_missed_the_keys()
    cluster.heal()
    cluster.run_for(10)
    assert_every_key_is_accounted_for(cluster, "delivered")


def test_a_repair_that_omits_the_key_is_marked_as_a_gap() -> None:
    cluster = cluster_in_which_n3_missed_the_keys()
    cluster.command("n1", HINTS_HOLD)
    cluster.heal()
    cluster.run_for(3)
    cluster.command("n3", REPAIR)
    cluster.run_for(5)
    assert_every_key_is_accounted_for(cluster, "repaired")


def test_a_wipe_appears_only_in_the_history_of_a_key_that_the_node_held() -> None:
    cluster = ObservedCluster(3)
    cluster.put("n1", "before", "value", w=3)
    cluster.kill("n2")
    cluster.wipe("n2")
    cluster.start("n2")
    cluster.run_for(10)
    cluster.put("n1", "after", "value", w=3)
    assert "wiped" in history(cluster, "before") and "wiped" not in history(cluster, "after")


def history_of(copies: KeyCopies, events: Iterable[NodeEvent]) -> KeyHistory:
    log = KeyLog(copies.document.key)
    for event in events:
        log.add(event)
    return log.history(copies)


def test_a_history_is_incomplete_only_if_it_lacks_a_write_in_the_clock() -> None:
    cluster = ObservedCluster(3)
    for node in ("n1", "n2"):
        cluster.put(node, "k", "value", w=3)
    skipped = typed_event(0, "n9", 1, 1, "writes_skipped", {"count": 5})
    events, copies = [*cluster.node_events, skipped], read_copies(cluster, b"k")
    assert history_of(copies, events).notes == []
    events.remove(next(event for event in events if isinstance(event, KeyWritten)))
    assert "at least 5 writes" in history_of(copies, events).notes[0]


def test_a_fallback_that_writes_again_after_a_handoff_is_not_said_to_have_lost_data() -> None:
    cluster = ObservedCluster(5, mode="sloppy")
    key = key_owned_by(cluster, "n1", "n2", "n3")
    for value in ("first", "second"):
        cluster.heal()
        cluster.run_for(15)
        cluster.isolate(["n4", "n5"])
        cluster.run_for(10)
        cluster.put("n4", key, value)
    copies = read_copies(cluster, key.encode())
    history = history_of(copies, cluster.node_events)
    assert history.cause.startswith("n4:2 had not seen n4:1, because ")
    first, reason = next(text for _, text in history.entries if "wrote n4:2" in text).splitlines()
    assert first.startswith("n4 wrote n4:2 {n4:2}, acked by n4 (for ")
    assert reason == "n4 had handed off its copy, so it reported n4:1."
    assert copy_notes(copies) == [
        "n4:2 is called n4:1 on n4 and n5, because n4 is not a replica, and keeps no record after "
        "a handoff"
    ]
