"""Seeded runs that compare the drawn node table, gossip matrix and ring with the nodes."""

import re
from itertools import combinations
from statistics import median_low

import pytest

from kvctl_node.causality.dvvset import decode_object
from kvctl_node.membership.member import member_id
from tests.dashboard.dashboard_pilot import Dashboard
from tests.simulation.dashboard.faulty_run import FaultyRun
from tests.simulation.dashboard.shown_cluster import (
    RANGES,
    Cells,
    Rounded,
    ShownCluster,
    filtered,
    numbers,
    read_pane,
    read_table,
    rounds,
    run_on_cluster,
)

pytestmark = pytest.mark.slow

DETECTION_S = 8.0
PHI_SHOWN_MAX = 99
FILTERS = {"partition": "SIDE a", "crash": "down", "pause": "N2"}
"""The faults, each with a filter to try after it."""


def write_keys(run: FaultyRun) -> None:
    cluster, rng = run.cluster, run.rng
    for _ in range(20):
        value = None if rng.random() < 0.2 else "v"
        request = cluster.put_request(f"k{rng.randrange(40)}", value, w=1)
        cluster.send(rng.choice(cluster.responsive_nodes()), request)
        cluster.run_for(0.01)


def count_vnodes(cluster: ShownCluster, name: str) -> int:
    ring = cluster.node(cluster.responsive_nodes()[0]).parts.ring
    return sum(name in ring.preference_list(index).primaries for index in range(RANGES))


def stored_counts(cluster: ShownCluster, name: str) -> Cells:
    live = sum(not decode_object(content).deleted for content in cluster.records(name).values())
    return {"KEYS": str(live), "HINTS": str(len(cluster.hosts[name].storage.hints.committed))}


def check_node_table(cluster: ShownCluster, rows: list[Cells], counts: dict[str, Cells]) -> None:
    """Check the rows against `counts`, which holds what each node stored when it last responded."""
    assert [row["NODE"] for row in rows] == list(cluster.hosts)
    states = {row["NODE"]: row["STATE"].split()[1:] for row in rows}
    for row, (name, host) in zip(rows, cluster.hosts.items(), strict=True):
        assert states[name][0] == ("paused" if host.paused else "up" if host.node else "down")
        assert row["OWNS"] == Rounded(count_vnodes(cluster, name) / (3 * RANGES))
        assert {title: row[title] for title in counts[name]} == counts[name], name
    for first, second in combinations(cluster.responsive_nodes(), 2):
        assert (states[first] != states[second]) == ((first, second) in cluster.cut)


def check_liveness(cluster: ShownCluster, rows: list[Cells]) -> None:
    responsive = cluster.responsive_nodes()
    assert [row["OBSERVER"].split()[0] for row in rows] == list(cluster.hosts)
    for row, observer in zip(rows, cluster.hosts, strict=True):
        if observer not in responsive:
            assert not any(re.search(r"\d", row[member]) for member in cluster.hosts)
            continue
        now_s = cluster.host_time(cluster.hosts[observer]).monotonic_s
        for member, watch in cluster.node(observer).parts.membership.detector.members.items():
            state, age = row[member].split()
            assert (state, age) == (watch.belief.value, Rounded(now_s - watch.fresh_s))
            is_reachable = member in responsive and (member, observer) not in cluster.cut
            assert (state == "up") == is_reachable


def check_counters(cluster: ShownCluster, rows: list[Cells]) -> None:
    for row, observer in zip(rows, cluster.hosts, strict=True):
        shown = {member: numbers(row[member])[:1] for member in cluster.hosts}
        if observer not in cluster.responsive_nodes():
            assert not any(shown.values())
            continue
        gossip = cluster.node(observer).parts.membership.gossip
        known = {**gossip.members, gossip.own.id: gossip.own}
        assert shown == {name: [known[member_id(name)].heartbeat] for name in cluster.hosts}


def check_suspicion(cluster: ShownCluster, rows: list[Cells]) -> None:
    """Check that PHI is the median among the node's side, or among all if it has no such peers."""
    responsive = cluster.responsive_nodes()
    for row, name in zip(rows, cluster.hosts, strict=True):
        peers = [peer for peer in responsive if peer != name]
        side = [peer for peer in peers if name in responsive and (name, peer) not in cluster.cut]
        phis = []
        for peer in side or peers:
            watch = cluster.node(peer).parts.membership.detector.members[name]
            phis.append(watch.phi.phi(cluster.host_time(cluster.hosts[peer]).monotonic_s))
        assert row["PHI"] == Rounded(min(median_low(phis), PHI_SHOWN_MAX)), name


