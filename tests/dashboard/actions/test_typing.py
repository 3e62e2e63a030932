"""Tests for the prompt: it captures keys, completes commands and keeps a history."""

import threading

import pytest
from textual.widgets import Input

from kvctl.dashboard.command_line import complete_line
from kvctl.dashboard.dialogs.common import ConfirmDialog
from kvctl.dashboard.pages import PAGES
from kvctl.dashboard.pages.overview import OverviewPage
from kvctl.dashboard.screens import Dialog
from kvctl.dashboard.widgets.prompt import PromptLine
from tests.dashboard.dashboard_pilot import Dashboard, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import (
    all_up,
    cluster_observation,
    view_after,
)

TWELVE_NODES = view_after(cluster_observation(tuple(f"n{number}" for number in range(1, 13))))


def prompt(dashboard: Dashboard) -> Input:
    return dashboard.app.query_one(PromptLine).query_one(Input)


def test_prompt_captures_keys_completes_and_keeps_history() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("colon", *"whe", "tab", *"K1", "tab", "shift+tab", "K")
        assert prompt(dashboard).value == "where K1K"
        await dashboard.press("enter")
        assert dashboard.app.query_one(OverviewPage).located_key == "K1K"
        await dashboard.press("colon")
        await dashboard.type("where b")
        await dashboard.press("escape")
        await dashboard.press("slash", "up")
        assert prompt(dashboard).value == "", "filters have a separate history"
        await dashboard.press("escape", "colon", "tab", "x", "up", "up", "up")
        assert prompt(dashboard).value == "where K1K"
        await dashboard.press("down", "down")
        assert prompt(dashboard).value == "x"
        dashboard.app.app_focus = False  # The user switches to another window.
        await dashboard.settle()
        await dashboard.press("K")
        assert prompt(dashboard).value == "xK"
        dashboard.app.app_focus = True
        await dashboard.pilot.click("#gossip")
        await dashboard.until(lambda: not dashboard.app.query_one(PromptLine).display)
        assert dashboard.app.focused is dashboard.app.query_one("#gossip")
        assert dashboard.cluster.calls == []

    run_dashboard(scenario, *all_up())


@pytest.mark.parametrize(
    ("typed", "whole"),
    [
        ("whe", "where "),
        ("time", "timeline"),
        ("kill", "kill "),
        ("kill n1", "kill n1"),
        ("kill n1 n", "kill n1 n2"),
        ("partition n1,n2 n3,n", "partition n1,n2 n3,n4"),
        ("config set mode=str", "config set mode=strict"),
        ("hints rel", "hints release"),
        *((nothing, "") for nothing in ("", "kill ", "kill x", "put a", "nothing")),
    ],
)
def test_command_completion(typed: str, whole: str) -> None:
    assert complete_line(typed, TWELVE_NODES, tuple(PAGES.values())) == whole


@pytest.mark.long
def test_prompt_over_a_dialog_captures_keys_and_ctrl_c_quits(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    calls: list[str] = []

    async def scenario(dashboard: Dashboard) -> None:
        app = dashboard.app
        monkeypatch.setattr(app, "action_export_screen", lambda: calls.append("a file"))
        monkeypatch.setattr(app, "exit", lambda: calls.append("left"))
        for dialog_key, prompt_key in (
            ("question", "colon"),
            ("question", "w"),
            ("question_mark", "w"),
            ("X", "colon"),
            ("enter", "slash"),
        ):
            if dialog_key == "question":
                await dashboard.press("colon")
                await dashboard.type("pause n1,n2")
                assert "y confirm  n cancel" in dashboard.text
            else:
                await dashboard.press(dialog_key)
            assert isinstance(app.screen, Dialog)
            await dashboard.press("ctrl+c")
            assert calls.pop() == "left"
            await dashboard.press(prompt_key, *"nyshmsq")
            assert not isinstance(app.screen, Dialog)
            assert prompt(dashboard).value == "nyshmsq"
            assert (calls, dashboard.cluster.calls) == ([], [])
            await dashboard.press("shift+left", "ctrl+c")
            assert (app.clipboard, calls) == ("q", []), "Ctrl-C should copy a selection"
            await dashboard.press("right", "ctrl+c", "escape")
            assert calls.pop() == "left"

        await dashboard.press("W", "ctrl+c", "escape")
        assert calls.pop() == "left"

        # A confirmation that arrives during typing waits until the text is submitted.
        dashboard.cluster.gate = threading.Event()
        await dashboard.press("A", "colon")
        dashboard.cluster.gate.set()
        await dashboard.until(lambda: "in progress" not in dashboard.notice)
        await dashboard.press("y", "enter")
        await dashboard.until(lambda: isinstance(app.screen, ConfirmDialog))
        assert dashboard.cluster.calls == [("plan", "")]

    run_dashboard(scenario, *all_up())
