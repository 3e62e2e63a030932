"""Tests that no width of the screen cuts a number, and that the check would notice."""

import pytest

from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.node_rows import format_count
from kvctl.dashboard.widgets.wrapped_text import TextPane
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, run_dashboard, shown_in
from tests.dashboard.search.cut_numbers import cut_numbers, every_moment, every_width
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


@pytest.mark.parametrize("peak", [410, 99_999, 1_234_567])
def test_a_drained_queue_shows_its_whole_peak(peak: int) -> None:
    full = node_response("n1", NOW_MS - 500, hints=[{"target": "n3", "count": peak}])

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("4")
        await dashboard.observe(node_response("n1", NOW_MS, hints=[]))
        assert f"peak {format_count(peak)}" in dashboard.text

    run_dashboard(scenario, *all_up(), full, size=(80, 24))


def test_a_line_of_text_drops_a_number_that_it_would_cut() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        pane = TextPane()
        await dashboard.app.query_one("#bottom").mount(pane)
        for padding, ending in ((66, " 1,239 pending"), (73, " 1,239…"), (74, "x …"), (78, "x …")):
            pane.show(f"{'x' * padding} 1,239 pending")
            await dashboard.settle()
            assert dashboard.lines[-1].endswith(ending)

    run_dashboard(scenario, *all_up(), size=(80, 24))


@pytest.mark.ci
def test_every_page_throughout_a_recovery() -> None:
    check(run_steps(Case("replay", "recovery"), every_moment))


@pytest.mark.long
@pytest.mark.parametrize(
    ("target", "start"), [("lab", "dead-nodes"), ("lab", "long-names"), ("replay", "recovery")]
)
def test_every_page_at_every_width(target: str, start: str) -> None:
    check(run_steps(Case(target, start), every_width))
