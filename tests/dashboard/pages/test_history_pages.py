"""Tests for the timeline, the logs page, exports and the replay bar."""

import time
from pathlib import Path

import pytest
from textual.events import MouseMove, MouseScrollDown, MouseScrollUp

from kvctl.dashboard.feeds.recording import Recording
from kvctl.dashboard.feeds.replay import ReplayFeed
from kvctl.dashboard.node_queries import LogLine
from kvctl.dashboard.widgets.glyphs import TIMES
from kvctl.dashboard.widgets.replay_control import ReplayBar
from kvctl.dashboard.widgets.sorted_table import TailTable
from kvctl.engine.operator_events import OperatorAction
from kvctl_node.protocol.events import NodeEvent
from tests.dashboard.dashboard_pilot import (
    NOW_MS,
    Dashboard,
    FakeLookups,
    busy_cluster,
    run_dashboard,
)
from tests.dashboard.pages.readers import log_lines, sample_events
from tests.support.full_disk import files_cannot_grow
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    cut_fault,
    event,
    no_response,
    node_response,
)
from tests.unit.analysis.timeline.incidents import two_kills, two_kills_and_recovery


def event_rows(dashboard: Dashboard) -> list[str]:
    return [line for line in dashboard.rows if line[2:3] == ":" and "│" in line]


def test_timeline_shows_causal_predecessors_and_filters_by_text() -> None:
    expected_by_filter = {
        "cart:7": "n2 has siblings for cart:7",
        "member_down": "n4 marked n1 down",
        "marked n1 down": "n4 marked n1 down",
    }

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("6", "up", "up", "up")
        assert "CLOCK n1:1 n3:1" in dashboard.text
        assert "AFTER n3 node_started (event 1)" in dashboard.text
        await dashboard.observe(event("n5", 1, "rebuild_finished", at_ms=BEGAN_MS + 1200))
        assert "n1 member_alive" in dashboard.text and "paused (press End" in dashboard.text
        await dashboard.press("end")
        assert "n5 rebuild_finished" in dashboard.text and "paused (press End" not in dashboard.text
        await dashboard.observe(event("n5", 2, "member_left", at_ms=BEGAN_MS + 1300))
        assert "n5 member_left" in dashboard.text

        await dashboard.observe(event("n5", 3, "merkle_built", at_ms=BEGAN_MS + 1400, keys=7))
        assert "Merkle" not in dashboard.text, "routine events are left out"
        await dashboard.press("f")
        assert "built its Merkle tree (7 keys)" in dashboard.text
        for text, expected in expected_by_filter.items():
            await dashboard.press("slash")
            await dashboard.type(text)
            [row] = event_rows(dashboard)
            assert expected in row

    run_dashboard(scenario, *busy_cluster(), *sample_events())


@pytest.mark.ci
@pytest.mark.parametrize("page", ["6", "7"])
def test_table_follows_the_newest_row_unless_scrolled_back(page: str) -> None:
    def events(first: int, last: int) -> list[NodeEvent]:
        at = range(first, last)
        return [event("n1", number, "gain_finished", at_ms=NOW_MS + number) for number in at]

    def lines(first: int, last: int) -> list[LogLine]:
        at = "2026-01-01T10:00:01.000Z"
        return [LogLine("n1", number, at, f"{at} key{number}") for number in range(first, last)]

    reader = FakeLookups()
    reader.lines = lines(1, 60)

    async def scenario(dashboard: Dashboard) -> None:
        async def append_rows(first: int, last: int) -> None:
            reader.lines = lines(first, last)
            await dashboard.observe(*events(first, last))
            await dashboard.look_up()
            await dashboard.settle()

        # A frame that is painted before the page is laid out is not repainted.
        await dashboard.press(page)
        await dashboard.look_up()
        table = dashboard.app.page.query_one(TailTable)
        assert table.scroll_y == table.max_scroll_y > 0
        await dashboard.resize(100, 16)
        assert table.scroll_y == table.max_scroll_y
        await dashboard.pilot._post_mouse_events([MouseScrollUp], table, times=3)
        await dashboard.settle()
        scrolled_to = table.scroll_y
        await append_rows(60, 70)
        assert table.scroll_y == scrolled_to < table.max_scroll_y
        await dashboard.resize(100, 18)
        assert table.scroll_y == scrolled_to, "a resize keeps the user's place"
        await dashboard.pilot._post_mouse_events([MouseScrollDown], table, times=30)
        await dashboard.settle()
        await append_rows(70, 80)
        assert table.scroll_y == table.max_scroll_y, "following resumes at the end"

    run_dashboard(scenario, *all_up(), *events(1, 60), size=(80, 24), reader=reader)


