"""Seeded runs that compare the conflicts page with the writes, and its actions with the disks.

Every write is blind and reaches all replicas, so a key has one sibling for each write to it.
"""

import base64
import re
from typing import NamedTuple

import pytest

from kvctl_node.causality.dvvset import decode_object
from tests.dashboard.dashboard_pilot import Dashboard
from tests.simulation.dashboard.faulty_run import NOTICE_S, FaultyRun
from tests.simulation.dashboard.shown_cluster import (
    Cells,
    Rounded,
    ShownCluster,
    filtered,
    read_pane,
    read_table,
    run_on_cluster,
)

pytestmark = pytest.mark.slow

GROUPS = ("cart", "user")
KINDS = ("single", "text", "deleted", "binary", "counter", "set")
"""The kinds of key. Each has one write that is typical of it, and text in its other writes."""
MERGEABLE = ("text", "deleted")
WRITE_S = 0.02
"""Long enough for a write to reach every replica."""


class Write(NamedTuple):
    dot: str
    value: bytes | None
    label: str
    """The value as the page should show it."""
    at_ms: int


class ConflictedRun(FaultyRun):
    """A run that starts with every kind of key in each group, and up to four siblings per key."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, ShownCluster)
        self.writes: dict[str, list[Write]] = {
            f"{group}-{kind}": [] for group in GROUPS for kind in sorted(KINDS)
        }
        totals = {key: 1 if "single" in key else self.rng.randint(2, 4) for key in self.writes}
        for step in range(max(totals.values())):
            for key in self.writes:
                if step < totals[key]:
                    self._write(key, is_last=step == totals[key] - 1)
            self.cluster.run_for(1.5)
        self.conflicts = [key for key in self.writes if totals[key] > 1]

    def _write(self, key: str, *, is_last: bool) -> None:
        cluster, earlier, kind = self.cluster, self.writes[key], key.split("-")[1]
        via, at_ms = self.rng.choice(cluster.replicas(key.encode())), cluster.wall_ms
        label = f"v{len(earlier)}.{self.rng.randrange(1000)}"
        value = label.encode()
        with cluster.connect() as client:
            if kind == "counter" and not earlier:
                label = f"counter {client.increment(key, self.rng.randint(5, 99), via=via).total}"
            elif kind == "set" and not earlier:
                client.set_add(key, label, via=via)
                label = f"set {{{label}}}"
            elif kind == "deleted" and is_last:
                client.delete(key, via=via, blind=True)
                value, label = None, "(deleted)"
            else:
                if kind == "binary" and is_last:
                    value = b"\xff" + value
                    label = base64.b64encode(value).decode()
                client.put(key, value, via=via, blind=True)
        counter = 1 + sum(write.dot.startswith(via) for write in earlier)
        earlier.append(Write(f"{via}:{counter}", value, label, at_ms))
        cluster.run_for(WRITE_S)

    def stored(self) -> dict[str, list[bytes | None]]:
        """Return each key's sibling values, on which the responding replicas must agree."""
        cluster, values = self.cluster, {}
        cluster.run_for(0.1)
        disks = {name: cluster.records(name) for name in cluster.responsive_nodes()}
        for key in map(str.encode, self.writes):
            [content] = {disks[name][key] for name in cluster.replicas(key) if name in disks}
            values[key.decode()] = [sibling.value for sibling in decode_object(content).siblings]
        return values

    def has_read_quorum(self, key: str) -> bool:
        """Return whether every responding node can reach a read quorum of the key's replicas."""
        cluster = self.cluster
        replicas = set(cluster.replicas(key.encode())) & set(cluster.responsive_nodes())
        return all(
            sum((name, replica) not in cluster.cut for replica in replicas) >= cluster.quorum.r
            for name in cluster.responsive_nodes()
        )

    def is_ordered(self, key: str) -> bool:
        """Return whether the newest sibling is known. Counters and sets have no timestamp."""
        coordinators = {write.dot.split(":")[0] for write in self.writes[key]}
        return len(coordinators) == 1 or not key.endswith(("counter", "set"))

    def check_row(self, row: Cells, scanned_ms: int) -> None:
        writes = self.writes[row["KEY"]]
        assert row["SIBLINGS"] == str(len(writes))
        age = Rounded((scanned_ms - writes[-1].at_ms) / 1000, tolerance=WRITE_S)
        if not self.is_ordered(row["KEY"]):
            assert row["NEWEST"] == "-"
        else:  # A scan without a quorum may return the siblings without their timestamps.
            assert row["NEWEST"] in ([age] if self.has_read_quorum(row["KEY"]) else [age, "-"])
        versions = [f"{write.dot}={write.label}" for write in sorted(writes)]
        assert row["DOTS AND VALUES"].split("  ") == versions


