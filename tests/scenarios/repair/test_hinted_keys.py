"""Tests for the admin request that lists the head of a hint queue."""

import pytest

from kvctl.analysis.keys.hinted_keys import fetch_hinted_keys
from kvctl_node.replication.handoff import hinted_handoff
from tests.support.observed_cluster import ObservedCluster


def cluster_with_hints(*keys):
    cluster = ObservedCluster(3)
    cluster.kill("n3")
    cluster.run_for(0.1)
    for key in keys:
        cluster.put("n1", key, "v")
    return cluster


def listed(cluster, target="n3"):
    head = fetch_hinted_keys(cluster.admin, "n1", target).head
    return [row.key for row in head.keys], head.count


def test_keys_are_listed_once_in_the_order_of_delivery_until_they_are_delivered():
    cluster = cluster_with_hints("a", "b", "c", "a")
    assert listed(cluster) == ([b"b", b"c", b"a"], 3)
    assert listed(cluster, "n2") == listed(cluster, "") == ([], 0)
    cluster.start("n3")
    cluster.run_for(3)
    assert listed(cluster) == ([], 0)


@pytest.mark.parametrize(("limit", "value"), [("HINT_KEYS_MAX", 2), ("HINT_KEYS_BYTES", 4)])
def test_the_list_is_bounded_but_the_count_is_not(limit, value, monkeypatch):
    monkeypatch.setattr(hinted_handoff, limit, value)
    assert listed(cluster_with_hints("k1", "k2", "k3")) == ([b"k1", b"k2"], 3)


def test_a_silent_holder_is_not_taken_for_an_empty_queue():
    cluster = cluster_with_hints("a")
    silent = fetch_hinted_keys(cluster.admin, "n3", "n2")
    assert silent.head is None and "not responding" in silent.problem
