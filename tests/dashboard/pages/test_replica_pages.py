"""Tests for the hints page, and for table sorting."""

import pytest

from kvctl.analysis.cluster_view.observation import NodeResponse
from kvctl.dashboard.widgets.sorted_table import SortedTable, sort_value
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS, no_response, node_response


def hint_queue_response(at_ms: int, *, held: bool) -> NodeResponse:
    """Return n4's status with a draining hint queue for n3."""
    count = 80 if at_ms < 2800 else 40
    hints = {"target": "n3", "count": count, "oldest_ms": 8000, "delivered": 80 - count}
    return node_response("n4", BEGAN_MS + at_ms, hints=[{**hints, "held": held}])


def test_hints_page_pushes_holds_and_releases_and_estimates_drain_time() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("4")

        def cells() -> list[str]:
            return [cell.text for cell in dashboard.app.page.table.rows[0].cells]

        assert cells()[2:8] == ["delivering", "40", "0B", "8.0s", "80.0", "0.5s"]
        await dashboard.observe(no_response("n3", BEGAN_MS + 3050))
        assert cells()[2:8] == ["target down", "40", "0B", "8.0s", "-", "-"]
        await dashboard.play(
            ("f", ("push_hints", "n4"), "blocked: no response from n3  [kvctl handoff n4]"),
            ("enter h", ("hold_hints", True), "kvctl hints hold"),
            ("U", ("hold_hints", False), "kvctl hints release"),
        )
        await dashboard.observe(hint_queue_response(3100, held=True))
        await dashboard.play(
            ("f", None, "hint delivery is paused"),
            ("enter r", ("hold_hints", False), "resumed hint delivery"),
            ("enter R", ("start", "n3"), "started n3"),
        )
        await dashboard.observe(node_response("n4", BEGAN_MS + 3200))
        assert cells()[2:8] == ["empty", "0", "-", "-", "-", "-"]

    observations = [
        node_response("n3", BEGAN_MS + 2500),
        hint_queue_response(2500, held=False),
        hint_queue_response(3000, held=False),
    ]
    run_dashboard(scenario, *busy_cluster(), *observations)


@pytest.mark.ci
def test_table_sorts_by_the_o_key_and_by_heading_clicks() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        table = dashboard.app.query_one("#nodes", SortedTable)
        x = table.spans[5].start + 2
        await dashboard.pilot.click("#nodes", offset=(x, 1))
        for keys, heading, order in (
            ((), " KEYS▼ ", "n4 n1 n2 n3 n5"),  # Descending first.
            (("O",), " KEYS▲ ", "n1 n2 n3 n5 n4"),
            (("o", "o"), " KEYS ", "n1 n2 n3 n4 n5"),
            (("o",), " NODE▲ ", "n1 n2 n3 n4 n5"),
        ):
            await dashboard.press(*keys)
            assert " ".join(row.key for row in table.rows) == order
            assert heading in dashboard.text

    run_dashboard(scenario, *busy_cluster(), node_response("n4", BEGAN_MS + 2500, keys=2000))


@pytest.mark.parametrize(
    "cells",
    [
        ["-", "0", "9", "120", "12k"],
        ["<1s", "5.2s", "99s", "2m", "3h"],
        ["0.9ms", "12.0ms", "1s"],
        ["900B", "1.2K", "48M", "1.0G"],
        ["n1", "n2", "n10"],
        ["n1-n2", "n2-n3", "n2-n10", "n10-n11"],
        ["not run", "7s ago", "failed 9s ago", "10s ago", "2m ago"],
        ["-", "30 keys 7s ago", "1 key 10s ago"],
        ["equal", "unknown", "unreachable 7s", "unreachable >10s"],
    ],
)
def test_cells_sort_by_value_instead_of_by_text(cells: list[str]) -> None:
    assert sorted(values := [sort_value(cell) for cell in cells]) == values


@pytest.mark.slow
def test_undo_does_not_end_a_pause_of_hint_delivery_that_began_elsewhere() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(
            (":hints hold", ("hold_hints", True), "paused hint delivery"),
            ("U", None, "nothing to undo"),
        )

    run_dashboard(scenario, *busy_cluster(), hint_queue_response(3000, held=True))
