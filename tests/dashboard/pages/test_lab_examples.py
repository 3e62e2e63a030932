"""Tests that the lab's pages keep up with the steps of its examples."""

import re
from collections.abc import Awaitable, Callable

import pytest

from kvctl.extensions.lab.examples import EXAMPLES, example_text
from kvctl.extensions.lab.steps.script import parse_script
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.app import LabApp
from kvctl.extensions.lab.tui.narrated_app import create_script_app
from kvctl.text.typed_commands import split_typed_command
from tests.dashboard.dashboard_pilot import Dashboard, run_app

pytestmark = pytest.mark.ci


def run_example(name: str, scenario: Callable[[Dashboard], Awaitable[None]]) -> None:
    script = parse_script(example_text(name), name).as_example()
    run_app(scenario, create_script_app(script, script.run_to_marker(), paints_per_s=0), (140, 40))


async def advance(lab: Dashboard, steps: int) -> None:
    for _ in range(steps):
        lab.app.steps.redo()
    await lab.settle()


@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=[] if name == "siblings" else pytest.mark.long) for name in EXAMPLES],
)
def test_every_page_is_current_after_each_step_and_undo(name: str) -> None:
    async def scenario(lab: Dashboard) -> None:
        count = len(lab.app.lab.redo_stack)
        for key in "12345678":
            await lab.press(key)
            await lab.look_up()
            for direction in [1] * count + [-1] * count:
                lab.app.action_seek(direction)
                await lab.settle()
                shown = lab.text
                lab.app.page.invalidate_lookup()
                await lab.look_up()
                assert shown == lab.text, (key, len(lab.app.lab.history), direction)
                assert "scanning" not in shown

    run_example(name, scenario)


def test_the_conflicts_page_merges_lines() -> None:
    async def scenario(lab: Dashboard) -> None:
        await lab.press("3")
        await advance(lab, 9)
        assert "merge lines" in lab.text
        await lab.press("m")
        assert re.fullmatch(
            r"put cart \$'(milk\\nbread|bread\\nmilk)(\\n)?'", lab.app.lab.lines[-1]
        )
        await lab.play((":settle", None, ""))
        assert "no keys have siblings" in lab.text

    run_example("siblings", scenario)


def run_with_conflicts(**newest_values: str) -> Run:
    """Return a run in which each key has the sibling `x`, and a newer one."""
    run = Run()
    for key, value in newest_values.items():
        for line in (f"put {key} x --blind", "settle", "time 1s", f"put {key} {value} --blind"):
            run.take(line)
    run.take("settle")
    return run


@pytest.mark.parametrize(("key", "values"), [("m", {"x", "y"}), ("t", {"y"})])
def test_the_conflicts_page_resolves_every_marked_key(key: str, values: set[str]) -> None:
    run = run_with_conflicts(cart="y", list="y")

    async def scenario(lab: Dashboard) -> None:
        await lab.press("3")
        await lab.look_up()
        await lab.press("V", key)
        steps = [split_typed_command(line) for line in run.lines[-2:]]
        assert [words[:2] for words in steps] == [["put", "cart"], ["put", "list"]]
        assert all(set(words[2].split()) == values for words in steps)
        await lab.play((":settle", None, ""))
        assert "no keys have siblings" in lab.text

    run_app(scenario, LabApp(run, paints_per_s=0), (140, 40))


def test_a_marked_key_that_cannot_be_resolved_keeps_its_message() -> None:
    run = run_with_conflicts(cart="y" * 5000, list="y")

    async def scenario(lab: Dashboard) -> None:
        await lab.press("3")
        await lab.look_up()
        await lab.press("V", "t")
        assert "write the key again" in lab.text and run.lines[-1] == "settle"

    run_app(scenario, LabApp(run, paints_per_s=0), (140, 40))


def test_the_overview_shows_a_fallback_node_that_was_not_in_the_quorum() -> None:
    async def scenario(lab: Dashboard) -> None:
        await lab.press("1")
        await advance(lab, 5)
        assert re.search(r"n3✓ n1✓ n4· +n4 for n2 +degraded", lab.text)

    run_example("hint", scenario)
