"""Tests that a key's history accounts for rebuilds, and for batches that omit the key."""

from kvctl.analysis.keys.key_log import KeyLog
from kvctl_node.config import RepairConfig
from kvctl_node.ports.outbox import KEYS_NAMED_MAX
from kvctl_node.protocol.admin_messages import HINTS_HOLD, REPAIR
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
    assert sum("incomplete" in text for text in histories) == len(KEYS) - KEYS_NAMED_MAX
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
