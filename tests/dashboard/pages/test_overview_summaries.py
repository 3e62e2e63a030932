"""Tests for the overview's layout, and for its summaries of conflicts, hints and repairs."""

from itertools import product

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import KeyConflict, Observation
from kvctl.dashboard.model.overview_layout import (
    GOSSIP,
    NODES,
    REQUESTS,
    Space,
    TableSize,
    share_lines,
)
from kvctl.dashboard.widgets.summary_panes import ConflictSummary, HintSummary, RepairSummary
from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import (
    NOW_MS,
    Dashboard,
    FakeLookups,
    busy_cluster,
    run_dashboard,
)
from tests.dashboard.pages.readers import CART, DELETED_USER
from tests.dashboard.pages.test_faults_shown import on_screen
from tests.unit.analysis.cluster_view.scripted_cluster import NAMES, no_response, node_response

PAGES = {ConflictSummary: "conflicts", HintSummary: "hints", RepairSummary: "merkle"}


def with_siblings(count: int, at_ms: int = NOW_MS) -> Observation:
    return node_response("n1", at_ms, conflicts=count, conflicts_of={"n1,n2,n3": count})


def written_at(conflict: KeyConflict, at_ms: int) -> KeyConflict:
    versions = tuple(replace(version, written_ms=at_ms) for version in conflict.versions)
    return replace(conflict, versions=versions)


@pytest.mark.sample(every=3)
@pytest.mark.parametrize("size", [(80, 24), (120, 35), (200, 50)], ids=str)
def test_all_five_views_fit_during_a_fault_and_each_summary_opens_its_page(
    size: tuple[int, int],
) -> None:
    streaming = {"partitions": 40, "partitions_left": 30, "keys_done": 250, "keys_total": 1000}
    rebuilding = node_response("n2", NOW_MS, streaming={**streaming, "keys_per_s": 50})

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.look_up()
        assert dashboard.text.count("self") == 4, "the whole gossip matrix"
        for text in ("○ n3", "user:1 n3:2 (deleted)", "n5:1 Ada", "target down", "rebuild of n2"):
            assert on_screen(dashboard, text), dashboard.text
        assert on_screen(dashboard, "n4→n3 12" if size[0] == 80 else "n4 → n3 12")
        assert "250 of ~1,000 keys" in dashboard.text and "50 keys/s, 15s left" in dashboard.text
        for tabs, (pane, page) in enumerate(PAGES.items(), 3):
            await dashboard.press(*["tab"] * tabs, "enter")
            assert page == dashboard.app.page.NAME
            await dashboard.press("1")
            await dashboard.pilot.click(pane)
            assert page == dashboard.app.page.NAME
            await dashboard.press("escape")
        await dashboard.press("tab", "tab")
        assert on_screen(dashboard, "put user:2 n1"), "Tab reveals the requests"

    reader = FakeLookups(written_at(CART, NOW_MS - 900), written_at(DELETED_USER, NOW_MS - 100))
    observations = (*busy_cluster(), no_response("n3", NOW_MS), with_siblings(2), rebuilding)
    run_dashboard(scenario, *observations, size=size, reader=reader)


@pytest.mark.ci
def test_summaries_count_what_they_cannot_list() -> None:
    def holder(name: str) -> Observation:
        hints = [{"target": target, "count": 10} for target in NAMES[:2]]
        return node_response(name, NOW_MS, hints=hints)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.look_up()
        assert "and 7 more keys" in dashboard.text
        assert "and 20 hints in 2 more queues" in dashboard.text

    reader = FakeLookups(*(replace(CART, key=f"cart:{number}") for number in range(9)))
    observations = (*busy_cluster(), with_siblings(9), *map(holder, NAMES[2:]))
    run_dashboard(scenario, *observations, reader=reader)


@pytest.mark.ci
def test_the_overview_scans_only_if_there_are_siblings_and_reports_a_failure() -> None:
    reader = FakeLookups(CART)

    def fail() -> None:
        raise UnavailableError("no quorum")

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.look_up()
        assert not reader.queries
        await dashboard.observe(with_siblings(1))
        await dashboard.look_up()
        await dashboard.look_up()
        assert reader.queries == ["conflicts"] and "{n1:4, n2:1}" in dashboard.text
        reader.conflicts = fail
        await dashboard.observe(with_siblings(2, NOW_MS + 1))
        await dashboard.look_up()
        assert "the scan failed: no quorum" in dashboard.text and not dashboard.notice
        await dashboard.observe(with_siblings(0, NOW_MS + 2))
        assert "no keys have siblings" in dashboard.text and "cart:7" not in dashboard.text

    run_dashboard(scenario, *busy_cluster(), reader=reader)


@pytest.mark.ci
def test_the_first_frame_after_a_page_switch_is_complete(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.settle()
        before = dashboard.lines[1:]
        await dashboard.press("8")
        dashboard.app.navigator.show_page("overview")
        monkeypatch.setattr(dashboard.app.page, "paint", lambda context: None)
        await dashboard.settle()
        assert dashboard.lines[1:] == before

    run_dashboard(scenario, *busy_cluster(), no_response("n3", NOW_MS), size=(200, 50))


def test_the_panes_never_take_more_lines_than_there_are() -> None:
    tables = (NODES, GOSSIP, REQUESTS)
    for lines, nodes, focused, is_wide in product(range(4, 60), (1, 5, 100), tables, (0, 1)):
        space, size = Space(lines, lines - 24 if is_wide else None), TableSize(2 + is_wide, nodes)
        heights = share_lines(space, dict.fromkeys(tables, size), focused)
        assert sum(heights.values()) == lines and heights[focused] >= size.least
