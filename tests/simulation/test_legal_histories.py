"""Tests that the oracle accepts rare histories that break no guarantee."""

from dataclasses import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster, expect_reply
from kvctl_node.causality.dvvset import decode_context
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.consensus_messages import MapAccepted
from tests.scenarios.membership.test_rebalance import is_stable
from tests.scenarios.repair.helpers import wipe
from tests.scenarios.responses import context_token, values
from tests.simulation.options import TIMING, draw_options
from tests.simulation.world.checked_hosts import CheckedHosts


class CheckedCluster(SimulatedCluster, CheckedHosts):
    """A scenario cluster that raises `Violation` if the oracle rejects a step."""


def assert_converges_to(cluster, value):
    cluster.heal()
    assert cluster.run_until(lambda: cluster.find_divergence() == (b"", ""))
    cluster.check_final_state()
    assert values(cluster.get("n1", "k1")) == [value]


def test_response_may_cover_every_attempt_of_a_superseded_write():
    cluster = CheckedCluster(r=1, w=1, partitions=8, timing=TIMING)
    cluster.isolate(["n1"])
    cluster.put("n1", "k1", "old", sequence=1)
    cluster.put("n2", "k1", "old", sequence=1, attempt=1)
    cluster.put("n2", "k1", "new", sequence=2)
    assert_converges_to(cluster, "new")
    done = expect_reply(cluster.put("n2", "k1", "new", sequence=2, attempt=1), PutDone)
    assert decode_context(done.context).covers("n1#1", 1)


def test_retry_may_get_a_new_dot_on_nodes_that_saw_its_first_only_in_a_context():
    cluster = CheckedCluster(partitions=8, timing=TIMING)
    cluster.isolate(["n1"])
    write = {"kind": PutKind.BLIND, "client": 2, "sequence": 1, "w": 1}
    context = context_token(cluster, "k1", cluster.put("n1", "k1", "old", **write))
    cluster.put("n2", "k1", "new", kind=PutKind.CONTEXT, context=context)
    cluster.run_for(cluster.oracle.turnaround_s + 0.1)
    assert cluster.put("n2", "k1", "old", attempt=1, **write).siblings == 2
    assert_converges_to(cluster, "new")


def test_vote_that_needs_manual_recovery_is_not_a_stalled_rebalance():
    cluster = CheckedCluster(4, partitions=8, timing=TIMING)
    cluster.tap = lambda sender, receiver, message: not isinstance(message, MapAccepted)
    cluster.change_members("n1", capacities={"n1": 2.0})
    acceptor = cluster.node("n3").parts.consensus.acceptor
    assert cluster.run_until(lambda: acceptor.vote.document)
    for name in ("n1", "n2"):
        wipe(cluster, name)
    cluster.tap = None
    assert cluster.run_until(lambda: cluster.find_divergence() == (b"", ""))
    assert acceptor.vote.document


def test_past_replicas_include_those_of_an_idle_key():
    cluster = CheckedCluster(2, partitions=8, timing=TIMING)
    joined = cluster.change_members("n1", add=[cluster.add_host("n3")])
    assert cluster.run_until(lambda: is_stable(cluster, after=joined.epoch))
    cluster.change_members("n1", remove=["n3"])
    assert cluster.run_until(lambda: "n3" not in cluster.members())
    assert cluster.all_time_replicas(b"k1") == {"n1", "n2", "n3"}


def test_epilogue_latency_leaves_time_for_a_relayed_put_that_reads_first():
    options = replace(draw_options(0), latency_s=(0.001, 1.0))
    hops = 5
    assert hops * options.healthy_latency_s[1] < options.timing.replica_timeout_ms / 1000
