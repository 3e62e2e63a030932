"""Tests for pasting several lines into a prompt, and for the lab's `get` and next-puzzle keys."""

from pathlib import Path
from unittest import mock

import pytest
from textual.events import Paste
from textual.widgets import Input

from kvctl.extensions.lab.puzzles.attempt import Attempt
from kvctl.extensions.lab.puzzles.progress import PuzzleProgress
from kvctl.extensions.lab.puzzles.puzzle import all_puzzles
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.app import LabApp
from kvctl.extensions.lab.tui.puzzle_app import create_puzzle_app
from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_app, run_dashboard


async def paste(dashboard: Dashboard, key: str, text: str) -> None:
    await dashboard.press(key)
    dashboard.app.post_message(Paste(text))
    await dashboard.settle()


async def paste_commands(dashboard: Dashboard, text: str) -> None:
    await paste(dashboard, "colon", text)
    await dashboard.until(lambda: "in order?" in dashboard.text)


@pytest.mark.ci
def test_pasted_commands_run_in_order_until_one_fails() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await paste_commands(dashboard, "kill n2\nstart n2")
        await dashboard.play(("n", None, "canceled"))
        await paste_commands(dashboard, "kvctl kill n2\r\n\r\n# comment\rnodes\nstart n2\n")
        await dashboard.play(("y", [("kill", "n2"), ("start", "n2")], "ran 3 pasted commands"))
        await paste(dashboard, "colon", "kill n2\nput k #v")
        await dashboard.play(("", None, "nothing was run; pasted line 2"))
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
        def notices() -> list[str]:
            return [call.args[0] for call in notify.call_args_list]

        notify = vars(dashboard.app)["notify"] = mock.Mock()
        field = dashboard.app.query_one("#prompt-input", Input)
        await paste(dashboard, "slash", "n1\nn2")
        assert field.value == ""
        assert "cannot paste 2 lines" in notices()[0]
        await dashboard.press("escape")
        await paste(dashboard, "colon", "\nkill n2\n")
        assert (field.value, dashboard.cluster.calls) == ("kill n2", [])
        assert len(notices()) == 1, "a command's line end needs no notice"
        await paste(dashboard, "space", "n3\n")
        assert field.value == "kill n2 n3"
        await dashboard.press("escape", "colon", *"kvctl")
        await paste(dashboard, "space", "kill n2\n")
        assert field.value == "kvctl kill n2" and "without its line break" in notices()[-1]
        await dashboard.press("escape")
        await paste(dashboard, "\N{NO-BREAK SPACE}", "kill n2")
        await dashboard.until(lambda: "  kill n2" in dashboard.text)
        await paste(dashboard, "left", "y")
        assert "nothing was pasted" in notices()[-1]

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.ci
def test_the_lab_runs_pasted_steps_and_has_keys_for_get_and_the_next_puzzle(tmp_path: Path) -> None:
    first, second, *_ = all_puzzles()
    attempt = Attempt(first)
    app = create_puzzle_app(attempt, PuzzleProgress(tmp_path), paints_per_s=0)

    async def scenario(lab: Dashboard) -> None:
        await paste_commands(lab, "put cart \\\n apples\nsettle # all\ncrash n9\nsettle")
        await lab.play(("y", None, "stopped at command 3 of 4"))
        await lab.play((r":put dir C:\temp", None, r"'C:\temp'"), (":get a #b", None, "'#b'"))
        assert attempt.run.lines[0] == "put cart apples"
        await lab.press("r")
        await lab.type("cart")
        assert [line.split()[0] for line in attempt.run.lines] == ["put", "settle", "get"]
        await lab.press("p", "k")
        await paste(lab, "space", "a\nb")
        await lab.press("enter")
        assert attempt.run.lines[-1] == r"put k $'a\nb'"
        await lab.press("n")
        assert "not solved yet" in lab.text
        await lab.press("n")
        assert app.chosen_puzzle is None
        with mock.patch.object(app, "exit") as exit_app:
            await lab.press("n", "y")
            await lab.until(lambda: exit_app.called)

    run_app(scenario, app)
    assert app.chosen_puzzle is not None and app.chosen_puzzle.name == second.name


PASTES = {
    "del ": "del a",
    "get --via n1 ": "get --via n1 a",
    "put ": "put a",
    "put -w 2 '": "put -w 2 'a",
    "put k v --via ": "put k v --via a",
    "set add s ": "set add s a",
    "put k ": r"put k $'a\n'",
    "put -w 2 k $'": r"put -w 2 k $'a\n",
    "put -- -k ": r"put -- -k $'a\n'",
    "del k --if-value ": r"del k --if-value $'a\n'",
}
"""The text at the prompt before and after a line is pasted with its line break."""
SHELL_PASTES = {
    "kvctl -c demo del ": "kvctl -c demo del a",
    "kvctl -c demo put k ": r"kvctl -c demo put k $'a\n'",
}
"""The same for whole shell commands, which only the dashboard accepts."""


@pytest.mark.ci
@pytest.mark.parametrize("in_lab", [False, True])
def test_only_a_value_keeps_a_pasted_line_break(in_lab: bool) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        for before, after in (PASTES if in_lab else PASTES | SHELL_PASTES).items():
            dashboard.app.open_command_prompt(before)
            dashboard.app.post_message(Paste("a\r\n"))
            await dashboard.settle()
            assert dashboard.app.query_one("#prompt-input", Input).value == after
            await dashboard.press("escape")

    if in_lab:
        run_app(scenario, LabApp(Run(), paints_per_s=0))
    else:
        run_dashboard(scenario, *busy_cluster())
