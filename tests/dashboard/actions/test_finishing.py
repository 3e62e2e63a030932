"""Tests for the actions that are still running or queued when the dashboard quits."""

import os
import threading
from collections.abc import Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from textual.events import Paste

from kvctl.dashboard import exit_report
from kvctl.dashboard.exit_report import Draft, ExitNotice, ExitReport
from kvctl.engine import restore_health
from kvctl.errors import KvctlError
from tests.dashboard.dashboard_pilot import Dashboard, FakeCluster, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import all_up

pytestmark = pytest.mark.slow


def quit_during(
    scenario: Callable[[Dashboard], Awaitable[None]], error: KvctlError | None = None
) -> tuple[FakeCluster, list[str]]:
    """Run a scenario whose actions block until the screen is gone. Return what is printed."""
    gate, printed, dashboards = threading.Event(), list[str](), list[Dashboard]()

    def announce(message: str) -> None:
        printed.append(message)
        gate.set()

    async def run(dashboard: Dashboard) -> None:
        dashboards.append(dashboard)
        dashboard.cluster.gate, dashboard.cluster.error = gate, error
        out: Any = SimpleNamespace(note=announce, warn=lambda text, hint: printed.append(text))
        dashboard.app.exit_report = ExitReport(out, None)
        await scenario(dashboard)

    run_dashboard(run, *all_up())
    gate.set()
    return dashboards[0].cluster, printed


def typing(*commands: str) -> Callable[[Dashboard], Awaitable[None]]:
    async def scenario(dashboard: Dashboard) -> None:
        for command in commands:
            await dashboard.press("colon")
            await dashboard.type(command)

    return scenario


def test_queued_actions_run_in_order() -> None:
    cluster, printed = quit_during(typing("kill n1", "start n1", "kill n2", "start n2"))
    assert cluster.calls == [("kill", "n1"), ("start", "n1"), ("kill", "n2"), ("start", "n2")]
    assert printed[0] == "waiting for `kill n1` to finish..."
    outcomes = [line for line in printed if not line.startswith("waiting")]
    assert outcomes == ["killed n1", "started n1", "killed n2", "started n2"]


def test_a_late_failure_is_reported() -> None:
    _, printed = quit_during(typing("start n1"), KvctlError("the port is taken"))
    assert printed[1:] == ["`start n1` failed: the port is taken"]


def test_a_plan_is_not_committed_without_a_confirmation() -> None:
    cluster, printed = quit_during(typing("node add"))
    assert [call[0] for call in cluster.calls] == ["plan"]
    assert printed[1:] == ["`node add --plan` changed nothing, because it needed a confirmation"]


def test_a_read_does_not_delay_the_exit() -> None:
    assert quit_during(typing("get cart"))[1] == []


@pytest.mark.parametrize("earlier", [(), ("kill n1",)])
def test_a_reset_is_awaited(earlier: tuple[str, ...], monkeypatch: pytest.MonkeyPatch) -> None:
    def recover(engine: Any, timeout_s: float) -> None:
        engine.heal()
        raise KvctlError("n1 is not ready")

    monkeypatch.setattr(restore_health, "recover", recover)
    _, printed = quit_during(typing(*earlier, "reset"))
    assert printed[-1] == "resetting the cluster failed: n1 is not ready"


def test_pasted_commands_that_did_not_run_are_reported() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("colon")
        dashboard.app.post_message(Paste("kill n1\nstart n1\nheal"))
        await dashboard.until(lambda: "in order?" in dashboard.text)
        await dashboard.press("y")
        await dashboard.until(lambda: "in progress" in dashboard.notice)

    cluster, printed = quit_during(scenario)
    assert cluster.calls == [("kill", "n1")]
    assert printed[1:] == ["killed n1", "2 pasted commands did not run, starting with 'start n1'"]


@pytest.mark.parametrize("has_terminal", [True, False])
def test_only_unseen_warnings_are_saved_and_they_are_taken_once(
    has_terminal: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(exit_report, "has_closed", lambda _: not has_terminal)
    out: Any = SimpleNamespace(warn=lambda message, hint: None)
    warnings = [ExitNotice("first", "a hint"), ExitNotice("second")]
    for folder in (tmp_path / "saved", tmp_path / "purged" / "saved"):
        for warning in warnings:
            ExitReport(out, folder).deliver([warning])
    report = ExitReport(out, tmp_path / "saved")
    assert report.take_saved() == ([] if has_terminal else warnings)
    assert report.take_saved() == []
    assert not (tmp_path / "purged").exists()


def test_a_saved_success_expires_but_a_warning_does_not(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(exit_report, "has_closed", lambda _: True)
    report = ExitReport(Mock(), tmp_path)
    notices = [ExitNotice("killed n1", is_success=True), ExitNotice("`start n1` failed")]
    report.deliver(notices)
    assert report.take_saved() == notices
    report.deliver(notices)
    os.utime(next(tmp_path.iterdir()), (0, 0))
    assert report.take_saved() == notices[1:]


def test_a_tab_has_the_first_claim_to_its_own_notices(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(exit_report, "has_closed", lambda _: True)
    clock = SimpleNamespace(time=lambda: 100, time_ns=lambda: 1)
    monkeypatch.setattr(exit_report, "time", clock)
    reloaded, other = (ExitReport(Mock(), tmp_path, tab) for tab in ("a", "b"))
    notices = [ExitNotice("left unsaved", draft=Draft("k", "text", "5s", b"\xff"))]

    def leave_tab() -> None:
        clock.time = lambda: 102
        ExitReport(Mock(), tmp_path, "a").deliver(notices)
        os.utime(next(tmp_path.iterdir()), (101, 101))
        assert other.take_saved() == []

    leave_tab()
    assert reloaded.take_saved() == notices
    leave_tab()
    assert ExitReport(Mock(), tmp_path).take_saved() == notices, "a new dashboard need not wait"
    leave_tab()
    clock.time = lambda: 102 + exit_report.RELOAD_S
    assert other.take_saved() == notices, "the tab was closed"


def test_a_read_only_dashboard_leaves_a_draft_alone(tmp_path: Path) -> None:
    draft, app, adopt = Draft("k", "text", "", b""), Mock(), Mock()
    report = ExitReport(Mock(), tmp_path)
    report._save([ExitNotice("left unsaved", draft=draft)])
    report.show_saved(app, None)
    report.show_saved(app, adopt)
    adopt.assert_called_once_with(draft, "left unsaved")
    assert not app.notify.called, "a notification would outlast the draft"
