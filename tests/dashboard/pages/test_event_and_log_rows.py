"""Tests for what each row of the timeline and of the logs page shows, selects and opens."""

import re
from unittest import mock

import pytest
from msgspec.structs import replace

from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.dashboard.actions.context_menu import node_menu_items
from kvctl.dashboard.node_queries import LogLine
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, PLAIN, TIMES, WARN, node_color
from kvctl.engine.operator_events import OperatorAction
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.events import NodeEvent
from tests.dashboard.dashboard_pilot import Dashboard, FakeLookups, run_dashboard
from tests.dashboard.pages.readers import log_lines, sample_events
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    all_up,
    cluster_observation,
    event,
)

pytestmark = pytest.mark.slow

LOGGED_MS = 1_767_261_600_000
"""2026-01-01T10:00:00Z, from which the times in `log_lines` count."""


def test_a_timeline_row_has_the_time_color_and_nodes_of_its_events() -> None:
    later = [
        event("n5", 1, "member_down", at_ms=BEGAN_MS + 1499, member="n1", observers=["n4", "n5"]),
        event("n2", 3, "merkle_built", at_ms=BEGAN_MS + 1600, keys=7),
        cluster_observation((*NAMES, "gone")),
        event("gone", 1, "rebuild_finished", at_ms=BEGAN_MS + 1700),
        cluster_observation(),
    ]

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("6")
        page, context = dashboard.app.page, dashboard.app.painter.render_context
        rows = page.table.rows
        times = [format_local_time(BEGAN_MS + ms) for ms in (100, 300, 900, 950, 999, 1700)]
        assert [row.cells[0].text for row in rows] == times
        assert [row.cells[2].style for row in rows] == [PLAIN, OK, WARN, WARN, BAD, PLAIN]
        assert re.findall(r"\d+", str(page.table.border_title)) == ["1"]
        diagram = page.table.columns[1]
        assert diagram.title.split() == ["n1", "n2", "n3", "n4", "n5", "gone"]
        parts = rows[0].cells[1].parts
        assert sum(width for width, _ in parts) == diagram.width == len(rows[0].cells[1].text)
        assert [style for _, style in parts[::2]] == [*map(node_color, range(5)), DIM]
        assert {style for _, style in parts[1::2]} == {node_color(2)}
        assert (page.cursor_node, page.menu(context).choices) == ("gone", ())

        await dashboard.press("up")
        menu = page.menu(context)
        assert page.cursor_node == "n1" and menu.choices == node_menu_items(context, "n1")
        assert menu.title == rows[4].cells[2].text
        assert [line.split()[:2] for line in menu.lines] == [
            [times[4], "n4"],
            [format_local_time(BEGAN_MS + 1499), "n5"],
        ]
        details = page.query_one("#event").plain
        assert details.startswith("1 of this row's 2 events: n4") and "=" not in details

        await dashboard.press("f")
        assert [row.cells[2].style for row in page.table.rows[4:]] == [BAD, BAD, DIM, PLAIN]
        await dashboard.press("f")
        assert page.table.rows == rows
        with mock.patch.object(type(dashboard.app), "is_web", True):
            await dashboard.play(("E", None, "cannot save files"))
        dashboard.app.navigator.set_filter("nothing")
        assert page.menu(context) is None and not page.cursor_node
        await dashboard.play(("E", None, "no events"))

    run_dashboard(scenario, *all_up(), *sample_events(), *later, size=(100, 20))


def test_timeline_rows_follow_new_events_and_the_filter() -> None:
    def late(node: str, at_ms: int) -> NodeEvent:
        fields = {"peer": "n2", "pace": "late", "round_trip_ms": 1400}
        return event(node, 5, "peer_late", at_ms=BEGAN_MS + at_ms, **fields)

    events = [
        event("n1", 1, "read_repaired", key="apple", nodes=["n3"]),
        event("n1", 2, "read_repaired", key="pear", nodes=["n3"]),
        event("n1", 3, "merkle_built", keys=7),
        late("n1", 100),
        late("n3", 200),
    ]

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("6")
        page = dashboard.app.page

        async def shown(text_filter: str = "") -> tuple[list[str], list[str]]:
            """Return the rows' texts, and the number of hidden events if there are any."""
            dashboard.app.navigator.set_filter(text_filter)
            await dashboard.settle()
            hidden = re.findall(r"(\d+) hidden", str(page.table.border_title))
            return [row.cells[2].text for row in page.table.rows], hidden

        (repairs, links), hidden = await shown()
        assert (
            "2 keys" in repairs and links.startswith("links n1<>n2, n2<>n3 are") and hidden == ["1"]
        )
        assert "CLOCK" in dashboard.text, "the terminal is just tall enough for the details"
        await dashboard.observe(late("n4", 300))
        (_, node), _ = await shown()
        assert node.startswith("n2 is late") and page.cursor_node == "n2"
        assert await shown("n4") == ([node], []), "the row keeps all of its reporters"
        assert await shown("merkle") == ([], ["1"])
        (narrowed,), _ = await shown("apple")
        assert "apple" in narrowed and "2 keys" not in narrowed
        await dashboard.press("f")
        texts, hidden = await shown()
        assert (len(texts), hidden) == (6, [])

    run_dashboard(scenario, *all_up(), *events, size=(100, 30))


