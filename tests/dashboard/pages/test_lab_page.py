"""Tests for the lab's terminal UI, in which keys take steps and every page shows the run."""

import re
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
from textual.events import Key

from kvctl.dashboard.actions.resolve import keep_sibling
from kvctl.dashboard.screens import is_typing
from kvctl.dashboard.widgets.glyphs import BAD
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.extensions.lab.examples import example_text
from kvctl.extensions.lab.steps.script import parse_script
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl.extensions.lab.tui.app import LabApp
from kvctl.extensions.lab.tui.diagram import SequenceDiagram
from kvctl.extensions.lab.tui.lookups import LabLookups
from tests.dashboard.dashboard_pilot import Dashboard, run_app


def run_in_lab(
    scenario: Callable[[Dashboard, Run], Awaitable[None]], size: tuple[int, int] = (120, 40)
) -> None:
    """Open the lab and run a scenario in it."""
    run = Run()
    run_app(lambda lab: scenario(lab, run), LabApp(run, paints_per_s=0), size)


def step_lines(lab: Dashboard) -> list[str]:
    return lab.app.query_one("#lab-told", WrappedText).plain.splitlines()


@pytest.mark.ci
def test_counters_sets_and_ballots_are_not_shown_as_conflicts() -> None:
    run = Run(parse_settings(["linearizable=lock"]))

    async def scenario(lab: Dashboard) -> None:
        for line in ("incr c --via n1", "incr c --via n2", "set add s a b", "settle"):
            lab.app.interpreter.run(line)
        await lab.press("p")
        await lab.type("lock ann --if-absent --via n1")
        assert re.search(r"n1>n2 +prepare +lock +ballot 1", lab.text)
        assert "2 (n1 +1, n2 +1)" in lab.text and "{a, b}" in lab.text
        assert LabLookups(run).conflicts().keys == ()

    run_app(scenario, LabApp(run, paints_per_s=0), (160, 40))


def test_conflicts_page_draws_what_each_write_had_seen() -> None:
    async def scenario(lab: Dashboard, run: Run) -> None:
        for line in ("put k a --via n1", "settle", "put k b --blind --via n2", "settle"):
            lab.app.interpreter.run(line)
        [conflict] = LabLookups(run).conflicts().keys
        assert [version.clock.saw for version in conflict.versions] == [{"n1": 1}, {"n2": 1}]

    run = Run()
    run_app(lambda lab: scenario(lab, run), LabApp(run, paints_per_s=0), (120, 35))


def test_keys_take_steps_on_every_page_and_can_be_undone() -> None:
    async def scenario(lab: Dashboard, run: Run) -> None:
        await lab.press("d")
        assert "no messages in flight" in lab.notice
        await lab.press("colon")
        await lab.type("restart n9")
        assert "unknown node 'n9'" in lab.notice
        await lab.press("p")
        await lab.type("cart apples")
        assert step_lines(lab) == [
            "> put cart apples",
            "  n3 sent the write for cart to n1 and n2",
            "  n3 stored cart = apples",
        ]
        await lab.press("d")
        steps = ["put cart apples", "deliver n3>n1 put cart"]
        assert run.lines == steps
        assert "n1 sent n3 an acknowledgment for cart" in lab.text
        assert "n3>n2  put" in lab.text
        await lab.press("left")
        assert run.lines == steps[:1]
        assert "right arrow key to run the next step:" in lab.text
        await lab.press("right")
        assert run.lines == steps

        await lab.press("1", "down", "K")
        assert run.lines == [*steps, "kill n2"]
        assert "n2 crashed with its disk intact (3 more events on page 9)" in lab.notice
        await lab.press("U")
        assert run.lines == steps
        for line in ("put cart milk --blind", "put cart bread --blind", "settle"):
            lab.app.interpreter.run(line)
        await lab.press("3")
        await lab.look_up()
        assert "bread" in lab.text and "conflicts 1" in lab.header

    run_in_lab(scenario)


@pytest.mark.ci
def test_dashboard_action_keys_take_or_suggest_a_lab_step() -> None:
    async def scenario(lab: Dashboard, run: Run) -> None:
        for line in ("put a 1 --blind --via n1", "put a 2 --blind --via n2", "settle"):
            lab.app.interpreter.run(line)
        await lab.press("3")
        await lab.look_up()
        await lab.press("t")
        assert run.lines[-1] == "put a 1"
        await lab.press("U", "C")
        await lab.until(lambda: "conflicts 2" in lab.header)
        await lab.press("U", "U", "U")
        await lab.press("5", "R")
        await lab.type("n2")
        await lab.press("1", "c", "enter", "A")
        lab.app.submit_command("link", "n1>n2", "--drop")
        await lab.press("enter", "S")
        steps = ["repair n1 n2", "set r=2 w=2 mode=sloppy", "add", "link n1>n2", "stop n1"]
        assert run.lines[3:] == steps
        assert "n4" in run.cluster.running(), "add should use the first free name"

    run_in_lab(scenario)


