"""Tests for large clusters and small screens."""

import re

import pytest

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.ring_pane import RingPane
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import (
    cluster_observation,
    event,
    liveness_view,
    node_response,
)

THIRTY = tuple(f"n{number}" for number in range(1, 31))


def cluster_observations(names: tuple[str, ...]) -> list[Observation]:
    row = liveness_view(names, n7="down")
    responses = []
    for name in names:
        peers = {peer: {"reachable": "n7" not in (name, peer)} for peer in names if peer != name}
        responses.append(node_response(name, NOW_MS - 500, members=row, peers=peers))
    return [
        cluster_observation(names),
        *responses,
        event("n2", 1, "member_down", at_ms=NOW_MS, member="n7"),
    ]


@pytest.mark.long
def test_thirty_nodes_fit_every_screen_size() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        headings = "1 2 3 4 5 6 7 8 9 a b c d e f g h i j k l m n o p q r s t u"
        assert f"OBSERVER {headings}" in dashboard.text
        matrix = dashboard.app.query_one("#gossip", FixedTable)
        assert matrix.rows[1].cells[7].text == "○"
        await dashboard.press("tab", "end")
        assert any("│n30 " in line for line in dashboard.lines), "the last row can be reached"
        await dashboard.press("6")
        assert headings in dashboard.text and "OBSERVER" not in dashboard.text
        await dashboard.press("1", "X", "tab", "b")
        assert any(line.count("╳") == 14 for line in dashboard.lines), "rows must not wrap"
        await dashboard.press(*["up"] * 3)
        assert "n28 " in dashboard.text, "the cursor stays visible"
        await dashboard.press("escape")
        for size in ((80, 24), (40, 10)):
            await dashboard.resize(*size)
            await dashboard.press("home", "end")
            assert any(line.startswith("u=n30 ") for line in dashboard.lines)
            if size[1] > 10:
                assert "OBSERVER" in dashboard.text and "no pending hints" in dashboard.text

    run_dashboard(scenario, *cluster_observations(THIRTY))


@pytest.mark.ci
def test_ring_labels_all_twelve_nodes_at_every_screen_size() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        for size in ((120, 35), (200, 60), (80, 24)):
            await dashboard.resize(*size)
            pane = dashboard.app.query_one(RingPane)
            drawn = "".join(pane.render_line(y).text for y in range(pane.size.height))
            assert set(re.findall(r"n\d+", drawn)) == set(THIRTY[:12])

    run_dashboard(scenario, *cluster_observations(THIRTY[:12]))


def test_a_horizontal_scroll_bar_does_not_hide_the_only_row_of_the_gossip_matrix() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "│n1 A " in dashboard.text)

    run_dashboard(scenario, *cluster_observations(tuple(f"n{number}" for number in range(1, 41))))


@pytest.mark.ci
def test_twenty_nodes_are_all_listed() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(
            lambda: "│k=n20 " in dashboard.text and "no heartbeats" in dashboard.text
        )

    run_dashboard(scenario, *cluster_observations(THIRTY[:20]))


@pytest.mark.ci
def test_dialogs_are_usable_on_a_ten_line_screen() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("X", "i")
        assert "kvctl partition n1 n2,n3,n4,n5" in dashboard.text
        assert "enter apply" in dashboard.text
        await dashboard.press(*["down"] * 4)
        assert "n5 " in dashboard.text
        await dashboard.press("tab", *["up"] * 3)
        assert "n2 " in dashboard.text, "the selected link stays visible"
        await dashboard.press("escape", "D")
        await dashboard.until(lambda: "type n1 to confirm" in dashboard.text)

    run_dashboard(scenario, *busy_cluster(), size=(40, 10))


@pytest.mark.ci
def test_the_selected_node_stays_visible_when_the_terminal_shrinks() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("end")
        await dashboard.resize(80, 24)
        await dashboard.until(lambda: any(line.startswith("■ n12 ") for line in dashboard.lines))

    run_dashboard(scenario, *cluster_observations(THIRTY[:12]))


@pytest.mark.ci
def test_partition_dialog_opens_with_the_selected_node_visible() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("end", "X")
        await dashboard.until(lambda: "● n12" in dashboard.text)
        assert "Side C" in dashboard.text and "enter apply" in dashboard.text

    run_dashboard(scenario, *cluster_observations(THIRTY[:12]), size=(80, 24))


@pytest.mark.ci
def test_tab_makes_room_for_the_requests_beside_twelve_nodes_at_80_columns() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("tab", "tab")
        await dashboard.until(lambda: "press T to start traffic" in dashboard.text)

    run_dashboard(scenario, *cluster_observations(THIRTY[:12]), size=(80, 24))
