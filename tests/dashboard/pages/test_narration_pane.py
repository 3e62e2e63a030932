"""Tests for the pane that narrates a demo below the dashboard."""

import re
from unittest import mock

import pytest
from rich.text import Text

from kvctl.dashboard.model.narration_screens import fit_table, split_into_screens
from kvctl.dashboard.widgets.narration_pane import CONTINUE_HINT, MORE_HINT, Narration, Subject
from kvctl.demos.dashboard_reporter import DashboardReporter
from kvctl.demos.dashboard_views import parse_view
from kvctl.demos.library import load_bundled_scenario
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import (
    all_up,
    cluster_observation,
    node_response,
    partitioned,
)


@pytest.mark.sample(every=2)
@pytest.mark.parametrize("size", [(80, 24), (120, 35)], ids=str)
def test_long_output_is_paged_below_its_narration_and_command(size: tuple[int, int]) -> None:
    narration = Narration()
    output = [f"output {number:02}" for number in range(20)]
    pinned = ["First paragraph.", "Second paragraph.", "$ kvctl scan"]
    narration.add_lines(*map(Text, [*pinned, *output]))
    narration.is_waiting = True

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: MORE_HINT in dashboard.text)
        seen: list[str] = []
        while not proceed.called:
            assert all(line in dashboard.text for line in pinned)
            assert dashboard.header.startswith("LIVE") and "● up" in dashboard.text
            seen += re.findall(r"output \d+", dashboard.text)
            if MORE_HINT in dashboard.text:
                await dashboard.click(MORE_HINT)
            else:
                await dashboard.press("n")
            await dashboard.settle()
        assert seen == output

    with mock.patch.object(narration, "proceed") as proceed:
        run_dashboard(scenario, *busy_cluster(), size=size, narration=narration)


@pytest.mark.slow
def test_a_long_table_row_wraps_within_its_column() -> None:
    narration = Narration()
    reporter = DashboardReporter(narration, load_bundled_scenario("storage"))
    reporter.on_output([f"  n1    yes      {'missed its memtable; ' * 3}Bloom filter ruled it out"])

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "n1    yes" in dashboard.text)
        assert f"\n{' ' * 17}Bloom filter ruled it out" in dashboard.text

    run_dashboard(scenario, *all_up(), size=(80, 24), narration=narration)


def test_a_wide_table_keeps_the_columns_after_its_widest_one() -> None:
    table = ["ID  LINKS                          HITS", "f1  n1<>n4 n1<>n5 n1<>n6 and more    42"]
    assert fit_table(table, 30) == [
        "ID  LINKS                 HITS",
        "f1  n1<>n4 n1<>n5 n1<>n6    42",
        "    and more",
    ]
    assert fit_table(table, 39) == fit_table(table, 20) == table


@pytest.mark.parametrize("text_rows", [0, 2, 6, 20])
def test_screens_hold_every_row_in_order_and_never_overflow(text_rows: int) -> None:
    text = [f"text {number}" for number in range(text_rows)]
    commands = [
        ([f"$ {size}"], [f"{size}.{number}" for number in range(size)]) for size in (0, 3, 25, 1)
    ]
    rows = [*text, *(row for command, output in commands for row in (*command, *output))]
    for height in range(1, 15):
        screens = split_into_screens(text, commands, height)
        assert all(0 < len(screen) <= height for screen in screens)
        assert list(dict.fromkeys(row for screen in screens for row in screen)) == rows


@pytest.mark.ci
def test_a_step_about_gossip_shows_the_whole_matrix() -> None:
    narration = Narration()
    narration.subject = Subject("overview", "gossip")
    narration.add_lines(*[Text("output")] * 20)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "output" in dashboard.text)
        await dashboard.until(lambda: dashboard.text.count("self") == 5)

    cut = partitioned(NOW_MS - 500, since_ms=NOW_MS - 900)
    run_dashboard(scenario, *all_up(), *cut, narration=narration, size=(80, 24))


@pytest.mark.ci
def test_a_click_on_the_hint_continues_the_demo() -> None:
    narration = Narration()
    narration.is_waiting = True

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: CONTINUE_HINT in dashboard.text)
        with mock.patch.object(narration, "proceed") as proceed:
            await dashboard.click(CONTINUE_HINT)
            await dashboard.until(lambda: proceed.called)

    run_dashboard(scenario, *all_up(), narration=narration)