@pytest.mark.ci
def test_held_undo_key_replays_the_run_only_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Run, "prepare_undo", lambda *_, **__: False)

    async def scenario(lab: Dashboard, run: Run) -> None:
        for number in range(30):
            run.take(f"put cart v{number}")
        replays: list[Run] = []
        new_cluster = Run._new_cluster
        monkeypatch.setattr(
            Run, "_new_cluster", lambda session: replays.append(session) or new_cluster(session)
        )
        for _ in range(20):
            lab.app.post_message(Key("left", None))
        await lab.settle()
        assert (len(run.history), len(replays)) == (10, 1)
        assert "n3 stored cart = v9" in lab.text

    run_in_lab(scenario)


def test_first_undo_after_opening_replays_no_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    run = Run(None, ["put cart apples", "time 1s", "settle"])
    LabApp(run)
    repeated: list[str] = []
    monkeypatch.setattr(
        "kvctl.extensions.lab.steps.session._apply", lambda _, line: repeated.append(line)
    )
    run.undo()
    assert (run.cluster.steps, repeated) == (2, [])


@pytest.mark.ci
def test_message_list_is_capped_and_the_filter_finds_the_rest(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    shown = 20
    monkeypatch.setattr("kvctl.extensions.lab.tui.page.MESSAGES_SHOWN", shown)

    async def scenario(lab: Dashboard, run: Run) -> None:
        for number in range(shown):
            run.take(f"put key{number} v --via n1")
        lab.app.interpreter.run("put last v --via n1")
        await lab.press("end", "d")
        assert f"{2 * shown + 2} total" in " ".join(lab.text.split())
        assert "no message selected" in lab.notice
        await lab.press("slash")
        await lab.type("last")
        await lab.press("home", "d")
        assert run.lines[-1] == "deliver n1>n2 put last"

    run_in_lab(scenario)


@pytest.mark.ci
def test_the_events_of_a_long_step_can_be_scrolled_until_the_next_step() -> None:
    async def scenario(lab: Dashboard, run: Run) -> None:
        lab.app.interpreter.run("add n4")
        await lab.settle()
        assert "> add n4" not in lab.text
        await lab.press("shift+up", "shift+up", "shift+up")
        assert "> add n4" in lab.text
        lab.app.interpreter.run("where cart")
        await lab.settle()
        assert "primary replicas for cart" in lab.text

    run_in_lab(scenario, (80, 24))


def test_a_small_screen_shows_the_messages_and_the_steps() -> None:
    async def scenario(lab: Dashboard, run: Run) -> None:
        lab.app.interpreter.run("put cart apples --via n1")
        await lab.settle()
        assert "n1>n2  put" in lab.text and "n1 stored cart = apples" in lab.text

    run_in_lab(scenario, (80, 24))


@pytest.mark.ci
def test_header_names_the_lab_once() -> None:
    async def scenario(lab: Dashboard, run: Run) -> None:
        assert lab.header.split().count("lab") == 1
        await lab.press("2")
        assert "lab › nodes" in lab.header

    run_in_lab(scenario)


def diagram_lines(lab: Dashboard) -> list[str]:
    return [line.rstrip() for line in lab.app.query_one(SequenceDiagram).plain.splitlines()]


@pytest.mark.ci
def test_the_diagram_draws_messages_and_outages_and_follows_undo() -> None:
    async def scenario(lab: Dashboard, run: Run) -> None:
        for line in ("put k v --via n1", "crash n3", "deliver all", "cut n1 n2,n3", "pause n2"):
            lab.app.interpreter.run(line)
        await lab.settle()
        drawn = diagram_lines(lab)
        assert drawn == [
            "client n1   n2   n3",
            "●──────►    │    │  put k = v",
            "│      │    │    ○  n3 crashed with its disk intact",
            "│      ●────►       put k = v",
            "│      ●────┼────✗  lost: put k = v",
            "│      B════A════A  cut links n1<>n2 and n1<>n3 (fault f1)",
            "│      │    ‖       n2 is paused; its incoming messages",
            "│      │    ‖       will be queued",
            "│      ◁╌╌╌╌●       stored k",
        ]
        await lab.press(*["left"] * 4)
        assert diagram_lines(lab)[2:] == [
            "│      ●╌╌╌╌▷    │  put k = v",
            "│      ●╌╌╌╌┼╌╌╌╌▷  put k = v",
        ]
        await lab.pilot.click(SequenceDiagram, offset=(5, 4))
        await lab.settle()
        assert lab.app.page.table.cursor_key == "n1>n3 put k"
        assert lab.style_of("●╌╌╌╌┼") != lab.style_of("●╌╌╌╌▷")
        await lab.press(*["right"] * 4)
        assert diagram_lines(lab) == drawn

    run_in_lab(scenario)


@pytest.mark.ci
def test_a_small_screen_shows_whole_ballots_and_a_rejection_in_red(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("COLORTERM", "truecolor")
    monkeypatch.delenv("NO_COLOR", raising=False)
    run = parse_script(example_text("paxos"))._replace(here=5).run_to_marker()

    async def scenario(lab: Dashboard) -> None:
        await lab.press("end")
        assert "ann (ballot 1)" in lab.text and "~" not in lab.text
        assert "outbid   lock  ballot 1; needs a ballot above 1" in lab.text
        assert lab.style_of("n2 rejected").color.name == BAD
        await lab.press("v")
        assert "n2 rejected" not in lab.text and "outbid lock: ballot 1" in lab.text

    run_app(scenario, LabApp(run, paints_per_s=0), (80, 24))


@pytest.mark.ci
def test_a_saved_run_can_be_reopened_and_never_overwrites_a_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)

    async def scenario(lab: Dashboard, run: Run) -> None:
        outcomes: list[bool] = []
        for line in ("put k 'é b'", "save", "save run.lab", "settle", "save run.lab"):
            lab.app.interpreter.run(line, outcomes.append)
        assert outcomes == [True, False, True, True, False]

    run_in_lab(scenario)
    saved = parse_script(Path("run.lab").read_text(encoding="utf-8"))
    assert saved.run_to_end().lines == ["put k 'é b'"]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("typed", "saved", "argument"),
    [
        ("my run.lab", "my run.lab", "'./my run.lab'"),
        ("'a;b.lab'", "a;b.lab", "'./a;b.lab'"),
        ("-x.lab", "-x.lab", "./-x.lab"),
        ("./run.lab", "run.lab", "./run.lab"),
        ("grade", "grade", "./grade"),
        ("~/run.lab", "home/run.lab", "./home/run.lab"),
    ],
)
def test_the_command_that_reopens_a_saved_run_can_be_pasted(
    typed: str, saved: str, argument: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", "home")
    Path("home").mkdir()

    async def scenario(lab: Dashboard, run: Run) -> None:
        lab.app.interpreter.run(f"save {typed}")
        await lab.settle()
        assert f"`kvctl lab {argument}`" in lab.notice
        assert Path(saved).read_text(encoding="utf-8") == run.text

    run_in_lab(scenario)


@pytest.mark.ci
@pytest.mark.parametrize("typed", [r"$'~a\0b'", r"$'\xff.lab'"])
def test_a_file_name_that_is_not_text_is_rejected(
    typed: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)

    async def scenario(lab: Dashboard, run: Run) -> None:
        outcomes: list[bool] = []
        lab.app.interpreter.run(f"save {typed}", outcomes.append)
        assert outcomes == [False] and "invalid file name" in lab.app.status.message

    run_in_lab(scenario)


@pytest.mark.ci
def test_the_menu_of_a_message_takes_steps_on_it() -> None:
    async def scenario(lab: Dashboard, run: Run) -> None:
        lab.app.interpreter.run("put k v --via n1")
        await lab.press("enter", "y")
        await lab.until(lambda: len(run.lines) == 2)
        await lab.press("enter", "l")
        await lab.until(lambda: is_typing(lab.app))
        await lab.type("1s")
        assert run.lines[1:] == ["duplicate n1>n2 put k", "delay n1>n2 put k 1s"]

    run_in_lab(scenario)


@pytest.mark.ci
def test_the_menu_of_a_node_injects_clock_and_disk_faults_as_steps() -> None:
    async def scenario(lab: Dashboard, run: Run) -> None:
        await lab.press("1", "enter", "c")
        await lab.until(lambda: len(run.lines) == 1)
        await lab.press("enter", "u")
        await lab.until(lambda: len(run.lines) == 2)
        assert run.lines == ["clock n1 1h", "disk n1 full"]
        await lab.press("enter", "s")
        await lab.until(lambda: ":slow n1" in lab.text)
        assert len(run.lines) == 2

    run_in_lab(scenario)


@pytest.mark.ci
def test_keeping_a_tombstone_and_removing_a_node_are_steps() -> None:
    steps = ["del k --blind --via n1", "put k v --blind --via n2", "settle"]
    run = Run(parse_settings(["nodes=4", "partitions=8"]), steps)

    async def scenario(lab: Dashboard) -> None:
        await lab.press("3")
        await lab.look_up()
        [conflict] = LabLookups(run).conflicts().keys
        [tombstone] = [version for version in conflict.versions if version.value is None]
        lab.app.submit_action(keep_sibling(conflict, tombstone.dot))
        lab.app.submit_command("node", "rm", "n4")
        assert run.lines == [*steps, "del k", "remove n4"]

    run_app(scenario, LabApp(run, paints_per_s=0))
