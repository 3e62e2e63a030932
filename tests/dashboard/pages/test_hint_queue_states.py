"""Tests for the row, the details and the menu of a hint queue in each of its states."""

import re

import pytest

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.analysis.cluster_view.snapshot import HintQueueView
from kvctl.dashboard.actions.context_menu import node_menu_items
from kvctl.dashboard.pages.hints import _describe_drain
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, WARN
from kvctl.dashboard.widgets.hinted_key_table import HintedKeyTable
from kvctl.dashboard.widgets.load_chart import trend
from kvctl_node.protocol.admin_messages import HintQueueRow
from tests.dashboard.dashboard_pilot import Dashboard, FakeLookups, run_dashboard
from tests.dashboard.pages.hostile_text import KEYS, misrendered_lines
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    event,
    no_response,
    node_response,
)

pytestmark = pytest.mark.slow

NOW_MS = BEGAN_MS + 9000


def reports(holder: str, target: str, *counts: int, **fields: object) -> list[Observation]:
    """Return reports of a queue that are 2 s apart, of which the last is 1 s old."""
    observations = []
    for index, count in enumerate(counts):
        queue = {"target": target, "count": count, "delivered": counts[0] - count, **fields}
        queue |= {"bytes": 10 * count, "oldest_ms": 4000}
        at_ms = NOW_MS - 1000 - 2000 * (len(counts) - 1 - index)
        observations.append(node_response(holder, at_ms, hints=[queue] if count else []))
    return observations


QUEUES = [
    *reports("n1", "n2", 70, 0),
    event("n1", 1, "hint_delivered", at_ms=NOW_MS - 2000, target="n2", count=70, queued=0),
    *reports("n2", "n1", 90, 60),
    *reports("n3", "n5", 50, 44),
    *reports("n4", "n1", 31, held=True),
    *reports("n5", "n1", 17),
    no_response("n5", NOW_MS),
]


def check_rows(dashboard: Dashboard) -> None:
    rows = dashboard.app.page.table.rows
    assert [[cell.text for cell in row.cells[:-1]] for row in rows] == [
        ["n2", "n1", "delivering", "60", "600B", "5.0s", "15.0", "4.0s"],
        ["n3", "n5", "target down", "44", "440B", "5.0s", "-", "-"],
        ["n4", "n1", "held", "31", "310B", "5.0s", "-", "-"],
        ["n5", "n1", "stale 1.0s", "17", "170B", "-", "-", "-"],
        ["n1", "n2", "delivered", "0", "-", "-", "-", "-"],
    ]
    assert [row.key for row in rows] == ["n2 n1", "n3 n5", "n4 n1", "n5 n1", "n1 n2"]
    assert [row.cells[2].style for row in rows] == [OK, BAD, f"bold {WARN}", DIM, OK]
    plots = [row.cells[-1].text.strip() for row in rows]
    assert plots[1].endswith(trend([50, 44], 2, 90)) and plots[3:] == ["", "peak 70"]


def test_drain_time_is_shown_only_if_a_poll_saw_the_queue_shrink() -> None:
    def summary(*counts: int) -> str:
        told = tuple(
            (2000 * index, HintQueueRow(target="n2", count=count))
            for index, count in enumerate(counts)
        )
        return _describe_drain(HintQueueView("n1", told))

    assert summary(1, 1, 1, 0) == "peak 1"
    assert summary(70, 70, 30, 0) == "70 in 4.0s"


def test_each_state_of_a_queue_has_its_own_figures_and_actions() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("4")
        page = dashboard.app.page
        assert page.menu(dashboard.app.painter.render_context).choices[1].command[1] == "release"
        await dashboard.observe(*QUEUES)
        await dashboard.press("home")
        check_rows(dashboard)
        for holder, count, target, verb, call in (
            ("n2", "60", "n1", "hold", ("push_hints", "n2")),
            ("n3", "44", "n5", "hold", ("push_hints", "n3")),
            ("n4", "31", "n1", "release", None),
        ):
            context = dashboard.app.painter.render_context
            menu = page.menu(context)
            assert re.findall(r"n?\d+", menu.lines[0]) == [holder, count, target]
            assert [item.command for item in menu.choices[:2]] == ["push", ("hints", verb)]
            assert menu.choices[0].key == "f"
            assert menu.choices[2:] == list(node_menu_items(context, target))
            summary = page.query_one("#hint-queue").plain.splitlines()[0]
            assert re.findall(r"n?\d+", summary)[:3] == [holder, count, target]
            assert ("is sending" in summary) == (holder == "n2")
            assert (", but" in summary) == (holder != "n2")
            assert page.cursor_node == target and target in menu.title
            await dashboard.play(("f", call, holder if call else "paused"))
            await dashboard.press("down")
        await dashboard.play(("end f", None, "no hints"))

    run_dashboard(scenario, *all_up(), size=(100, 34), clock=lambda: NOW_MS)


def test_keys_are_listed_safely_and_only_for_the_queue_that_they_were_read_from() -> None:
    reader = FakeLookups()
    reader.hinted, reader.hint_count = [b"\xff", *(key.encode() for key in KEYS)], 100_000

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("4", "home")
        await dashboard.look_up()
        table = dashboard.app.page.query_one(HintedKeyTable)
        assert r"\xff" in dashboard.text
        assert f"{100_000 - len(reader.hinted):,} not shown" in dashboard.text
        await dashboard.play(("tab enter", None, "valid UTF-8"))
        for _ in KEYS:
            await dashboard.press("down")
            assert misrendered_lines(dashboard.lines, 80) == []
        await dashboard.press("enter")
        assert dashboard.app.page.key == KEYS[-1]
        await dashboard.press("escape", "down")
        assert not table.rows and "not shown" not in dashboard.text
        await dashboard.press("down", "down")
        await dashboard.look_up()
        assert not table.rows and "unknown, because n5 is not responding" in dashboard.text

    run_dashboard(scenario, *all_up(), *QUEUES, size=(80, 24), clock=lambda: NOW_MS, reader=reader)
