"""Tests for the puzzle app, which shows the task above the run."""

from pathlib import Path

import pytest

from kvctl.extensions.lab.examples import example_text
from kvctl.extensions.lab.puzzles.attempt import Attempt
from kvctl.extensions.lab.puzzles.progress import PuzzleProgress
from kvctl.extensions.lab.puzzles.puzzle import find_puzzle
from kvctl.extensions.lab.steps.script import parse_script
from kvctl.extensions.lab.tui.narrated_app import create_script_app
from kvctl.extensions.lab.tui.puzzle_app import create_puzzle_app
from tests.dashboard.dashboard_pilot import Dashboard, run_app
from tests.support.full_disk import files_cannot_grow


def test_a_puzzle_is_solved_on_the_dashboard(tmp_path: Path) -> None:
    attempt = Attempt(find_puzzle("two-siblings"))
    app = create_puzzle_app(attempt, PuzzleProgress(tmp_path), paints_per_s=0)

    async def scenario(lab: Dashboard) -> None:
        app.interpreter.run("hint")
        app.interpreter.run("put cart apples --blind")
        assert attempt.run.lines == [], "this puzzle forbids blind puts"
        for step in ("put cart apples --via n1", "put cart pears --via n2", "settle"):
            await lab.until(lambda: "Not solved yet: " in lab.text)
            assert attempt.puzzle.task[:50] in lab.lines[2], "the task comes first"
            app.interpreter.run(step)
        await lab.settle()
        assert lab.rows[2].startswith("Solved: ")
        assert "This is a write conflict" in lab.text and attempt.puzzle.cause[:50] in lab.text
        app.action_undo()
        await lab.until(lambda: "Not solved yet: " in lab.text)

    run_app(scenario, app)
    progress = PuzzleProgress(tmp_path).get("two-siblings")
    assert progress.hints == 1
    assert len(progress.solution) == 3


@pytest.mark.ci
def test_a_puzzle_continues_if_nothing_can_be_saved(tmp_path: Path) -> None:
    attempt = Attempt(find_puzzle("two-siblings"))
    app = create_puzzle_app(attempt, PuzzleProgress(tmp_path), paints_per_s=0)

    async def scenario(lab: Dashboard) -> None:
        with files_cannot_grow():
            for line in ("hint", "put cart apples --via n1", "put cart pears --via n2", "settle"):
                app.interpreter.run(line)
            app.interpreter.run(f"save {tmp_path / 'mine.lab'}")
        await lab.settle()
        assert "Solved: " in lab.text and "your progress was not saved" in lab.text
        assert "cannot write" in lab.notice

    run_app(scenario, app)
    assert not list(tmp_path.iterdir())


@pytest.mark.ci
def test_the_narrated_intro_survives_a_detour_and_leads_to_the_first_puzzle() -> None:
    script = parse_script(example_text("intro"), "intro")
    app = create_script_app(script, script.run_to_marker(), paints_per_s=0)

    async def scenario(lab: Dashboard) -> None:
        await lab.press("x")
        assert "Resume" in lab.text
        for note in script.notes[1:]:
            await lab.press("n")
            assert note in " ".join(lab.text.split())
        assert app.lab.lines == [line.text for line in script.lines]
        app.action_go_on()

    run_app(scenario, app, size=(80, 24))
    assert app.chosen_puzzle.number == 1


@pytest.mark.ci
def test_a_puzzle_file_needs_no_hints_or_lesson_and_has_no_successor(tmp_path: Path) -> None:
    file = tmp_path / "two-siblings.lab"
    file.write_text("# [b]Mine\n# Write a key.\ncluster r=1 w=1\nexpect acked(cart) = 1\n")
    attempt = Attempt(find_puzzle(str(file)))
    app = create_puzzle_app(attempt, PuzzleProgress(tmp_path), paints_per_s=0)

    async def scenario(lab: Dashboard) -> None:
        assert "[b]Mine" in lab.lines[1]
        for step in ("hint", "set w=2", "put cart apples"):
            app.interpreter.run(step)
        assert attempt.run.lines == ["put cart apples"]
        await lab.until(lambda: "Solved: " in lab.text)
        app.action_go_on()
        await lab.settle()
        assert app.chosen_puzzle is None

    run_app(scenario, app)
    assert PuzzleProgress(tmp_path).get(attempt.puzzle.progress_key).solution
    assert not PuzzleProgress(tmp_path).get("two-siblings").solution