def test_export_has_the_rows_on_the_screen_and_raw_events_for_shiviz(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("6", "home", "E")
        assert dashboard.app.page.cursor_node == "n2"
        header, *lines = Path("kvctl-timeline-demo.txt").read_text().splitlines()
        assert [line.split() for line in lines] == [row.split() for row in event_rows(dashboard)]
        assert len(lines) == 8 and lines == sorted(lines, key=lambda line: line.split()[0])
        assert "operator" not in header
        assert Path("kvctl-timeline-demo.shiviz.log").read_text().count("requests_failed") == 10
        await dashboard.press("slash")
        await dashboard.type("caught up")
        assert len(event_rows(dashboard)) == 1

    run_dashboard(scenario, *all_up(), *two_kills().events)


def test_the_timeline_summarizes_the_incident_of_the_selected_row() -> None:
    history = two_kills_and_recovery()
    history.act(OperatorAction.PAUSE, 60, "n1")

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("6")
        assert "incident 2 of 2" in dashboard.text
        assert "in force   n1 is paused" in dashboard.text
        await dashboard.press("up")
        assert "incident 1 of 2" in dashboard.text
        assert "22s  killed n2, started after 18s" in dashboard.text
        assert "detected   after 1ms: n1,n3 suspect n2" in dashboard.text

    run_dashboard(scenario, *all_up(), *history.events)


def test_exports_go_to_new_files_and_have_no_external_resources(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    removed_dir = tmp_path / "gone"
    monkeypatch.chdir(tmp_path)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("6", "E")
        assert "exported 5 rows" in dashboard.notice
        await dashboard.play(("E", None, "-2.txt"), ("s", None, "kvctl-timeline.svg"))
        with files_cannot_grow():
            await dashboard.play(
                ("s", None, "cannot write kvctl-timeline-2"), ("E", None, "-3.txt")
            )
        removed_dir.mkdir()
        monkeypatch.chdir(removed_dir)
        removed_dir.rmdir()
        await dashboard.play(("s", None, "cannot write"))

    run_dashboard(scenario, *busy_cluster(), *sample_events())
    written = {path.name: path.read_text() for path in tmp_path.iterdir()}
    stem = "kvctl-timeline-demo"
    extensions = ("shiviz.log", "svg", "txt")
    names = {f"{stem}{number}.{extension}" for extension in extensions for number in ("", "-2")}
    assert written.keys() == {*names, "kvctl-timeline.svg"}
    assert "n4 marked n1 down" in written[f"{stem}.txt"]
    assert 'class="cause"' in written[f"{stem}.svg"], "n1 knew that n3 had started"
    assert 'n1 {"n1":1,"n3":1}\nmember_alive' in written[f"{stem}.shiviz.log"]
    screenshot = written["kvctl-timeline.svg"]
    assert (
        screenshot.startswith("<svg")
        and "url(http" not in screenshot
        and "font-face" not in screenshot
    )
    assert (tmp_path / f"{stem}.svg").stat().st_mode & 0o777 == 0o600


@pytest.mark.ci
def test_logs_are_filtered_by_node_severity_and_text() -> None:
    texts = ("n1 serves", "the disk is slow", "and more about it", "it broke")
    reader = FakeLookups()
    reader.lines = log_lines()
    steps = (
        ("right", "03"),
        ("right", "12"),
        ("v", "12"),
        ("left left", "123"),  # All nodes, warnings and above.
        ("v", "3"),
        ("v", "0123"),
    )

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("7")
        await dashboard.look_up()
        for keys, shown in steps:
            await dashboard.press(*keys.split())
            found = [str(index) for index, text in enumerate(texts) if text in dashboard.text]
            assert "".join(found) == shown, keys
        await dashboard.press("slash")
        await dashboard.type("broke")
        assert "it broke" in dashboard.text and "the disk is slow" not in dashboard.text
        await dashboard.press("left")
        assert "no matches for 'broke'" in dashboard.text

    run_dashboard(scenario, *busy_cluster(), reader=reader)


@pytest.mark.ci
def test_logs_collapse_repeats_into_one_row_with_a_count() -> None:
    def line(number: int, node: str, second: int, text: str) -> LogLine:
        at = f"2026-01-01T10:{second // 60:02}:{second % 60:02}.000Z"
        return LogLine(node, number, at, f"{at} {text}")

    reader = FakeLookups()
    reader.lines = [line(0, "n1", 0, "WARNING n1 marked n3 down")]
    for count in range(1, 41):
        hints = f"{count} hint{'s' * (count > 1)} for n3 ({count} pending)"
        note = " (similar messages are temporarily suppressed)" * (count == 5)
        reader.lines += [line(count, name, count, f"INFO {hints}{note}") for name in ("n1", "n2")]
    reader.lines += [
        line(41, "n1", 41, "INFO 1 hint for n4 (1 pending)"),
        line(42, "n1", 200, "INFO 1 hint for n3 (1 pending)"),
    ]
    for number in (43, 45):
        error = line(number, "n1", 201, "ERROR failed")
        reader.lines += [error, LogLine("n1", number + 1, error.at, "Traceback")]

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("7")
        await dashboard.look_up()
        table = dashboard.app.page.table
        assert [tuple(cell.text for cell in row.cells[1:]) for row in table.rows] == [
            ("n1", "", "WARNING n1 marked n3 down"),
            ("n1", f"{TIMES}40", "INFO 40 hints for n3 (40 pending)"),
            ("n2", f"{TIMES}40", "INFO 40 hints for n3 (40 pending)"),
            ("n1", "", "INFO 1 hint for n4 (1 pending)"),
            ("n1", "", "INFO 1 hint for n3 (1 pending)"),
            *[("n1", "", "ERROR failed"), ("n1", "", "Traceback")] * 2,
        ]
        await dashboard.press("f")
        assert len(table.rows) == 87

    run_dashboard(scenario, *all_up(), reader=reader)


@pytest.mark.ci
def test_logs_use_the_same_time_zone_as_the_timeline(monkeypatch: pytest.MonkeyPatch) -> None:
    reader = FakeLookups()
    reader.lines = log_lines()

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("7")
        await dashboard.look_up()
        assert "15:30:01.000  n1" in dashboard.text

    with monkeypatch.context() as patch:
        patch.setenv("TZ", "IST-5:30")
        time.tzset()
        run_dashboard(scenario, *all_up(), reader=reader)
    time.tzset()


def test_replay_bar_marks_events_and_seeks_on_click() -> None:
    cut = cut_fault(("n1", "n2"))
    observations = [
        *all_up(),
        no_response("n2", BEGAN_MS + 15_000),
        node_response("n2", BEGAN_MS + 30_000),
        node_response("n1", BEGAN_MS + 45_000, faults=[cut]),
        node_response("n1", BEGAN_MS + 46_000, faults=[cut], conflicts=1),
        event("n1", 9, "node_started", at_ms=BEGAN_MS + 60_000),
    ]
    feed = ReplayFeed(Recording(BEGAN_MS, observations), clock=lambda: 0)

    async def scenario(dashboard: Dashboard) -> None:
        bar = dashboard.app.query_one(ReplayBar)
        marks = {x: symbol for x, symbol in enumerate(bar.plain) if symbol != "─"}
        assert marks == {15: "○", 30: "●", 45: "╳", 46: "!"}
        await dashboard.pilot.click(ReplayBar, offset=(15, 0))
        await dashboard.until(lambda: "REPLAY 0:15/1:00" in dashboard.header)

    run_dashboard(scenario, feed=feed, size=(61, 20))


@pytest.mark.ci
def test_a_suspicion_and_its_verdict_are_listed_at_their_own_times() -> None:
    events = [
        event("n1", 1, "member_suspected", at_ms=BEGAN_MS + 100, member="n3"),
        event("n1", 2, "sibling_created", at_ms=BEGAN_MS + 200, key="cart"),
        event("n1", 3, "member_down", at_ms=BEGAN_MS + 300, member="n3"),
        event("n2", 1, "member_down", at_ms=BEGAN_MS + 400, member="n3"),
    ]

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("6")
        rows = dashboard.app.page.table.rows
        assert [row.cells[0].text[-3:] for row in rows] == ["100", "200", "300"]
        assert rows[2].cells[2].text.startswith("n3 is down")

    run_dashboard(scenario, *all_up(), *events)


def test_log_rows_are_copied_in_full_without_control_characters() -> None:
    reader = FakeLookups()
    reader.lines = log_lines()
    expected = [f"{line.node} {line.text}".replace("\x1b", r"\x1b") for line in log_lines()]

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("7")
        await dashboard.look_up()
        await dashboard.press("y")
        assert dashboard.app.clipboard == expected[-1]

        table = dashboard.app.page.query_one(TailTable)
        top = table.gutter.top + 1
        await dashboard.pilot.mouse_down(table, offset=(30, top + 2))
        table.post_message(MouseMove(table, 5, top + 1, 0, -1, 1, False, False, False))
        await dashboard.until(lambda: dashboard.style_of("the disk is slow").reverse)
        await dashboard.press("ctrl+c")
        assert dashboard.app.clipboard.splitlines() == expected[1:3]
        assert dashboard.app.return_code is None
        assert not table.follows and not table.marked_rows

    run_dashboard(scenario, *busy_cluster(), reader=reader)
