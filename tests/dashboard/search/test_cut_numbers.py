"""Tests that no width of the screen cuts a number, and that the check would notice."""

from __future__ import annotations

import pytest

from kvctl.dashboard.widgets.fixed_table import FixedTable
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, run_dashboard, shown_in
from tests.dashboard.search.cut_numbers import cut_numbers, every_width
from tests.dashboard.search.session import Case, check, run_steps
from tests.unit.analysis.cluster_view.scripted_cluster import all_up, node_response

pytestmark = pytest.mark.slow
WITH_HINTS = (
    *all_up(),
    node_response("n1", NOW_MS, hints=47),
    node_response("n2", NOW_MS, hints=5),
)


def test_the_narrowest_table_beside_the_ring_shows_the_hints() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        lines = shown_in(dashboard, dashboard.app.page.table).splitlines()
        assert [line.split()[-1] for line in lines[:3]] == ["HINTS", "47", "5"]

    run_dashboard(scenario, *WITH_HINTS, size=(100, 30))


@pytest.mark.parametrize("has_marks", [True, False])
def test_both_edges_of_a_table_mark_a_cut_number(has_marks: bool, monkeypatch) -> None:
    if not has_marks:
        monkeypatch.setattr(FixedTable, "_mark_cut_cells", lambda _, line, style: line)

    async def scenario(dashboard: Dashboard) -> None:
        table, cut = dashboard.app.page.table, set()
        for x in range(table.max_scroll_x + 1):
            table.scroll_to(x=x, animate=False)
            await dashboard.settle()
            cut.update(cut_numbers(dashboard.app.screen))
        assert not cut if has_marks else {("47", "4"), ("5", ""), ("n1", "1")} <= cut

    run_dashboard(scenario, *WITH_HINTS, size=(40, 24))


@pytest.mark.long
@pytest.mark.parametrize("start", ["dead-nodes", "long-names"])
def test_every_page_at_every_width(start: str) -> None:
    check(run_steps(Case("lab", start), every_width))
