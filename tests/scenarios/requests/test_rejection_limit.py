"""A rejected request goes to every primary replica, but to only a few other nodes."""

from itertools import permutations

import pytest

from kvctl.client.routing import REJECTIONS_MAX
from kvctl_node.errors import UnavailableError
from tests.scenarios.requests.test_primary_preference import DETECTION_S, Cluster

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("nodes", [6, 9])
def test_a_get_finds_the_only_primary_that_reaches_a_quorum(nodes):
    cluster = Cluster(nodes, n=6, r=4, w=3, mode="strict")
    hub = cluster.primaries[-1]
    cluster.cut.update(
        link for link in permutations(cluster.hosts, 2)
        if hub not in link or not {*link} <= {*cluster.primaries}
    )  # fmt: skip
    cluster.run_for(DETECTION_S)
    clients = [cluster.client, *(cluster.driver.client(f"new {number}") for number in range(20))]
    assert {client.get(cluster.key).coordinator for client in clients} == {hub}


def test_paused_primaries_do_not_hold_up_a_rejected_write():
    cluster = Cluster(12, mode="strict")
    for node in cluster.primaries[1:]:
        cluster.pause(node)
    cluster.run_for(DETECTION_S)
    for number in range(10):
        cluster.puts.clear()
        began_s = cluster.time_s
        with pytest.raises(UnavailableError, match="write quorum not met"):
            cluster.driver.client(f"new {number}").put(cluster.key, "new")
        assert cluster.time_s - began_s < 1.5
        assert len({node for node, _ in cluster.puts} - {*cluster.primaries}) <= REJECTIONS_MAX
