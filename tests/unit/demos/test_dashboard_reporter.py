"""Tests for narrating a scenario in the dashboard: paging, commands, and quitting early."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any
from unittest.mock import Mock

import pytest
from textual.app import App, ComposeResult

from kvctl.dashboard.widgets.narration_pane import (
    CONTINUE_HINT,
    RUNNING_HINT,
    Narration,
    NarrationPane,
)
from kvctl.demos.command_executor import recorded_document, run_in_subprocess
from kvctl.demos.dashboard_reporter import DashboardReporter, PacingReporter, run_with_app
from kvctl.demos.library import load_bundled_scenario
from kvctl.demos.scenario import parse_scenario
from kvctl.errors import ClusterUnreachableError
from kvctl.schemas.demos import CheckResult, Result, Verdict
from kvctl.terminal.output import recording
from kvctl_node.shell_quoting import shell_join
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_dashboard
from tests.support.waiting import DEADLINE_S

SCENARIO = parse_scenario(
    """
title = "Two writers"

[[step]]
run = "kvctl put cart bread -o json"
check = [{ claim = "it is there", value = "siblings", equals = 1 }]
""",
    source="s",
)


def narration_lines(narration: Narration) -> list[str]:
    return [line.plain for line in narration.lines]


@pytest.mark.slow
def test_each_explained_step_is_a_page_that_the_user_advances() -> None:
    narration = Narration()
    steps = "step = [{ say = 'A', run = 'kvctl ls' }, { run = 'kvctl conflicts' }, { say = 'B' }]"
    reporter = DashboardReporter(
        narration, parse_scenario(f"title = 'Two writers'\n{steps}", source="s")
    )

    def play() -> None:
        reporter.on_step(1, 3, "A cart\nis filled.\n\nIt is bread.")
        reporter.on_command("kvctl put cart bread", 0)
        reporter.on_output(["1", "2", "3", "cart\tbread"])
        reporter.on_step(2, 3, "")
        reporter.on_command("kvctl conflicts", 0)
        reporter.on_notes(["output omitted"])
        reporter.on_result(CheckResult(2, "one version", Verdict.HOLDS))
        reporter.on_step(3, 3, "Now the end.")
        reporter.show_verdict(
            Result("two", Verdict.HOLDS, "1 check passed", 3, [], 1.0), "Both are\nkept."
        )

    async def scenario(dashboard: Dashboard) -> None:
        with ThreadPoolExecutor(1) as pool, ExitStack() as cleanup:
            playing = pool.submit(play)
            cleanup.callback(narration.close)  # otherwise a failure here would hang the test
            await dashboard.until(lambda: CONTINUE_HINT in dashboard.text)
            assert narration_lines(narration) == [
                "A cart is filled.",
                "It is bread.",
                "$ kvctl put cart bread",
                *"123",
                "cart  bread",
                "$ kvctl conflicts",
                "# output omitted",
                "# check passed: one version",
            ]
            assert "Two writers (steps 1-2 of 3)" in dashboard.text
            assert dashboard.app.page.NAME == "conflicts", "it shows what the command is about"
            await dashboard.press("n")
            await dashboard.until(lambda: "Now the end." in dashboard.text)
            assert narration.title == "Two writers (step 3 of 3)"
            await dashboard.until(lambda: narration.hint == CONTINUE_HINT)
            await dashboard.pilot.click("#story")
            playing.result(DEADLINE_S)
            assert narration_lines(narration) == ["1 check passed", "Both are kept."]

    run_dashboard(scenario, *busy_cluster(), narration=narration)


@pytest.mark.slow
def test_closing_the_narration_interrupts_the_scenario_and_its_command() -> None:
    narration = Narration()
    narration.close()
    with pytest.raises(KeyboardInterrupt):
        narration.next_step("2")
    assert narration.hint == RUNNING_HINT

    with pytest.raises(KeyboardInterrupt):
        run_in_subprocess("demo", lambda: narration.is_closed, ["version"], b"")


def test_a_script_with_newlines_and_quotes_is_shown() -> None:
    narration = Narration()
    line = shell_join("kvctl", "exec", "--", "sh", "-c", "# it's a script\ntrue")
    DashboardReporter(narration, SCENARIO).on_command(line, 0)
    assert narration_lines(narration) == [f"$ {line}"]


def test_failure_before_the_dashboard_starts_closes_it_and_is_raised() -> None:
    class NarrationOnlyApp(App[None]):
        def compose(self) -> ComposeResult:
            yield NarrationPane(narration, has_nodes=lambda: True)

        def run(self, **options: Any) -> None:
            while not narration.has_failed:
                narration.pause(0.01)
            running = self.run_async(headless=True)
            asyncio.run(asyncio.wait_for(running, DEADLINE_S))

    runner = Mock(run=Mock(side_effect=ClusterUnreachableError("no node answers.")))
    narration = Narration()
    with pytest.raises(ClusterUnreachableError, match="no node answers"):
        run_with_app(NarrationOnlyApp(), runner, narration, DashboardReporter(narration, SCENARIO))


@pytest.mark.ci
@pytest.mark.slow
def test_a_command_in_a_subprocess_records_its_result() -> None:
    with recording() as recorded:
        result = run_in_subprocess("demo", lambda: False, ["demo"], b"")
    assert result.stdout.startswith(b"NAME")
    assert "quorums" in [demo["name"] for demo in recorded_document(recorded, ["demo"])["demos"]]


def test_consecutive_passed_checks_share_a_line_but_never_hide_a_failure() -> None:
    narration = Narration()
    reporter = DashboardReporter(narration, SCENARIO)
    for verdict in (Verdict.HOLDS, Verdict.HOLDS, Verdict.NO, Verdict.HOLDS):
        reporter.on_result(CheckResult(1, "it is there", verdict, problem="missing"))
    assert narration_lines(narration) == [
        "# 2 checks passed",
        "# check failed: it is there",
        "#   missing",
        "# check passed: it is there",
    ]


@pytest.mark.slow
def test_inspect_opens_the_page_of_its_key() -> None:
    narration = Narration()
    reporter = DashboardReporter(narration, SCENARIO)

    async def scenario(dashboard: Dashboard) -> None:
        app = dashboard.app
        reporter.on_command("kvctl inspect cart", 0)
        await dashboard.until(lambda: app.page.NAME == "key")
        reporter.on_output(["a table"])
        assert app.page.key == "cart" and "a table" not in narration_lines(narration)
        reporter.on_command("kvctl inspect --node n1", 0)
        await dashboard.until(lambda: app.page.NAME == "nodes")
        reporter.on_output(["a table"])
        assert "a table" in narration_lines(narration)

    run_dashboard(scenario, *busy_cluster(), narration=narration)


def test_commands_on_an_existing_cluster_name_it(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    narration = Narration()
    reporter = PacingReporter(narration, load_bundled_scenario("partition"), "stage")
    reporter.on_command("kvctl put note 'kvctl down'", 0)
    assert narration.lines[-1].plain == "$ kvctl -c stage put note 'kvctl down'"
