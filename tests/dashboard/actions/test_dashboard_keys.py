"""Tests for the keys that control the view: pages, help, filters, going back and freezing."""

from pathlib import Path

import pytest
from rich.style import Style

from kvctl.dashboard.dialogs.common import HelpDialog
from kvctl.dashboard.dialogs.help_text import help_text
from kvctl.dashboard.feeds.base import STALE_AFTER_MS
from kvctl.dashboard.feeds.recorder import FeedRecorder
from kvctl.dashboard.feeds.replay import ReplayFeed, read_recording
from kvctl.dashboard.keymap import REPLAY_KEYS, REWIND_KEYS, active_keys, global_footer_keys
from kvctl.dashboard.pages import PAGES, UNNUMBERED_PAGES, page_class
from kvctl.dashboard.pages.conflicts import ConflictsPage
from kvctl.dashboard.pages.overview import OverviewPage
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.footer import footer_lines
from kvctl.dashboard.widgets.key_hints import Key
from kvctl.dashboard.widgets.replay_control import MARKS
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_dashboard
from tests.dashboard.pages.hostile_text import CLEAR_SCREEN, misrendered_lines
from tests.dashboard.scripted_feed import ScriptedFeed
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    no_response,
    node_response,
)


@pytest.mark.ci
def test_keys_work_when_pressed_and_when_their_labels_are_clicked() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        async def click(name: str, widget: str) -> None:
            [(x, y)] = [
                (line.index(name), y) for y, line in enumerate(dashboard.lines) if name in line
            ]
            region = dashboard.app.screen.query_one(widget).region
            await dashboard.pilot.click(widget, offset=(x - region.x, y - region.y))

        for key, name in PAGES.items():
            await dashboard.press(key)
            assert name == dashboard.app.page.NAME
        await click("4:hints", "#keys")
        await dashboard.until(lambda: dashboard.app.page.NAME == "hints")
        await click("? help", "#keys")
        await dashboard.until(lambda: isinstance(dashboard.app.screen, HelpDialog))
        assert "Deliver the hints" in dashboard.text
        await dashboard.press("escape", "2", "question_mark")
        assert "nodes: node status and" in dashboard.app.screen.query_one("#help").plain
        await click("Crash the", "#help")
        await dashboard.until(lambda: dashboard.cluster.calls == [("kill", "n1")])

    run_dashboard(scenario, *all_up())


def test_help_starts_with_the_current_page_and_its_symbols() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("question_mark")
        for text in ("✓ · ✗", "n3 for n1", "28+", "▂ degraded", "n4(2)", "Keys on this page"):
            assert text in dashboard.text, "the first screen has the symbols and the keys"
        await dashboard.press("escape", "v", "question_mark")
        assert "n5*" in dashboard.text and "n3 for n1" not in dashboard.text

    run_dashboard(scenario, *all_up(), size=(80, 24))


def test_help_and_wide_footer_list_every_key_and_symbol() -> None:
    legend = help_text(
        OverviewPage(), shell=ShellCommands(""), playback=REPLAY_KEYS
    ).plain.partition("replay bar")[2]
    assert all(f" {symbol} " in legend for symbol, _ in MARKS.values())
    keys = active_keys(ConflictsPage(), can_act=True)
    global_keys = global_footer_keys(can_act=True)
    lines = footer_lines(tuple(PAGES.items()), "conflicts", global_keys, keys, (200, 60))
    footer = " ".join(line.plain for line in lines)
    assert all(f" {key.name} {key.label}" in footer for key in (*global_keys, *keys))
    spans = [span.style for line in lines for span in line.spans if isinstance(span.style, Style)]
    clickable = {style.meta["@click"].split("'")[1] for style in spans if style.meta}
    assert {"left", "right", "colon", "enter", "slash", "V"} <= clickable, (
        "paired keys click separately"
    )


def test_view_stops_updating_when_frozen_and_is_marked_stale_without_data() -> None:
    feed, now_ms = ScriptedFeed(*all_up()), [NOW_MS]

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("space")
        await dashboard.observe(no_response("n1", NOW_MS), no_response("n2", NOW_MS))
        assert "FROZEN +2" in dashboard.header and "○ down" not in dashboard.text
        await dashboard.press("space")
        assert "LIVE" in dashboard.header and "○ down" in dashboard.text

        now_ms[0] += STALE_AFTER_MS + 1
        await dashboard.settle()
        assert "STALE" in dashboard.header
        await dashboard.observe(node_response("n1", now_ms[0]))
        assert "LIVE" in dashboard.header
        feed.fail(f"{CLEAR_SCREEN} is gone.")
        await dashboard.until(lambda: r"a\x1b[2J" in dashboard.header)
        assert "STALE" in dashboard.header and misrendered_lines(dashboard.lines, 120) == []
        dashboard.app.monitor.observe(node_response("n1", now_ms[0] + 1))
        await dashboard.until(lambda: "LIVE" in dashboard.header)

    run_dashboard(scenario, feed=feed, clock=lambda: now_ms[0])


