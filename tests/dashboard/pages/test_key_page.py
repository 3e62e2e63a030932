"""Tests for the key page, with scripted copies, in the lab and in a replay."""

import re
from functools import reduce

import pytest
from textual.events import MouseMove

from kvctl.analysis.cluster_view.observation import ConflictScan
from kvctl.analysis.keys.key_log import KeyHistory
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.key_reports import KeyReport
from kvctl.dashboard.pages import key as key_page
from kvctl.dashboard.pages.overview import OverviewPage
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.engine.key_copies import KeyCopies, Reading
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.app import LabApp
from kvctl_node.causality.dvvset import merge_objects
from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import (
    NOW_MS,
    Dashboard,
    FakeLookups,
    busy_cluster,
    run_app,
    run_dashboard,
)
from tests.dashboard.pages.readers import CART, sample_events
from tests.dashboard.scripted_feed import ScriptedFeed
from tests.unit.analysis.cluster_view.scripted_cluster import node_response, put_observation
from tests.unit.analysis.keys.test_copy_table import compare, holds, write

pytestmark = pytest.mark.slow

JSON = b'{"user":"alice","items":["apples","bread"],"note":"at door %d","v":1}'


def with_siblings(values: list[bytes]) -> KeyCopies:
    """Return three copies that each hold all of `values` as siblings."""
    stored = reduce(merge_objects, (write(f"n{n}", value) for n, value in enumerate(values, 1)))
    return compare(*[holds(stored)] * 3)


def lookups_with(copies: KeyCopies) -> FakeLookups:
    reader = FakeLookups()
    reader.copies = copies
    return reader


async def open_key(dashboard: Dashboard, key: str = "k") -> None:
    await dashboard.press("colon")
    await dashboard.type(f"inspect {key}")
    await dashboard.look_up()


def test_every_way_leads_to_the_page_and_escape_returns() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        overview = dashboard.app.query_one(OverviewPage)
        ways = [("colon", "inspect a"), ("colon", "why a"), ("I", "a")]
        for opener, text in (*ways, ("colon", "where a"), ("w", "a")):
            await dashboard.press("2", opener)
            await dashboard.type(text)
            assert f"[{dashboard.app.view.ring.partition_of(b'a')}]" in dashboard.text, text
            await dashboard.press("escape")
            assert dashboard.app.page.NAME == "nodes"
            assert overview.located_key == ("" if (opener, text) in ways else "a")
        await dashboard.observe(node_response("n4", NOW_MS))  # Its hints might match any filter.
        for page, key in (("2", "I"), ("3", "I"), ("4", "enter")):
            await dashboard.press(page, "slash")
            await dashboard.type(f"zebra{page}")
            assert "as a key" in dashboard.notice
            await dashboard.press(key)
            assert dashboard.app.page.key == f"zebra{page}" and not dashboard.notice
        await dashboard.press("1", "slash")
        await dashboard.type("user")
        assert not dashboard.notice, "the filter matches requests"
        dashboard.app.query_one("#operations").focus()
        await dashboard.press("I")
        assert dashboard.app.page.key == "user:2"

    run_dashboard(scenario, *busy_cluster())


def test_long_values_differ_on_screen_and_a_dragged_row_is_copied_whole() -> None:
    values = [JSON % 1, JSON % 2]

    async def scenario(dashboard: Dashboard) -> None:
        await open_key(dashboard)
        assert "door 1" in dashboard.text and "door 2" in dashboard.text
        await dashboard.press(*["left"] * 6)
        at_start = dashboard.text
        await dashboard.press("right")
        assert dashboard.text != at_start
        await dashboard.press("left")
        assert dashboard.text == at_start
        assert len(set(re.findall(r'#\d \{"user"', dashboard.text))) == 2
        table = dashboard.app.page.table
        y = table.gutter.top + 1
        await dashboard.pilot.mouse_down(table, offset=(3, y))
        table.post_message(MouseMove(table, 30, y, 27, 0, 1, False, False, False))
        await dashboard.until(lambda: table.marked_rows)
        await dashboard.press("ctrl+c")
        assert values[0].decode() in dashboard.app.clipboard.split("\t")
        assert dashboard.app.return_code is None
        await dashboard.press("enter")
        assert values[0].decode() in dashboard.app.screen.query_one(WrappedText).plain

    reader = lookups_with(compare(*(holds(write(f"n{n}", v)) for n, v in enumerate(values, 1))))
    run_dashboard(scenario, *busy_cluster(), size=(80, 24), reader=reader)


