"""Tests for pasting several lines into a prompt, and for the lab's `get` and next-puzzle keys."""

from __future__ import annotations

from pathlib import Path
from unittest import mock

import pytest
from textual.events import Paste
from textual.widgets import Input

from kvctl.extensions.lab.puzzles.attempt import Attempt
from kvctl.extensions.lab.puzzles.progress import PuzzleProgress
from kvctl.extensions.lab.puzzles.puzzle import all_puzzles
from kvctl.extensions.lab.tui.puzzle_app import create_puzzle_app
from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_app, run_dashboard


async def paste(dashboard: Dashboard, key: str, text: str) -> None:
    await dashboard.press(key)
    dashboard.app.post_message(Paste(text))
    await dashboard.settle()


async def paste_commands(dashboard: Dashboard, text: str, key: str = "colon") -> None:
    await paste(dashboard, key, text)
    await dashboard.until(lambda: "in order?" in dashboard.text)


@pytest.mark.ci
def test_pasted_commands_run_in_order_until_one_fails() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await paste_commands(dashboard, "kill n2\nstart n2")
        await dashboard.play(("n", None, "canceled"))
        await paste_commands(dashboard, "kvctl kill n2\r\n\r\n# comment\rnodes\nstart n2\n")
        await dashboard.play(("y", [("kill", "n2"), ("start", "n2")], "ran 3 pasted commands"))
        await paste_commands(dashboard, "heal f1\nbogus\nkill n1")
        await dashboard.play(("y", ("heal", "f1"), "command 2 of 3; unknown command 'bogus'"))

        await paste_commands(dashboard, "kill n1 n2 n3 n4\nheal")
        await dashboard.press("y")
        await dashboard.until(lambda: "no write quorum" in dashboard.text)
        await dashboard.play(("n", None, "stopped at command 1 of 2; canceled"))

        dashboard.cluster.error = UnavailableError("no quorum")
        await paste_commands(dashboard, "put a 1\nput b 2")
        await dashboard.play(("y", None, "stopped at command 1 of 2; no quorum"))

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.ci
def test_a_one_line_field_accepts_one_line_and_rejects_more() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        field = dashboard.app.query_one("#prompt-input", Input)
        await paste(dashboard, "slash", "n1\nn2")
        assert field.value == ""
        assert "cannot paste 2 lines" in next(iter(dashboard.app._notifications)).message
        await dashboard.press("escape")
        await paste(dashboard, "colon", "\nkill n2\n")
        assert (field.value, dashboard.cluster.calls) == ("kill n2", [])

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.ci
def test_the_lab_runs_pasted_steps_and_has_keys_for_get_and_the_next_puzzle(tmp_path: Path) -> None:
    first, second, *_ = all_puzzles()
    attempt = Attempt(first)
    app = create_puzzle_app(attempt, PuzzleProgress(tmp_path), paints_per_s=0)

    async def scenario(lab: Dashboard) -> None:
        await paste_commands(lab, "cart apples\nsettle\ncrash n9\nsettle", key="p")
        await lab.play(("y", None, "stopped at command 3 of 4"))
        await lab.press("r")
        await lab.type("cart")
        assert [line.split()[0] for line in attempt.run.lines] == ["put", "settle", "get"]
        await lab.press("n")
        assert "not solved yet" in lab.text
        await lab.press("n")
        assert app.chosen_puzzle is None
        with mock.patch.object(app, "exit") as exit_app:
            await lab.press("n", "y")
            await lab.until(lambda: exit_app.called)

    run_app(scenario, app)
    assert app.chosen_puzzle is not None and app.chosen_puzzle.name == second.name