async def check_filter(dashboard: Dashboard, text: str) -> None:
    """Check that a filter leaves the same nodes in the node table and in the gossip matrix."""
    rows = read_table(dashboard, "#nodes")
    kept = [row for row in rows if text.lower() in f"{row['NODE']} {row['STATE']}".lower()]
    async with filtered(dashboard, text):
        assert read_table(dashboard, "#nodes") == kept
        observers = [row["OBSERVER"].split()[0] for row in read_table(dashboard, "#gossip")]
        assert observers == [row["NODE"] for row in kept]


@pytest.mark.sample("0", ci=("1",))
@pytest.mark.parametrize("seed", range(6))
def test_the_node_table_and_the_gossip_matrix_match_the_nodes(seed: int) -> None:
    run = FaultyRun(seed, ShownCluster)
    cluster = run.cluster
    counts = {name: stored_counts(cluster, name) for name in cluster.hosts}

    async def scenario(dashboard: Dashboard) -> None:
        for faults in rounds(seed, run.rng.sample(tuple(FILTERS), 3), ["recover"]):
            for fault in faults:
                run.inject(fault)
                for host in cluster.hosts.values():
                    host.storage.full = False
                write_keys(run)
                cluster.watch(DETECTION_S, every_s=DETECTION_S / 2)
                for name in cluster.responsive_nodes():
                    counts[name] = stored_counts(cluster, name)
            await cluster.show(dashboard)
            check_node_table(cluster, read_table(dashboard, "#nodes"), counts)
            check_liveness(cluster, read_table(dashboard, "#gossip"))
            await dashboard.press("h")
            check_counters(cluster, read_table(dashboard, "#gossip"))
            await dashboard.press("h", "2")
            check_node_table(cluster, read_table(dashboard, "#node-list"), counts)
            check_suspicion(cluster, read_table(dashboard, "#node-list"))
            await dashboard.press("1")
            if fault in FILTERS:
                await check_filter(dashboard, FILTERS[fault])

    run_on_cluster(scenario, cluster)


@pytest.mark.ci
@pytest.mark.sample("0", "1")
@pytest.mark.parametrize("seed", range(6))
def test_the_vnodes_page_matches_the_ring_before_and_after_a_rebalance(seed: int) -> None:
    run = FaultyRun(seed, ShownCluster)
    cluster = run.cluster
    capacities = {spec.name: spec.capacity for spec in cluster.config.nodes}

    def ranges_by_node() -> dict[str, set[int]]:
        owners = cluster.node(cluster.responsive_nodes()[0]).parts.ring.map.owners
        return {name: {i for i in range(RANGES) if name in owners[i]} for name in cluster.hosts}

    async def check(dashboard: Dashboard, before: dict[str, set[int]]) -> None:
        await cluster.show(dashboard)
        await dashboard.press("home")
        rows, after = read_table(dashboard, "#vnode-counts"), ranges_by_node()
        assert [row["NODE"] for row in rows] == list(after)
        for row, name in zip(rows, after, strict=True):
            old, new = before[name], after[name]
            assert float(row["CAPACITY"]) == capacities[name]
            assert (int(row["VNODES"]), int(row["CHANGE"] or 0)) == (len(new), len(new) - len(old))
            roles = (old & new, new - old, old - new, set(range(RANGES)) - old - new)
            legend = read_pane(dashboard, "#range-legend")
            assert re.findall(r"(\d+) ranges? ", legend) == [str(len(r)) for r in roles if r]
            assert set(re.findall(r"\bn\d\b", legend)) == {name}
            await dashboard.press("down")

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("v")
        before = ranges_by_node()
        await check(dashboard, before)
        smallest = min(capacities, key=capacities.get)
        capacities[smallest] = 4.0
        cluster.resize(smallest, capacities[smallest])
        assert ranges_by_node() != before
        run.inject(run.rng.choice(("crash", "pause", "partition")))
        await check(dashboard, before)
        rows = {row["NODE"]: row for row in read_table(dashboard, "#vnode-counts")}
        async with filtered(dashboard, smallest):
            assert read_table(dashboard, "#vnode-counts") == [rows[smallest]]

    run_on_cluster(scenario, cluster)
