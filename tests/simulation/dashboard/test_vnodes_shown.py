"""Seeded runs that compare the vnodes page's model with the topologies that the nodes agreed on.

Nodes join, leave, change capacity and lose their disks, with and without data centers. A node with
a new disk stays cut off for a while, and the dashboard is reopened at random moments.
"""

import random
from collections.abc import Callable, Sequence
from itertools import count

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.client.routing import REJECTIONS_MAX
from kvctl.dashboard.feeds.cluster_reporter import ClusterReporter
from kvctl.dashboard.model.range_map import RangeRole, range_roles
from kvctl.extensions.lab.tui.cluster_view import node_observations
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.client_messages import ClientDescribe, Description
from kvctl_node.topology.cluster_map import ClusterMap, Phase
from tests.support.held_change import hold_change
from tests.support.observed_cluster import ObservedCluster

pytestmark = pytest.mark.slow

Rows = tuple[frozenset[str], ...]
REPLICA_ROLES = (RangeRole.REPLICATED, RangeRole.GAINED)
POLLS_MAX = 600


def as_sets(rows: Sequence[Sequence[str]]) -> Rows:
    return tuple(map(frozenset, rows))


def true_roles(node: str, before: Rows, after: Rows) -> list[RangeRole]:
    roles = {
        (True, True): RangeRole.REPLICATED,
        (False, True): RangeRole.GAINED,
        (True, False): RangeRole.LOST,
        (False, False): RangeRole.OTHER,
    }
    return [roles[node in old, node in new] for old, new in zip(before, after, strict=True)]


class Viewer:
    """A dashboard that was just opened, which polls the nodes in random order."""

    def __init__(self, cluster: ObservedCluster, rng: random.Random) -> None:
        self.view = ClusterView()
        self._cluster, self._rng = cluster, rng
        self._reporter = ClusterReporter(lambda: cluster.wall_ms)

    def observe(self, observation: Observation) -> None:
        self.view = reduce(self.view, observation)

    def poll(self, check: Callable[[], None]) -> None:
        """Poll every node, and call `check` after each step."""
        cluster = self._cluster
        self._reporter.on_config(self, cluster.config, resets=0)
        check()
        for name in self._rng.sample(cluster.running(), len(cluster.running())):
            cluster.replies.pop(0, None)
            cluster.send(name, ClientDescribe(0))
            if isinstance(reply := cluster.await_reply(0), Description):
                self._reporter.on_description(self, reply)
            self.observe(next(seen for seen in node_observations(cluster) if seen.node == name))
            check()