def test_the_details_of_an_event_tell_its_causes_and_what_is_unknown() -> None:
    without_clock = replace(event("n5", 1, "rebuild_finished", at_ms=BEGAN_MS + 2000), clock={})

    async def scenario(dashboard: Dashboard) -> None:
        app = dashboard.app
        await dashboard.press("6")
        assert "CLOCK" not in dashboard.text, "a short terminal shows them only on request"
        await dashboard.press("v")
        assert "CLOCK unknown" in dashboard.text and "paused" not in dashboard.text
        app.monitor.replace(replace(app.view, events_missed=7))
        await dashboard.press("home", "down")
        heading, clock, fields = app.page.query_one("#event").plain.splitlines()
        assert re.search(r"n1 member_alive +generation 1, event 1$", heading)
        assert clock.endswith("AFTER n3 node_started (event 1)") and "n3" in fields
        await dashboard.press("v")
        assert "CLOCK" not in dashboard.text
        assert dashboard.style_of("paused").color == dashboard.style_of("7 not recorded").color

    run_dashboard(scenario, *all_up(), *sample_events(), without_clock, size=(100, 29))


def test_the_timeline_names_the_node_if_there_is_no_room_for_a_diagram() -> None:
    names = tuple(f"node{number}" for number in range(45))

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("6")
        table = dashboard.app.page.table
        assert table.columns[1][:2] == ("NODE", len("node44"))
        assert table.rows[0].cells[1][:2] == ("node2", node_color(2))
        await dashboard.observe(OperatorAction.KILL.event("node2", at_ms=BEGAN_MS + 1, seq=1))
        assert table.rows[1].cells[1].text == "", "an action is no node's report"

    started = event("node2", 1, "node_started")
    run_dashboard(scenario, cluster_observation(names), started, size=(60, 12))


def test_a_log_row_has_the_time_severity_and_count_of_its_entries() -> None:
    reader = FakeLookups()
    repeats = [f"2026-01-01T10:00:0{second}.000Z" for second in (4, 5, 6)]
    reader.lines = [
        *log_lines(),
        *(
            LogLine("n3", n, at, f"{at} INFO kvctl_node.hints: {n} left")
            for n, at in enumerate(repeats)
        ),
        LogLine("n4", 1, "", "output without a time"),
    ]

    async def scenario(dashboard: Dashboard) -> None:
        def nodes_listed() -> str:
            return "".join(row.cells[1].text[1] for row in page.table.rows)

        await dashboard.press("7")
        await dashboard.look_up()
        page, context = dashboard.app.page, dashboard.app.painter.render_context
        times, nodes, counts, messages = zip(*(row.cells for row in page.table.rows), strict=True)
        expected = [format_local_time(LOGGED_MS + 1000 * second) for second in (1, 2, 2, 3, 6)]
        assert [cell.text for cell in times] == [*expected, ""] and times[0].style == DIM
        assert [cell.style for cell in nodes] == list(map(node_color, (0, 1, 1, 0, 2, 3)))
        assert [cell.text for cell in counts] == ["", "", "", "", f"{TIMES}3", ""]
        assert [cell.style for cell in messages] == [PLAIN, WARN, WARN, BAD, PLAIN, PLAIN]
        assert [cell.text for cell in messages[4:]] == [
            "INFO hints: 2 left",
            "output without a time",
        ]

        await dashboard.press("up")
        menu, first = page.menu(context), format_local_time(LOGGED_MS + 4000)[:8]
        assert page.cursor_node == "n3" and menu.title.endswith("n3")
        assert menu.lines == [page.query_one("#log-line").plain]
        assert re.search(rf"2 left.*\b3\b.*{first}\)$", menu.lines[0])
        filters = []
        for key, listed, selected in (
            ("f", "12213334", "n3"),
            ("v", "221", "n3"),
            ("right", "1", "n1"),
            ("right", "22", "n2"),
            ("v", "", "n2"),
            ("v", "22", "n2"),
            ("left", "11", "n1"),
        ):
            await dashboard.press(key)
            assert (nodes_listed(), page.selected_node) == (listed, selected)
            filters.append(page.query_one("#log-nodes").plain.endswith("only  repeats expanded"))
        assert filters == [False, True, True, True, True, False, False]
        dashboard.app.navigator.show_node("logs", "n4")
        await dashboard.settle()
        assert (nodes_listed(), page.selected_node) == ("4", "n4")
        page.on_lookup_failed(UnavailableError("cannot read the logs"))
        assert "cannot read the logs" in dashboard.notice
        page.reset_lookups()
        await dashboard.settle()
        assert not nodes_listed() and page.menu(context) is None

    run_dashboard(scenario, *all_up(), size=(80, 20), reader=reader)
