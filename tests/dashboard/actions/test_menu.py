"""Tests for the menu that Enter opens, and for cursor selection."""

import pytest

from kvctl.analysis.cluster_view.observation import KeyConflict, SiblingVersion
from kvctl.dashboard.node_queries import LogLine
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.processes.discovery import GRACE_S
from tests.dashboard.dashboard_pilot import (
    NOW_MS,
    Dashboard,
    FakeLookups,
    busy_cluster,
    run_dashboard,
)
from tests.dashboard.pages.readers import sample_events
from tests.unit.analysis.cluster_view.scripted_cluster import all_up, put_observation


def test_enter_opens_an_action_menu_that_accepts_letters_and_clicks() -> None:
    versions = (SiblingVersion(("n1", 4), "a"), SiblingVersion(("n2", 2), "b"))
    reader = FakeLookups(KeyConflict("cart", (("n1", 4), ("n2", 2)), versions))

    async def scenario(dashboard: Dashboard) -> None:
        table = dashboard.app.query_one("#nodes", FixedTable)
        for key, node in (("j", "n2"), ("G", "n5"), ("k", "n4"), ("g", "n1")):
            await dashboard.press(key)
            assert table.cursor_key == node, "vi keys should move the cursor"
        assert (
            dashboard.notice == "the k key moves the cursor up; press K (uppercase) to kill a node"
        )
        await dashboard.play(*((key, None, f"press {key.upper()} (uppercase)") for key in "xurpa"))
        await dashboard.play(("2 h 1", None, "on the hints page"))  # The overview uses `h`.

        await dashboard.press("j", "enter")
        assert "K    kill n2                         kvctl kill n2" in dashboard.text
        await dashboard.play(("K", ("kill", "n2"), "killed n2"))
        await dashboard.press("enter")
        assert "R    start n2" in dashboard.text and "K    kill n2" not in dashboard.text
        await dashboard.press("j", "k", "enter")
        assert (dashboard.app.page.NAME, dashboard.app.page.selected_node) == ("nodes", "n2")
        await dashboard.press("enter")
        await dashboard.pilot.click("Choices", offset=(2, 1))
        await dashboard.until(lambda: dashboard.app.page.NAME == "logs")
        await dashboard.press("3")
        await dashboard.look_up()
        await dashboard.press("enter", "t")
        await dashboard.until(lambda: "drop  n2:2  b" in dashboard.text)
        await dashboard.press("escape", "4")
        await dashboard.play(("enter f", ("push_hints", "n4"), "12 hints pending"))

    run_dashboard(scenario, *busy_cluster(), reader=reader)


@pytest.mark.ci
@pytest.mark.sample(every=3)
@pytest.mark.parametrize(("key", "screens"), [("enter", 2), ("escape", 1), ("slash", 1)])
def test_a_key_that_arrives_with_enter_reaches_the_page_below_the_menu(
    key: str, screens: int
) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("enter")
        await dashboard.burst("enter", key)
        assert len(dashboard.app.screen_stack) == screens

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.ci
def test_menu_shows_truncated_text_and_hides_actions_when_read_only() -> None:
    long_line = "2026-12-24T08:49:02.858Z INFO " + " ".join(f"word{number}" for number in range(90))
    reader = FakeLookups()
    reader.lines = [LogLine("n1", 1, "2026-12-24T08:49:02.858Z", long_line)]

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("7")
        await dashboard.look_up()
        assert "word89" not in dashboard.text
        await dashboard.press("enter", *"jjjjjjjjjjjj")
        assert "word89" in dashboard.text
        await dashboard.press("escape", "1", "enter")
        assert "show the log of n1" in dashboard.text
        assert "kill n1" not in dashboard.text and "decommission" not in dashboard.text
        await dashboard.press("escape", "tab", "tab", "enter")
        assert "n4 was the fallback node for n3." in dashboard.text
        await dashboard.press("w")
        assert "range " in dashboard.text

    run_dashboard(scenario, *busy_cluster(), reader=reader, size=(80, 24), read_only=True)


@pytest.mark.ci
def test_cursor_follows_new_requests_until_the_user_moves_it() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.observe(
            *(put_observation(f"key{number}", NOW_MS + number) for number in range(30))
        )
        table = dashboard.app.query_one("#operations", FixedTable)
        assert table.scroll_offset.y == 0 and "put key29" in dashboard.text, "the newest is first"
        await dashboard.press("tab", "tab", "down")
        chosen = table.cursor_key
        await dashboard.observe(put_observation("key30", NOW_MS + 30))
        assert table.cursor_key == chosen

    run_dashboard(scenario, *all_up())


@pytest.mark.ci
def test_the_menu_of_an_event_acts_on_the_node_that_the_event_is_about() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("6")
        await dashboard.play(("enter P", ("pause", "n1"), "paused n1"))
        await dashboard.play(("enter P", ("resume", "n1"), "resumed n1"))

    # In the last of these events, n4 marks n1 down.
    run_dashboard(scenario, *all_up(), *sample_events())


def test_keys_of_the_node_menu_also_work_outside_it() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("j")
        for key, name in (("l", "logs"), ("d", "nodes")):
            await dashboard.press(key)
            assert (dashboard.app.page.NAME, dashboard.app.page.cursor_node) == (name, "n2")
        await dashboard.play(("S", ("stop", "n2", {"grace_s": GRACE_S}), "stopped n2"))

    run_dashboard(scenario, *busy_cluster())