def test_comparisons_stay_whole_and_beside_their_versions_at_80_columns() -> None:
    old, blind = write("n1", JSON % 1), write("n2", JSON % 2)
    newer = write("n3", JSON % 3, old)
    reader = lookups_with(compare(holds(merge_objects(old, blind)), holds(newer), holds(old)))

    async def scenario(dashboard: Dashboard) -> None:
        await open_key(dashboard)
        assert len(re.findall(r"n1:1 .*door 1.* superseded by n3:1", dashboard.text)) == 2
        assert re.search(r"n2:1 .*door 2.* concurrent with n3:1", dashboard.text)
        assert re.search(r"n3:1 .*door 3.* concurrent with n2:1", dashboard.text)
        assert "lacks n2:1" in dashboard.text

    run_dashboard(scenario, *busy_cluster(), size=(80, 24), reader=reader)


@pytest.mark.ci
def test_thirty_siblings_leave_every_node_in_view_and_scroll() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await open_key(dashboard)
        assert dashboard.text.count("(30 versions)") == 3
        seen = set()
        for _ in range(12):
            await dashboard.press("pagedown")
            seen.update(re.findall(r"item-\d+", dashboard.text))
        assert len(seen) == 30

    reader = lookups_with(with_siblings([b"item-%d" % number for number in range(30)]))
    run_dashboard(scenario, *busy_cluster(), size=(80, 24), reader=reader)


