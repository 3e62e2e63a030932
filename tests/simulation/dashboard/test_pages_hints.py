"""Seeded runs that compare the drawn hint queues with the disks and the injected faults."""

import re

import pytest

from kvctl.dashboard.widgets.header import header_text
from tests.dashboard.dashboard_pilot import Dashboard
from tests.simulation.dashboard.faulty_run import FAULTS, NOTICE_S, FaultyRun
from tests.simulation.dashboard.shown_cluster import (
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

Queue = tuple[str, str]
"""A holder and a target."""


def pending_rows(rows: list[Cells]) -> dict[Queue, Cells]:
    return {(row["HOLDER"], row["TARGET"]): row for row in rows if row["QUEUED"] != "0"}


def check_table(run: FaultyRun, rows: list[Cells], last_seen: dict[Queue, int]) -> None:
    """Check the rows. `last_seen` has each queue's depth when its holder last responded."""
    cluster, shown, expected = run.cluster, pending_rows(rows), run.hint_queues()
    assert list(shown.values()) == rows[: len(shown)], "drained queues come last"
    assert [(queue, int(row["QUEUED"])) for queue, row in shown.items()] == sorted(
        last_seen.items()
    )
    for (holder, target), row in shown.items():
        if holder not in cluster.responsive_nodes():
            assert row["STATE"].startswith("stale") and row["OLDEST"] == "-"
            continue
        stored = cluster.hosts[holder].storage.hints.committed
        hints = [hint for (name, _), hint in stored.items() if name == target]
        assert row["STATE"] == expected[holder, target][1]
        assert row["BYTES"] == Rounded(sum(hint.hinted_key.size_bytes for hint in hints))
        oldest_ms = min(hint.since_ms for hint in hints)
        assert row["OLDEST"] == Rounded((cluster.wall_ms - oldest_ms) / 1000)
        assert (row["DRAIN/S"], row["ETA"]) == ("-", "-"), "a blocked queue has no estimate"


def check_overview(run: FaultyRun, dashboard: Dashboard, last_seen: dict[Queue, int]) -> None:
    cluster, summary = run.cluster, read_pane(dashboard, "HintSummary")
    found = re.findall(r"(n\d) → (n\d) +(\d+)", summary)
    listed = [((holder, target), int(depth)) for holder, target, depth in found]
    queues = sorted(last_seen.items())
    assert listed == queues[: len(listed)]
    if others := [depth for _, depth in queues[len(listed) :]]:
        assert numbers(summary.splitlines()[len(listed)]) == [sum(others), len(others)]
    total = sum(depth for depth, _ in run.hint_queues().values())
    is_partial = len(cluster.responsive_nodes()) < len(cluster.hosts)
    expected = [f"{total}{'+' * is_partial}"] if total else []
    # On the screen, a long verdict can take the room of the total.
    header = header_text(dashboard.app.painter.render_context, width=300).plain
    assert re.findall(r"hints (\d+\+?)", header) == expected


async def check_keys(run: FaultyRun, dashboard: Dashboard) -> None:
    """Check the keys of the first few queues against their holders' disks."""
    cluster, queues = run.cluster, list(pending_rows(read_table(dashboard, "#hint-queues")))
    await dashboard.press("home")
    for holder, target in queues[:3]:
        await dashboard.look_up()
        expected = []
        if holder in cluster.responsive_nodes():
            stored = sorted(cluster.hosts[holder].storage.hints.committed.items())
            expected = [
                hint.hinted_key.key.decode() for (name, _), hint in stored if name == target
            ]
        assert [row["KEY"] for row in read_table(dashboard, "#hint-keys")] == expected
        await dashboard.press("down")


async def check_filtered_selection(run: FaultyRun, dashboard: Dashboard) -> None:
    """Check that the details and `f` refer to the last row that a filter leaves."""
    name, rows = run.rng.choice(list(run.cluster.hosts)), read_table(dashboard, "#hint-queues")
    kept = [row for row in rows if name in (row["HOLDER"], row["TARGET"])]
    async with filtered(dashboard, name):
        shown = read_table(dashboard, "#hint-queues")
        # The sparklines share a scale, which depends on the other rows.
        assert [row | {"TREND": ""} for row in shown] == [row | {"TREND": ""} for row in kept]
        if pending := list(pending_rows(kept).items()):
            (holder, target), row = pending[-1]
            await dashboard.press("home", *["down"] * (len(pending) - 1))
            sentence = read_pane(dashboard, "#hint-queue").splitlines()[0]
            assert re.findall(r"\bn?\d+\b", sentence)[:3] == [holder, row["QUEUED"], target]
            if holder in run.cluster.responsive_nodes():
                call = None if holder in run.held else ("push_hints", holder)
                await dashboard.play(("f", call, "paused" if call is None else holder))


@pytest.mark.sample("0", ci=("1",))
@pytest.mark.parametrize("seed", range(6))
def test_the_hints_page_and_its_summaries_match_the_disks(seed: int) -> None:
    run = FaultyRun(seed, ShownCluster)
    cluster, last_seen = run.cluster, {}

    def write_during(fault: str) -> None:
        run.inject(fault)
        for _ in range(3):
            run.write()
            cluster.run_for(0.3)
        cluster.watch(NOTICE_S, every_s=NOTICE_S / 2)
        for queue in [queue for queue in last_seen if queue[0] in cluster.responsive_nodes()]:
            del last_seen[queue]
        last_seen.update({queue: depth for queue, (depth, _) in run.hint_queues().items()})

    async def scenario(dashboard: Dashboard) -> None:
        for faults in rounds(seed, ["partition", "crash"], [*run.rng.sample(FAULTS, 2), "recover"]):
            for fault in faults:
                write_during(fault)
            dashboard.app.action_show_page("overview")
            await cluster.show(dashboard)
            check_overview(run, dashboard, last_seen)
            await dashboard.press("4")
            check_table(run, read_table(dashboard, "#hint-queues"), last_seen)
            await check_keys(run, dashboard)
            await check_filtered_selection(run, dashboard)

    run_on_cluster(scenario, cluster)