class WatchedRun:
    """Random membership changes that spare n1, whose topology log is therefore the truth."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.dcs = self.rng.choice(("", "aaaabbbb"))
        self.cluster = ObservedCluster(5, dc=self.dcs, partitions=16, seed=seed)
        self.viewer = Viewer(self.cluster, self.rng)
        self.new_names = (f"new{number}" for number in count())
        self.agreed: set[Rows] = set()
        self.stable = as_sets(self.topology.old.rows)
        """The replicas after the latest completed change."""
        self.earlier = [self.stable]
        """The replicas before each change that the viewer may still be showing."""

    @property
    def topology(self) -> ClusterMap:
        return self.cluster.node("n1").parts.consensus.topology_log.newest

    def check_frame(self) -> None:
        """Assert that the page shows agreed replicas, and compares them with an agreed ring."""
        self.agreed.update(as_sets(placement.rows) for placement in self.topology.write_placements)
        view, now_ms = self.viewer.view, self.cluster.wall_ms
        roles = {name: range_roles(view, name, now_ms) for name in self.cluster.hosts}
        if not roles["n1"]:
            return
        shown = tuple(
            frozenset(name for name in roles if roles[name][index] in REPLICA_ROLES)
            for index in range(len(self.stable))
        )
        assert shown in self.agreed, "the page shows a ring that the cluster never had"
        if view.ring_change is not None:
            assert as_sets(view.ring_change.before.owners) in self.earlier
        for name, node_roles in roles.items():
            for index, role in enumerate(node_roles):
                if role is RangeRole.INCOMING:
                    assert any(name in rows[index] for rows in self.agreed)

    def watch(self, is_done: Callable[[], bool] = lambda: True) -> None:
        """Poll until `is_done`, and then twice more."""
        for _ in range(POLLS_MAX):
            if is_done():
                break
            self.poll()
        assert is_done()
        self.poll()
        self.poll()

    def poll(self) -> None:
        self.cluster.run_for(self.rng.choice((0.01, 0.3)))
        self.viewer.poll(self.check_frame)

    def watch_while_cut_off(self, name: str) -> None:
        self.cluster.isolate({name})
        if self.rng.random() < 0.5:
            self.viewer = Viewer(self.cluster, self.rng)
        self.watch()
        self.cluster.heal()
        self.cluster.run_for(5.0)
        self.watch()

    def add(self) -> None:
        name = next(self.new_names)
        member = self.cluster.add_host(name, self.rng.choice(self.dcs) if self.dcs else "")
        self.watch_while_cut_off(name)
        self.rebalance(add=[member])

    def remove(self) -> None:
        cluster, members = self.cluster, self.topology.members
        dcs = [member.dc for member in members]
        spare = [member.name for member in members if dcs.count(member.dc) > 3]
        if spare := [name for name in spare if name != "n1"]:
            name = self.rng.choice(spare)
            self.rebalance(remove=[name])
            cluster.kill(name)
            cluster.hosts[name].retired = True
            nodes = tuple(spec for spec in cluster.config.nodes if spec.name != name)
            cluster.config = replace(cluster.config, nodes=nodes)
            self.watch()

    def reweight(self) -> None:
        member = self.rng.choice(self.topology.members)
        self.rebalance(capacities={member.name: 2 * member.capacity})

    def wipe(self) -> None:
        name = self.rng.choice([name for name in self.cluster.running() if name != "n1"])
        self.cluster.kill(name)
        self.cluster.wipe(name)
        self.cluster.start(name)
        self.watch_while_cut_off(name)

    def rebalance(self, **change: object) -> None:
        """Make a change, and assert that every node's marks are exactly what has moved."""
        cluster, before = self.cluster, self.stable
        self.earlier.append(before)
        cluster.config = replace(cluster.config, members_changed=True)
        cluster.change_members("n1", **change)
        self.watch()
        self.watch(lambda: not self.topology.is_changing)
        self.stable = as_sets(self.topology.old.rows)
        if self.stable != before:
            for name in cluster.running():
                shown = range_roles(self.viewer.view, name, cluster.wall_ms)
                assert shown == true_roles(name, before, self.stable), name


@pytest.mark.sample("8", "20")
@pytest.mark.parametrize("seed", range(40))
def test_the_marks_are_the_ranges_that_moved(seed: int) -> None:
    run = WatchedRun(seed)
    run.watch()
    steps = [run.add, run.remove, run.reweight, run.wipe]
    for step in run.rng.sample(steps, len(steps)):
        step()


def test_a_client_does_not_get_the_ring_that_a_joining_node_computed() -> None:
    cluster = ObservedCluster(4)
    agreed = cluster.ring
    cluster.add_host("a1")
    cluster.isolate({"a1"})
    with Driver(cluster, seed=0) as driver:
        client = driver.client("client")
        with pytest.raises(UnavailableError):
            client.describe(via="a1")
        for _ in range(2 * len(cluster.hosts)):
            assert client.describe().ring == agreed


def test_a_client_gets_the_ring_however_many_nodes_have_not_learned_it() -> None:
    cluster = ObservedCluster(1, n=1, r=1, w=1, partitions=16)
    agreed = cluster.ring
    joining = {f"a{number}" for number in range(2 * REJECTIONS_MAX)}
    for name in sorted(joining):
        cluster.add_host(name)
    cluster.isolate(joining)
    with Driver(cluster, seed=0) as driver:
        for number in range(10):
            assert driver.client(f"client{number}").describe().ring == agreed


def test_a_range_that_has_arrived_is_incoming_until_reads_switch_over() -> None:
    cluster = ObservedCluster(3, partitions=16)
    hold_change(cluster, Phase.PENDING, add=[cluster.add_host("n4")])
    assert cluster.run_until(lambda: not cluster.poll().changes["n4"].lacking)
    planned = cluster.node("n1").parts.consensus.topology_log.newest.new.rows
    expected = [RangeRole.INCOMING if "n4" in row else RangeRole.OTHER for row in planned]
    assert RangeRole.INCOMING in expected
    assert range_roles(cluster.view, "n4", cluster.wall_ms) == expected