def test_only_a_changed_copy_is_highlighted_and_not_for_long(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Change the copy on n2, because the cursor always highlights the row of n1."""
    old = write("n1", b"old")
    reader = lookups_with(compare(*[holds(old)] * 3))

    async def scenario(dashboard: Dashboard) -> None:
        await open_key(dashboard)
        assert not dashboard.style_of("old").reverse
        reader.copies = compare(holds(old), holds(write("n1", b"newer", old)), holds(old))
        await dashboard.look_up()
        assert dashboard.style_of("newer").reverse and not dashboard.style_of("old").reverse
        dashboard.app.page.show_key("k")
        await dashboard.look_up()
        assert not dashboard.style_of("newer").reverse, "the first copies have not changed"
        monkeypatch.setattr(key_page, "HIGHLIGHT_S", 0.01)
        reader.copies = compare(holds(old), holds(write("n2", b"latest")), holds(old))
        await dashboard.look_up()
        await dashboard.until(lambda: not dashboard.style_of("latest").reverse)
        await dashboard.play(("down K", ("kill", "n2"), "killed n2"))
        assert dashboard.app.page.NAME == "key"

    run_dashboard(scenario, *busy_cluster(), reader=reader)


def test_unread_copies_and_an_unread_history_are_not_shown_as_absent() -> None:
    stored = write("n1", b"bread")
    reader = lookups_with(compare(holds(stored), holds(stored), Reading("paused", None, "timeout")))

    async def scenario(dashboard: Dashboard) -> None:
        def history() -> str:
            return page.query_one("#key-history").query_one(WrappedText).plain

        await open_key(dashboard)
        await dashboard.look_up()
        page = dashboard.app.page
        assert "no events" in history() and re.search("n3.*timeout", history())
        assert page.table.border_title == "copies"
        page.receive_lookup(KeyReport("k", reader.copies))
        await dashboard.settle()
        assert "no events" not in history() and "not been read" in history()
        page.receive_lookup(KeyReport("k", problem="no ring"))
        assert "no ring" in page.query_one("#key-verdict").plain, "it is painted at once"

    run_dashboard(scenario, *busy_cluster(), reader=reader)


def test_only_the_latest_request_for_the_key_prompts_a_lookup() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await open_key(dashboard)
        requested = dashboard.app.navigator.lookup_requested
        for at_ms, key in enumerate(("k", "other", "k"), NOW_MS):
            requested.clear()
            await dashboard.observe(put_observation(key, at_ms))
            assert requested.is_set() == (key == "k")

    run_dashboard(scenario, *busy_cluster(), size=(60, 16))


def test_copies_of_another_key_or_from_before_a_failure_are_not_shown() -> None:
    reader = lookups_with(with_siblings([b"bread"]))

    async def scenario(dashboard: Dashboard) -> None:
        await open_key(dashboard)
        assert "bread" in dashboard.text
        dashboard.app.page.on_lookup_failed(UnavailableError("the cluster is gone"))
        await dashboard.settle()
        assert "bread" not in dashboard.text and "the cluster is gone" in dashboard.text
        dashboard.app.action_inspect("other")
        dashboard.app.page.receive_lookup(KeyReport("k", reader.copies, history=KeyHistory()))
        await dashboard.settle()
        assert "bread" not in dashboard.text

    run_dashboard(scenario, *busy_cluster(), reader=reader)


def test_the_lab_shows_a_write_spreading_beside_its_diagram_and_takes_no_step() -> None:
    run = Run(None, ["put [b]cart [red]x --blind --via n1"])

    async def scenario(lab: Dashboard) -> None:
        await open_key(lab, "[b]cart")
        assert lab.text.count("lacks n1:1") == 2 and lab.text.count("▷") == 2
        assert len(run.history) == 1
        await lab.press("d")
        await lab.look_up()
        assert lab.text.count("lacks n1:1") == 1
        await lab.press("a")
        await lab.look_up()
        assert len(re.findall(r"\[red\]x +up to date", lab.text)) == 3 and "▷" not in lab.text
        await lab.press("v")
        assert "n1 wrote n1:1" in lab.text
        await lab.press("left")
        await lab.look_up()
        assert lab.text.count("lacks n1:1") == 1
        await lab.press("escape")
        assert "COMPARISON" not in lab.text

    run_app(scenario, LabApp(run, paints_per_s=0), (80, 24))


@pytest.mark.ci
def test_the_conflicts_page_opens_the_page_by_key_and_by_menu() -> None:
    run = Run(None, ["put k a --blind --via n1", "put k b --blind --via n2", "settle"])

    async def scenario(lab: Dashboard) -> None:
        await lab.press("3")
        await lab.look_up()
        for keys in ("I", "escape enter I"):
            await lab.press(*keys.split())
            await lab.look_up()
            assert "COMPARISON" in lab.text

    run_app(scenario, LabApp(run, paints_per_s=0))


@pytest.mark.ci
def test_a_replay_shows_the_placement_and_the_recorded_siblings_and_requests() -> None:
    feed = ScriptedFeed(*busy_cluster(), *sample_events(), ConflictScan(NOW_MS, (CART,)))
    feed.kind = FeedKind.REPLAY

    async def scenario(dashboard: Dashboard) -> None:
        await open_key(dashboard, "cart:7")
        assert "a recording does not contain" in dashboard.text
        assert len(re.findall(r"n\d +replica ", dashboard.text)) == 3
        assert r"apple\nmilk" in dashboard.text
        await dashboard.press("4")
        assert "a recording contains only counts" in dashboard.text
        await open_key(dashboard, "user:2")
        assert "n1 coordinated a put" in dashboard.text and "apple" not in dashboard.text

    run_app(scenario, KvctlApp(feed, clock=lambda: NOW_MS, paints_per_s=0))
