"""Tests for the value editor, which must save exactly the text that it holds."""

import threading
from unittest.mock import Mock

import pytest
from textual.events import Paste

from kvctl.analysis.cluster_view.observation import ConflictScan, KeyConflict, SiblingVersion
from kvctl.dashboard.exit_report import Draft, ExitNotice
from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_dashboard
from tests.dashboard.pages.hostile_text import KEYS, misrendered_lines

pytestmark = pytest.mark.ci

HEART = "\N{HEAVY BLACK HEART}\N{VARIATION SELECTOR-16}"
EVERY_SEPARATOR = "a\nb\r\nc\rd\u2028\u2029\f\v\x85\x1c\t\U00040000\n"
EDITS = [
    *((text, "", text) for text in (EVERY_SEPARATOR, r"C:\temp\x41", "".join(KEYS))),
    ('"C:\\new", "größe"', "x", 'x"C:\\new", "größe"'),
    ("one\r\ntwo\u2028\\", "x down end backslash t", "xone\r\ntwo\u2028\\\\t"),
    ("", "paste:a\rb\r\nc\n", "a\nb\nc\n"),
    ("q\r", "paste:a\u2028\x1b[2J\\n", "a\u2028\x1b[2J\\nq\r"),
    (f"{HEART}\u00a0", "end backspace", HEART),
    (f"{HEART}\u00a0", "end backspace ctrl+z", f"{HEART}\u00a0"),
    ("e\u0301x", "delete", "\u0301x"),
    ("\ra", "shift+right ctrl+x end ctrl+v", "a\r"),
    ("\u00a0a", "shift+right ctrl+c end ctrl+v", "\u00a0a\u00a0"),
]
"""The stored text, the keys to press, and the text that must be saved."""


async def open_editor(dashboard: Dashboard, text: str, number: int = 0) -> None:
    dashboard.cluster.stored = {("n1", 1): b"", ("n2", 1): None}
    versions = (SiblingVersion(("n1", 1), text), SiblingVersion(("n2", 1), None))
    conflict = KeyConflict("k", (("n1", 1), ("n2", 1)), versions)
    await dashboard.press("3")
    await dashboard.observe(ConflictScan(NOW_MS + number, (conflict,)))
    await dashboard.press("e")


def test_editor_changes_only_the_edited_text() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        for number, (before, keys, after) in enumerate(EDITS):
            await open_editor(dashboard, before, number)
            if keys.startswith("paste:"):
                dashboard.app.post_message(Paste(keys.removeprefix("paste:")))
                await dashboard.settle()
            else:
                await dashboard.press(*keys.split())
            assert misrendered_lines(dashboard.lines, 120) == []
            await dashboard.press("ctrl+s")
            await dashboard.until(lambda: dashboard.cluster.calls)
            assert dashboard.cluster.calls.pop()[-1] == after.encode(), keys

    run_dashboard(scenario, *busy_cluster())


def test_placeholders_are_marked_and_explained_while_there_are_any() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await open_editor(dashboard, "why?\te\u00a0")
        assert "cannot be drawn" in dashboard.text and "why?    e?" in dashboard.text
        y, line = next(row for row in enumerate(dashboard.lines) if "why?" in row[1])
        styles = (
            dashboard.app.screen.get_style_at(x, y) for x in (line.find("?"), line.rfind("?"))
        )
        assert [bool(style.underline) for style in styles] == [False, True]
        await dashboard.press("end", "left")
        assert "NO-BREAK SPACE" in dashboard.text
        await dashboard.press("delete", "ctrl+c")
        assert "stands for" not in dashboard.text and "no text is selected" in dashboard.text
        dashboard.app.post_message(Paste("\u0301"))
        await dashboard.until(lambda: "e\u0301" in dashboard.text)
        assert "stands for" not in dashboard.text and "no text is selected" not in dashboard.text

    run_dashboard(scenario, *busy_cluster())


def test_a_failed_edit_survives_a_scan_that_an_outage_leaves_incomplete() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await open_editor(dashboard, "old")
        dashboard.cluster.error = UnavailableError("no quorum")
        await dashboard.play(("x ctrl+s", None, "no quorum"))
        assert "your edit was kept" in dashboard.text
        await dashboard.observe(ConflictScan(NOW_MS + 1, (), gaps="9 ranges have no quorum"))
        await open_editor(dashboard, "old", 2)
        assert "xold" in dashboard.text and "(unsaved edit)" in dashboard.text
        dashboard.cluster.error = None
        await dashboard.play(("ctrl+s y", ("put", "k", b"xold"), "resolved the siblings"))
        assert not dashboard.app.edits.unsaved

    run_dashboard(scenario, *busy_cluster())


def test_a_resumed_edit_shows_the_siblings_that_it_would_replace() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.edits.adopt(Draft("k", "stale", "", b"old"))
        await open_editor(dashboard, "newer")
        await dashboard.press("ctrl+s")
        assert "drop  n1:1  newer" in dashboard.text
        await dashboard.press("n", "e")
        assert "stale" in dashboard.text and not dashboard.cluster.calls

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.slow
@pytest.mark.parametrize("error", [None, UnavailableError("no quorum")])
def test_a_save_that_ends_after_a_quit_reports_only_what_still_holds(
    error: UnavailableError | None,
) -> None:
    gate, notices = threading.Event(), list[ExitNotice]()
    report = Mock(announce=lambda _: gate.set(), deliver=notices.extend)

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.exit_report = report
        await open_editor(dashboard, "old")
        dashboard.cluster.gate, dashboard.cluster.error = gate, error
        await dashboard.press("x", "ctrl+s")

    run_dashboard(scenario, *busy_cluster())
    outcome, *unsaved = notices
    assert outcome.is_success == (error is None) and "press" not in outcome.hint
    assert [notice.draft.text for notice in unsaved] == ([] if error is None else ["xold"])


def test_a_quit_hands_over_the_text_of_the_open_editor() -> None:
    report = Mock()

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.exit_report = report
        await open_editor(dashboard, "old")
        await dashboard.press("x")

    run_dashboard(scenario, *busy_cluster())
    [notice] = report.deliver.call_args.args[0]
    assert (notice.draft.key, notice.draft.text) == ("k", "xold")