@pytest.mark.long
def test_filters_are_per_page_and_escape_goes_back_one_step() -> None:
    table_by_page = {"2": "#node-list", "4": "#hint-queues", "5": "#pairs", "1": "#operations"}

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.observe(node_response("n4", NOW_MS))  # Its hints might match any filter.
        table = dashboard.app.query_one("#nodes", FixedTable)
        await dashboard.press("slash", *"n3")
        assert [row.key for row in table.rows] == ["n3"], "filters apply while typing"
        await dashboard.press("enter", "slash", "n", "4")
        assert [row.key for row in table.rows] == ["n4"]
        await dashboard.press("escape")
        assert [row.key for row in table.rows] == ["n3"], "the previous filter is restored"
        await dashboard.press("2")
        assert "/n3" not in dashboard.header
        await dashboard.press("1", "escape")
        assert "/n3" not in dashboard.header and len(table.rows) == 5
        for page, name in table_by_page.items():
            await dashboard.press(page, "slash")
            await dashboard.type("zebra")
            line = dashboard.app.page.query_one(name, FixedTable).render_line(1)
            assert line.text.strip() == "no matches for 'zebra'"
            await dashboard.press("escape")

        await dashboard.press("2", "w")
        await dashboard.type("user:42")
        await dashboard.press("escape", "1")
        ring = dashboard.app.view.ring
        assert ring is not None
        partition = ring.partition_of(b"user:42")
        assert f"range {partition}" in dashboard.text
        for number, replica in enumerate(ring.owners[partition], 1):
            assert f"{replica}({number})" in dashboard.text
        await dashboard.press("2", "down", "4", "escape")
        assert "demo › nodes › n4" in dashboard.header
        await dashboard.press("escape")
        page = dashboard.app.query_one(OverviewPage)
        assert "demo › overview › n4" in dashboard.header and page.located_key == "user:42"
        await dashboard.press("escape")
        assert page.located_key == ""

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.ci
def test_session_can_be_recorded_and_replayed(tmp_path: Path) -> None:
    path = tmp_path / "r"

    async def watch(dashboard: Dashboard) -> None:
        assert "REC" in dashboard.header
        await dashboard.observe(no_response("n1", BEGAN_MS + 60_000))

    with FeedRecorder(path, cluster="demo", began_ms=BEGAN_MS) as recorder:
        run_dashboard(watch, *busy_cluster(), recorder=recorder)

    async def replay(dashboard: Dashboard) -> None:
        for page, message in (
            ("3", "the recording has no sibling data"),
            ("5", "recordings do not include Merkle trees"),
            ("7", "recordings do not include logs"),
        ):
            await dashboard.press("right", page)
            assert message in dashboard.text
        assert "REPLAY 0:15/1:00 x1" in dashboard.header
        await dashboard.press("3", "left", "greater_than_sign", "greater_than_sign")
        assert "REPLAY 0:10/1:00 x4" in dashboard.header, "arrows seek during a replay"
        await dashboard.press("1", "less_than_sign", "space")
        assert "x2 paused" in dashboard.header and "○ down" not in dashboard.text
        feed.seek(BEGAN_MS + 58_000)
        await dashboard.press("right")
        assert "1:00/1:00" in dashboard.header and "○ down" in dashboard.text
        await dashboard.play(*((key, None, "disabled during a replay") for key in "KU"))

    feed = ReplayFeed(read_recording(path), clock=lambda: 0)
    run_dashboard(replay, feed=feed, read_only=True)


@pytest.mark.parametrize("playback", [(), REPLAY_KEYS, REWIND_KEYS])
def test_help_lists_each_key_once(playback: tuple[Key, ...]) -> None:
    for name in (*PAGES.values(), *UNNUMBERED_PAGES):
        text = help_text(page_class(name)(), shell=ShellCommands(""), playback=playback)
        styles = (span.style for span in text.spans if isinstance(span.style, Style))
        keys = [style.meta["@click"] for style in styles if style.bold and style.meta]
        assert len(keys) == len(set(keys)) > 30, name


def test_only_one_tip_is_shown(tmp_path: Path) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        assert "tip:" in dashboard.notice
        dashboard.app.status.show_tip("try slow motion")
        assert dashboard.notice.count("tip:") == 1 and "slow motion" in dashboard.notice
        await dashboard.press("5")
        assert not dashboard.notice

    run_dashboard(scenario, *all_up(), usage_marker=tmp_path / "used")
