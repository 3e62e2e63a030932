"""Tests for the value editor, which must save unedited text byte for byte."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from textual.document._document import Document
from textual.events import Paste

from kvctl.analysis.cluster_view.observation import ConflictScan, KeyConflict, SiblingVersion
from kvctl.dashboard.dialogs.edit import (
    EditDialog,
    SteadyTextArea,
    WrittenFormError,
    escape_text,
    needs_escaping,
    unescape_text,
)
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_dashboard
from tests.dashboard.pages.hostile_text import KEYS, misrendered_lines

SPECIAL_SEQUENCES = (
    "\n",
    "\r\n",
    "\r",
    "\u2028",
    "\u2029",
    "\f",
    "\v",
    "\x85",
    "\x1c",
    "\t",
    "\\",
    "\\n",
)
texts = st.lists(
    st.one_of(st.text(max_size=5), st.sampled_from(SPECIAL_SEQUENCES), st.sampled_from(KEYS)),
    max_size=8,
).map("".join)


@pytest.mark.ci
@given(texts)
def test_any_text_round_trips_through_the_editor(text: str) -> None:
    if needs_escaping(text):
        escaped = escape_text(text)
        assert not needs_escaping(escaped)
        assert unescape_text(Document(escaped).text) == text
    else:
        assert Document(text).text == text


EDITS = {
    "untouched": ("mixed\nends\r\nin\rone\n", "", "mixed\nends\r\nin\rone\n"),
    "untouched, no escapes": (r"C:\temp\x41", "", r"C:\temp\x41"),
    "changed": ('"C:\\new", "größe"', "x", 'x"C:\\new", "größe"'),
    "changed, with escapes": ("one\r\ntwo\u2028\\", "x down end y", "xone\r\ntwo\u2028\\y"),
    "pasted": ("", "paste:a\rb\r\nc\n", "a\nb\nc\n"),
    "pasted unsupported text": ("", "paste:\u2028", ""),
    "pasted, with escapes": ("q\r", "paste:a\u2028\x1b[2J", "a\u2028\x1b[2Jq\r"),
}


@pytest.mark.ci
def test_editor_changes_only_the_edited_text() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.cluster.stored = {("n1", 1): b"", ("n2", 1): None}
        await dashboard.press("3")
        for number, (name, (before, keys, after)) in enumerate(EDITS.items()):
            versions = (SiblingVersion(("n1", 1), before), SiblingVersion(("n2", 1), None))
            conflict = KeyConflict("k", (("n1", 1), ("n2", 1)), versions)
            await dashboard.observe(ConflictScan(NOW_MS + number, (conflict,)))
            await dashboard.press("e")
            area = dashboard.app.screen.query_one(SteadyTextArea)
            assert area.text == (escape_text(before) if needs_escaping(before) else before)
            if keys.startswith("paste:"):
                dashboard.app.post_message(Paste(keys.removeprefix("paste:")))
                await dashboard.pilot.pause()
                assert ("cannot insert text" in dashboard.text) == (after == ""), name
            else:
                await dashboard.press(*keys.split())
            assert misrendered_lines(dashboard.lines, 120) == []
            await dashboard.press("ctrl+s")
            await dashboard.until(lambda: dashboard.cluster.calls)
            assert dashboard.cluster.calls.pop()[-1] == after.encode(), name

        await dashboard.press("e")
        assert "Type \\\\ for a backslash" in dashboard.text
        await dashboard.press("backslash", "ctrl+s")
        assert isinstance(dashboard.app.screen, EditDialog)
        assert "invalid escape sequence" in dashboard.text and dashboard.cluster.calls == []

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.parametrize("form", ["\\", "\\q", "\\x1", "\\u12", "\\Uffffffff", "\\ud800", "a\\\nb"])
def test_incomplete_escape_sequence_is_rejected(form: str) -> None:
    with pytest.raises(WrittenFormError, match="invalid escape sequence"):
        unescape_text(form)
