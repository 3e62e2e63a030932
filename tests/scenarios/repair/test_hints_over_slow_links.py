"""The timeout for a hint's acknowledgment follows the measured round trip."""

import pytest

from kvctl_node.protocol.repair_messages import HandoffAck, HandoffPut
from tests.scenarios.repair.helpers import hint_count
from tests.scenarios.requests.test_late_peers import LateCluster, hold_hints, pass_through
from tests.simulation.slow_nodes.answers import Stage, between, names

pytestmark = pytest.mark.slow


def cluster_with_held_hint(missing, stage, **options):
    """Return a cluster in `stage`, in which n1 holds a hint for the `missing` nodes."""
    cluster = LateCluster(**options)
    hold_hints(cluster)
    cluster.isolate(missing)
    cluster.run_for(4)
    cluster.client.put("k", "v", via="n1", w=2)
    cluster.heal()
    pass_through(cluster, stage)
    assert hint_count(cluster) == 1
    return cluster


def times_of_deliveries(cluster, *, lost_acks=0):
    """Deliver the hint, and return the times at which its copies arrived from n1."""
    times_s = []

    def tap(sender, _, message):
        if sender == "n1" and isinstance(message, HandoffPut):
            times_s.append(cluster.time_s)
        return not (isinstance(message, HandoffAck) and len(times_s) <= lost_acks)

    cluster.tap = tap
    cluster.node("n1").parts.handoff.set_paused(False)
    assert cluster.run_until(lambda: not hint_count(cluster), 30)
    return times_s


@pytest.mark.parametrize(
    "stage",
    [
        pytest.param(Stage(20, between(["n2"], names(3), 1.2)), id="too late"),
        pytest.param(Stage(30, between(["n2"], names(3), 2.3)), id="far too late"),
    ],
)
def test_hint_is_sent_once_across_a_link_that_is_too_late(stage):
    assert len(times_of_deliveries(cluster_with_held_hint(["n2"], stage, nodes=3))) == 1


@pytest.mark.parametrize("node", ["n1", "n2"], ids=["holder", "target"])
def test_hint_is_sent_once_although_a_disk_is_too_late(node):
    cluster = cluster_with_held_hint(["n2"], Stage(3), nodes=3)
    cluster.slow_down("disk", 2.2, node)
    assert len(times_of_deliveries(cluster)) == 1


def test_hint_for_a_data_center_may_cross_three_slow_links():
    remote = names(6)[3:]
    links = between(names(3), remote, 0.45) | between(remote, remote, 1.5)
    cluster = cluster_with_held_hint(remote, Stage(20, links), dc="aaabbb")
    assert len(times_of_deliveries(cluster)) == 1


@pytest.mark.parametrize(("delay_s", "timeout_s"), [(0.0, 2.0), (0.5, 2.0), (1.2, 4.8)])
def test_lost_acknowledgment_costs_two_round_trips_or_the_replica_timeout(delay_s, timeout_s):
    cluster = cluster_with_held_hint(["n2"], Stage(20, between(["n2"], names(3), delay_s)), nodes=3)
    first_s, second_s = times_of_deliveries(cluster, lost_acks=1)
    pause_max_s = cluster.config.timing.handoff_interval_ms / 1000 + 0.2
    assert timeout_s - 0.1 <= second_s - first_s <= timeout_s + pause_max_s