@pytest.mark.slow
def test_n_continues_the_demo_on_the_page_that_also_uses_that_key() -> None:
    narration = Narration()
    narration.subject, narration.is_waiting = Subject("merkle"), True

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: dashboard.app.page.NAME == "merkle")
        await dashboard.press("n")
        proceed.assert_called_once()

    with mock.patch.object(narration, "proceed") as proceed:
        run_dashboard(scenario, *all_up(), narration=narration)


@pytest.mark.parametrize(
    ("demo", "command", "expected"),
    [
        ("storage", "kvctl get $cart --explain", ("commit log", "memtable", "SSTables", "Bloom")),
        ("capacity", "kvctl node set n5 --capacity 2", ("ranges replicated on n5",)),
        ("two-observers", "kvctl gossip --heartbeats", ("7 own",)),
        ("quorums", "kvctl get $price -r 1 --via $b", ("recent requests",)),
        ("merkle", "kvctl merkle n2 n3", ("Merkle trees of n2 and n3",)),
        ("quorums", "kvctl where $price", ("$price  n",)),
    ],
)
@pytest.mark.parametrize("is_feed_late", [False, True])
def test_a_small_screen_shows_what_a_step_is_about(
    demo: str, command: str, expected: tuple[str, ...], is_feed_late: bool
) -> None:
    narration, played = Narration(), load_bundled_scenario(demo)
    reporter = DashboardReporter(narration, played)
    step = next(step for step in played.steps if step.run == command)
    if step.dashboard:
        reporter.on_view(*parse_view(step.dashboard))
    reporter.on_command(command, 0)
    narration.add_lines(*[Text("output")] * 20)
    single_node = [cluster_observation(("n1",), n=1, r=1, w=1), node_response("n1", NOW_MS)]

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "output" in dashboard.text)
        if is_feed_late:
            await dashboard.until(lambda: narration.subject.page == dashboard.app.page.NAME)
            await dashboard.observe(*observations)
        await dashboard.until(lambda: all(text in dashboard.text for text in expected))

    observations = single_node if played.cluster.nodes == 1 else all_up()
    initial = () if is_feed_late else observations
    run_dashboard(scenario, *initial, narration=narration, size=(80, 24))


def narration_at_step_three() -> Narration:
    """Return a narration whose second step needs two screens at 80x24."""
    narration = Narration()
    for number, length in enumerate((1, 15, 1), 1):
        narration.proceed()
        narration.next_step(f"step {number}")
        narration.add_lines(*(Text(f"line {number}.{line}") for line in range(length)))
        narration.is_waiting = True
    return narration


@pytest.mark.slow
def test_a_clicker_rereads_steps_and_advances_only_from_the_current_one() -> None:
    narration = narration_at_step_three()

    async def scenario(dashboard: Dashboard) -> None:
        for key, lines in (("pageup", "2.14 2.0 1.0 1.0"), ("pagedown", "2.0 2.14 3.0")):
            for line in lines.split():
                await dashboard.press(key)
                assert f"line {line}" in dashboard.text
        assert dashboard.app.page.selected_node == "n1", "the table must not page"
        await dashboard.press("question_mark", "pagedown")
        await dashboard.until(lambda: "About this page" not in dashboard.text)
        proceed.assert_not_called()
        await dashboard.press("escape", "pagedown")
        proceed.assert_called_once()

    with mock.patch.object(narration, "proceed") as proceed:
        run_dashboard(scenario, *busy_cluster(), size=(80, 24), narration=narration)


@pytest.mark.slow
def test_q_asks_only_while_the_demo_is_unfinished() -> None:
    narration = narration_at_step_three()

    async def scenario(dashboard: Dashboard) -> None:
        with mock.patch.object(dashboard.app, "exit") as exit_app:
            await dashboard.press("q", "ctrl+q", "enter")
            assert exit_app.call_count == 0 and "Quit anyway?" not in dashboard.text
            await dashboard.press("q", "y")
            assert exit_app.call_count == 1
            narration.is_finished = True
            await dashboard.press("q")
            assert exit_app.call_count == 2

    run_dashboard(scenario, *busy_cluster(), narration=narration)
