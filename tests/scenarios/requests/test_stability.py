"""Tests that an overwrite marks its record as stable only if all primaries held its predecessor."""

import pytest

from kvctl.sim.network import LinkQuality
from kvctl_node.causality.idempotency import PER_CLIENT, decode_idempotency_log
from tests.scenarios.repair.helpers import position_of, store, version


@pytest.mark.parametrize("is_batched", [False, True])
@pytest.mark.parametrize("differs", [False, True])
def test_a_report_that_arrives_after_the_response_prevents_stability(cluster, differs, is_batched):
    for number in range(PER_CLIENT):
        cluster.put("n1", "k", f"v{number}", w=3)
    cluster.run_for(3)
    if differs:
        store(cluster, "n3", "k", version(b"unknown to n1", actor="n3#1"))
    cluster.network.quality["n3", "n1"] = LinkQuality(delay_s=0.05)
    puts = [cluster.put_request(key, "last") for key in ["k", "other"][: 1 + is_batched]]
    cluster.send("n1", *puts)
    assert "n3" not in cluster.await_reply(puts[0].id).acked
    cluster.run_for(0.2)
    recent = cluster.hosts["n1"].storage.get(*position_of(cluster, "k")).recent
    log, stability = decode_idempotency_log(recent), cluster.node("n1").parts.replica.stability
    assert (stability.stable_requests(b"k", recent, log) == log.applied) is not differs
