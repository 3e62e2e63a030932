"""Tests that whatever looks like an action responds to a click, and does what it says."""

import pytest

from kvctl.analysis.cluster_view.observation import KeyConflict, SiblingVersion
from kvctl.analysis.keys.write_clock import WriteClock
from kvctl.dashboard.widgets.status_bar import PageHint, status_lines
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, FakeLookups, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import (
    all_up,
    cut_fault,
    no_response,
    node_response,
)


async def click_for_call(dashboard: Dashboard, text: str, *call: object) -> None:
    """Click `text`, and wait for the cluster to receive only `call`."""
    dashboard.cluster.calls.clear()
    await dashboard.click(text)
    await dashboard.until(lambda: "in progress" not in dashboard.notice and dashboard.cluster.calls)
    assert dashboard.cluster.calls == [call]


@pytest.mark.ci
def test_advice_about_a_node_acts_on_that_node_whichever_is_selected() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.click("? help")
        assert "About this page" in next(line for line in dashboard.lines if "│" in line[:3])
        assert "Press R" not in dashboard.text
        await click_for_call(dashboard, "`:start n2`", "start", "n2")
        await dashboard.observe(no_response("n2", NOW_MS + 1))
        await click_for_call(dashboard, ":start n2", "start", "n2")  # in the fault bar
        await dashboard.observe(no_response("n2", NOW_MS + 2))
        await dashboard.press("j", "question_mark")
        await click_for_call(dashboard, "Press R to start it", "start", "n2")

        fault = cut_fault(("n1", "n3"))
        await dashboard.observe(node_response("n1", NOW_MS + 3, faults=[fault]))
        row = next(y for y, line in enumerate(dashboard.lines) if line.endswith("H heal"))
        await dashboard.pilot.click(offset=(78, row))
        await dashboard.until(lambda: ("heal", "f1") in dashboard.cluster.calls)

    run_dashboard(scenario, *all_up(), no_response("n2", NOW_MS), size=(80, 24))


def test_advice_to_open_a_page_is_hidden_on_that_page() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        page_hint = PageHint("3", "see it")
        dashboard.app.status.show("wrote k", hint="press U to undo", page_hint=page_hint)
        await dashboard.click("press 3")
        await dashboard.until(lambda: dashboard.app.page.NAME == "conflicts")
        assert "press 3" not in dashboard.notice and "press U" in dashboard.notice
        await dashboard.press("1")
        assert "press 3" in dashboard.notice

    run_dashboard(scenario, *all_up(), size=(80, 24))


def test_menus_open_and_close_with_the_mouse() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.click("■ n3", button=3)
        await dashboard.until(lambda: "repair n3" in dashboard.text)
        await dashboard.click("esc close")
        await dashboard.until(lambda: len(dashboard.app.screen_stack) == 1)
        await dashboard.click("■ n4", times=2)
        await dashboard.until(lambda: "repair n4" in dashboard.text)
        await dashboard.pilot.click(offset=(0, 0))
        await dashboard.until(lambda: len(dashboard.app.screen_stack) == 1)

    run_dashboard(scenario, *all_up(), size=(80, 24))


@pytest.mark.ci
def test_a_sibling_is_chosen_and_kept_with_clicks_and_a_gap_in_its_clock_is_explained() -> None:
    blind = WriteClock(saw={"n1": 2}, unseen=(("n1", 1, 1),))
    versions = (
        SiblingVersion(("n1", 1), "apples", clock=WriteClock(saw={"n1": 1})),
        SiblingVersion(("n1", 2), "bread", clock=blind),
    )
    reader = FakeLookups(KeyConflict("cart", (("n1", 2),), versions))

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.look_up()
        assert "{n1:2} (n1:1 unseen)" in dashboard.text
        await dashboard.press("3")
        await dashboard.look_up()
        await dashboard.click("│bread")
        await dashboard.click("t keep n1:2")
        await dashboard.until(lambda: "keep  n1:2  bread" in dashboard.text)

    conflicts = node_response("n1", NOW_MS, conflicts=1, conflicts_of={"n1,n2,n3": 1})
    run_dashboard(scenario, *all_up(), conflicts, reader=reader, size=(160, 40))


def test_stored_data_cannot_pose_as_advice() -> None:
    def clickable_text(message: str, hint: str) -> list[str]:
        (line,) = status_lines(message, "", hint, "", width=200)
        return [line.plain[start:end] for start, end, style in line.spans if hasattr(style, "meta")]

    assert clickable_text("k: press K to win", "press U to undo") == ["press U to undo"]
    assert not clickable_text("failed", "run `kvctl get 'press K to win'`")