def listed_keys(dashboard: Dashboard, *, only_marked: bool = False) -> list[str]:
    rows = read_table(dashboard, "#conflict-keys")
    return [row["KEY"] for row in rows if row[""] or not only_marked]


def keys_in_dialog(dashboard: Dashboard) -> list[str]:
    text = "\n".join(widget.plain for widget in dashboard.app.screen.query("WrappedText"))
    return sorted(set(re.findall(rf"\b(?:{'|'.join(GROUPS)})-\w+", text)))


@pytest.mark.ci
@pytest.mark.sample("0", "1")
@pytest.mark.parametrize("seed", range(6))
def test_the_conflicts_page_lists_each_write_as_a_sibling(seed: int) -> None:
    run = ConflictedRun(seed)
    cluster = run.cluster

    async def scenario(dashboard: Dashboard) -> None:
        await cluster.show(dashboard)
        assert re.findall(r"conflicts (\d+\+?)", dashboard.header) == [str(len(run.conflicts))]
        newest = max(run.conflicts, key=lambda key: run.writes[key][-1].at_ms)
        assert newest in read_pane(dashboard, "ConflictSummary").splitlines()[0]
        await dashboard.press("3")
        for fault in ("hold", run.rng.choice(("crash", "pause")), "partition"):
            run.inject(fault)
            cluster.watch(NOTICE_S, every_s=NOTICE_S)
            await dashboard.press("l")
            await cluster.show(dashboard)
            for row in read_table(dashboard, "#conflict-keys"):
                run.check_row(row, cluster.wall_ms)
            keys = listed_keys(dashboard)
            assert keys == [key for key in run.conflicts if key in keys or run.has_read_quorum(key)]
            assert keys == run.conflicts or read_pane(dashboard, "#scan-problem")
        text = run.rng.choice((*GROUPS, "T-", "-TEXT"))
        async with filtered(dashboard, text):
            assert listed_keys(dashboard) == [key for key in keys if text.lower() in key]

    run_on_cluster(scenario, cluster)


@pytest.mark.sample("0", ci=("1",))
@pytest.mark.parametrize("seed", range(6))
def test_a_bulk_resolution_changes_exactly_the_keys_that_it_shows(seed: int) -> None:
    run = ConflictedRun(seed)
    cluster = run.cluster
    run.inject(run.rng.choice(("crash", "pause")))
    cluster.watch(NOTICE_S, every_s=NOTICE_S)

    async def resolve(dashboard: Dashboard, key: str, results: dict[str, bytes | None]) -> None:
        expected = run.stored() | {name: [value] for name, value in results.items()}
        await dashboard.press(key)
        assert keys_in_dialog(dashboard) == sorted(results)
        await dashboard.play(("enter", None, "resolved the siblings of"))
        assert run.stored() == expected
        await cluster.show(dashboard)

    def merged(key: str) -> bytes:
        return b"\n".join(write.value for write in sorted(run.writes[key]) if write.value)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("3")
        await cluster.show(dashboard)
        for row in read_table(dashboard, "#conflict-keys"):
            run.check_row(row, cluster.wall_ms)
        first, second = run.rng.sample(GROUPS, 2)
        async with filtered(dashboard, first):
            await dashboard.press("V")
        marked = [key for key in run.conflicts if key.startswith(first)]
        assert listed_keys(dashboard, only_marked=True) == marked
        async with filtered(dashboard, f"{first}-text"):
            await dashboard.press("V")
        marked.remove(f"{first}-text")
        newest = {key: run.writes[key][-1].value for key in filter(run.is_ordered, marked)}
        await resolve(dashboard, "t", newest)
        assert listed_keys(dashboard) == [key for key in run.conflicts if key not in newest]

        await dashboard.press("V")
        assert f"{first}-text" in listed_keys(dashboard, only_marked=True)
        async with filtered(dashboard, second):
            keys = [f"{second}-{kind}" for kind in MERGEABLE]
            await resolve(dashboard, "m", {key: merged(key) for key in keys})
        assert f"{first}-text" in listed_keys(dashboard, only_marked=True)

    run_on_cluster(scenario, cluster)
