"""Seeded runs that compare the drawn merkle page with the disks before and after each exchange.

No hint is delivered, so replicas differ until the run repairs them. Keys are written in twos that
share a Merkle leaf, and some exchanges only compare, so the figures in a row are not all equal.
"""

import re
from collections import defaultdict
from itertools import combinations

import pytest

from kvctl_node.protocol.admin_messages import MERKLE, REPAIR, REPAIR_STATUS, ComparisonRow
from kvctl_node.ring.partitioner import leaf_of, partition_of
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

Pair = tuple[str, str]
QUIET_S = 4.0
"""Long enough that no difference can be taken for a write in flight."""
COUNTS = ("RANGES", "LEAVES", "KEYS", "REPAIRED")


def leaf(key: bytes) -> tuple[int, int]:
    return partition_of(key, RANGES), leaf_of(key)


def keys_that_share_leaves() -> list[list[str]]:
    by_leaf = defaultdict(list)
    for key in (f"k{number}" for number in range(300)):
        by_leaf[leaf(key.encode())].append(key)
    return [keys for keys in by_leaf.values() if len(keys) > 1]


class RepairedRun(FaultyRun):
    """A run that records what each exchange found on the disks, and what it changed there."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, ShownCluster)
        self.pairs = [pair for pair in combinations(self.cluster.hosts, 2) if self.shared(pair)]
        self.figures: dict[Pair, dict[str, object]] = {}
        """The expected cells for each pair's latest exchange."""
        self.exchanged_ms: dict[Pair, int] = {}
        self.last_repaired: dict[Pair, int] = {}

    def shared(self, pair: Pair) -> int:
        return sum(set(pair) <= set(owners) for owners in self.cluster.ring.owners)

    def differing_keys(self, pair: Pair) -> set[bytes]:
        first, second = map(self.cluster.records, pair)
        keys = (key for key in first | second if set(pair) <= set(self.cluster.replicas(key)))
        return {key for key in keys if first.get(key) != second.get(key)}

    def is_reachable(self, pair: Pair) -> bool:
        return set(pair) <= set(self.cluster.responsive_nodes()) and pair not in self.cluster.cut

    def write(self) -> None:
        cluster, rng = self.cluster, self.rng
        for keys in rng.sample(keys_that_share_leaves(), 12):
            via = rng.choice(cluster.responsive_nodes())
            for key in keys:
                value = None if rng.random() < 0.1 else "v" * rng.randrange(2000)
                cluster.send(via, cluster.put_request(key, value, w=1))
        cluster.run_for(QUIET_S)

    def diverge_or_exchange(self, fault: str) -> None:
        """Write during a partition, or heal it and run exchanges during an outage."""
        self.cluster.heal()
        self.inject(fault)
        if fault == "partition":
            self.write()
            return
        self.cluster.watch(QUIET_S, every_s=QUIET_S)
        for index, pair in enumerate(filter(self.is_reachable, self.pairs)):
            self.exchange(pair, repairs=index % 3 == 2)

    def exchange(self, pair: Pair, *, repairs: bool) -> None:
        cluster, (initiator, peer) = self.cluster, self.rng.sample(pair, 2)
        differing = self.differing_keys(pair)
        if repairs:
            cluster.command(initiator, REPAIR, peers=[peer])
        else:
            cluster.command(initiator, MERKLE, peer=peer)
        cluster.run_for(0.3)
        rows: list[ComparisonRow] = cluster.command(initiator, REPAIR_STATUS).pairs
        report = max((row for row in rows if row.b == peer), key=lambda row: row.started_ms)
        assert report.finished
        repaired = len(differing - self.differing_keys(pair))
        counts = (self.shared(pair), len(set(map(leaf, differing))), len(differing), repaired)
        self.figures[pair] = {
            **dict(zip(COUNTS, map(str, counts), strict=True)),
            "BYTES": Rounded(report.bytes),
            "SAVED": Rounded(max(0, report.full_copy_bytes - report.bytes)),
        }
        self.exchanged_ms[pair] = report.started_ms + report.elapsed_ms
        if repaired:
            self.last_repaired[pair] = repaired
        cluster.poll()

    def check_table(self, rows: list[Cells]) -> None:
        shown = {tuple(row["PAIR"].split("-")): row for row in rows}
        states = dict.fromkeys(self.pairs, "unreachable")
        for pair in filter(self.is_reachable, self.pairs):
            states[pair] = "differs" if self.differing_keys(pair) else "equal"
        assert {pair: row["STATE"].split()[0] for pair, row in shown.items()} == states
        assert list(shown) == sorted(self.pairs, key=lambda pair: states[pair] == "equal")
        for pair, row in shown.items():
            not_run = dict.fromkeys(COUNTS, "-") | {"RANGES": str(self.shared(pair))}
            expected = self.figures.get(pair, not_run)
            assert {title: row[title] for title in expected} == expected, pair
            repaired = [self.last_repaired[pair]] if pair in self.last_repaired else []
            assert numbers(row["LAST REPAIR"]) == repaired, pair
            if pair in self.exchanged_ms:
                age_s = (self.cluster.wall_ms - self.exchanged_ms[pair]) // 1000
                assert row["LAST EXCHANGE"] == f"{age_s}s ago", pair

    def check_summary(self, text: str) -> None:
        """Check the numbers of differing pairs and ranges among the nodes that respond."""
        responsive = set(self.cluster.responsive_nodes())
        compared = [self.differing_keys(pair) for pair in self.pairs if set(pair) <= responsive]
        ranges = {partition_of(key, RANGES) for keys in compared for key in keys}
        expected = [(str(sum(map(bool, compared))), str(len(ranges)))] if ranges else []
        assert re.findall(r"(\d+) pairs? differs? in (\d+) range", text) == expected


async def check_pages(run: RepairedRun, dashboard: Dashboard) -> list[Cells]:
    """Check the merkle page with and without a filter, and the overview. Return the rows."""
    run.cluster.watch(QUIET_S, every_s=QUIET_S / 2)
    await dashboard.press("5")
    for _ in range(2):  # A difference is reported once a second check has confirmed it.
        await run.cluster.show(dashboard)
    rows = read_table(dashboard, "#pairs")
    run.check_table(rows)
    run.check_summary(str(dashboard.app.page.table.border_title))
    name = run.rng.choice(list(run.cluster.hosts))
    async with filtered(dashboard, name):
        await dashboard.look_up()
        assert read_table(dashboard, "#pairs") == [row for row in rows if name in row["PAIR"]]
    await dashboard.press("1")
    run.check_summary(read_pane(dashboard, "RepairSummary"))
    return rows


@pytest.mark.sample("0", ci=("1",))
@pytest.mark.parametrize("seed", range(6))
def test_the_merkle_page_matches_the_disks(seed: int) -> None:
    run = RepairedRun(seed)

    async def scenario(dashboard: Dashboard) -> None:
        rows = []
        run.inject("lose hints")
        run.write()
        first, second = run.rng.sample(("crash", "pause"), 2)
        for faults in rounds(seed, ["partition", first], ["partition", second]):
            for fault in faults:
                run.diverge_or_exchange(fault)
            rows += await check_pages(run, dashboard)
        assert any(row["KEYS"] != row["REPAIRED"] for row in rows)
        assert any(row["KEYS"] != row["LEAVES"] for row in rows)

    run_on_cluster(scenario, run.cluster)
