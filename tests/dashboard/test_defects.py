"""Tests that the dashboard survives a bug in a page, a lookup or an action, and says so."""

import asyncio
from pathlib import Path
from unittest import mock

import pytest
from textual.events import MouseDown

from kvctl.dashboard import defects
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.defects import FAIL_FAST_VARIABLE, DefectError
from kvctl.dashboard.dialogs.common import MenuDialog
from kvctl.dashboard.dialogs.partition import PartitionDialog
from kvctl.dashboard.key_opener import KeyOpener
from kvctl.dashboard.lookup_runner import look_up_guarded
from kvctl.dashboard.pages.nodes import NodesPage
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.stepped_cluster import SteppedCluster
from kvctl.extensions.lab.tui.app import LabApp
from tests.dashboard.dashboard_pilot import Dashboard, FakeLookups, busy_cluster, run_dashboard

pytestmark = pytest.mark.slow

MESSAGE = "internal error: RuntimeError: planted [/]"


def bug(*_: object, **__: object) -> None:
    raise RuntimeError("planted [/]")


@pytest.fixture(autouse=True)
def log_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Let the dashboard contain bugs, as it does for a user, and give it an empty log."""
    monkeypatch.delenv(FAIL_FAST_VARIABLE)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr(defects.LOG, "_path", None)
    monkeypatch.setattr(defects.LOG, "_hints", {})
    monkeypatch.chdir(tmp_path)
    return tmp_path


def assert_logged_once(directory: Path, shown: str) -> None:
    (log,) = directory.glob("kvctl-error-*.log")
    assert log.read_text().count("Traceback (most recent call last)") == 1
    assert log.stat().st_mode & 0o077 == 0
    assert log.name in "".join(shown.split())


async def assert_other_pages_work(dashboard: Dashboard) -> None:
    await dashboard.press("1")
    assert dashboard.header.startswith("LIVE") and "user:2" in dashboard.text


def test_a_page_that_cannot_be_painted_is_covered_until_it_can(log_directory: Path) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("2")
        assert "commit log" in dashboard.text
        with mock.patch.object(NodesPage, "paint", bug):
            await dashboard.press("down", "down")
            assert dashboard.header.startswith("ERROR") and "commit log" not in dashboard.text
            assert dashboard.text.count(MESSAGE) == 1 and "2:nodes" in dashboard.text
            assert_logged_once(log_directory, dashboard.text)
            await assert_other_pages_work(dashboard)
            assert MESSAGE not in dashboard.text
            await dashboard.press("2")
        await dashboard.press("down")
        assert dashboard.header.startswith("LIVE") and "commit log" in dashboard.text

    run_dashboard(scenario, *busy_cluster())


def test_a_page_whose_lookup_fails_is_covered_until_one_succeeds(log_directory: Path) -> None:
    lookups = FakeLookups()

    async def scenario(dashboard: Dashboard) -> None:
        async def look_up() -> None:
            await look_up_guarded(dashboard.app.lookups, dashboard.app.page)
            await dashboard.settle()

        await dashboard.press("7")
        with mock.patch.object(lookups, "new_log_lines", bug):
            await look_up()
            await look_up()
        assert dashboard.header.startswith("ERROR") and MESSAGE in dashboard.text
        assert_logged_once(log_directory, dashboard.text)
        await look_up()
        assert dashboard.header.startswith("LIVE") and MESSAGE not in dashboard.text

    run_dashboard(scenario, *busy_cluster(), reader=lookups)


def test_a_widget_that_cannot_be_rendered_shows_the_error_instead(log_directory: Path) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        with mock.patch.object(FixedTable, "render_line", bug):
            await dashboard.press("2")
            await dashboard.until(lambda: dashboard.text and MESSAGE in dashboard.notice)
            assert MESSAGE in dashboard.lines[1]
        assert_logged_once(log_directory, dashboard.text)

    run_dashboard(scenario, *busy_cluster())


BUGS = {
    "binding": (KvctlApp, "action_freeze", "space"),
    "prompt": (KeyOpener, "locate", "w a enter"),
    "new-dialog": (MenuDialog, "_format_item", "enter"),
    "open-dialog": (PartitionDialog, "update_content", "X"),
    "dialog-result": (KvctlApp, "action_show_node", "enter d"),
    "engine": (None, "kill", "K"),
}


@pytest.mark.sample("binding", "engine", ci="all")
@pytest.mark.parametrize("place", BUGS)
def test_a_failed_action_is_reported_each_time(place: str, log_directory: Path) -> None:
    owner, method, keys = BUGS[place]

    async def scenario(dashboard: Dashboard) -> None:
        with mock.patch.object(owner or dashboard.cluster, method, bug):
            for _ in range(2):
                dashboard.app.status.show("")
                await dashboard.press(*keys.split())
                await dashboard.until(lambda: MESSAGE in dashboard.notice)
                assert len(dashboard.app.screen_stack) == 1
        assert_logged_once(log_directory, dashboard.text)
        await assert_other_pages_work(dashboard)
        await dashboard.play(("P", ("pause", "n1"), "paused n1"))

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.sample("binding", ci="all")
@pytest.mark.parametrize("place", BUGS)
def test_failing_fast_contains_nothing(place: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(FAIL_FAST_VARIABLE, "1")
    owner, method, keys = BUGS[place]

    async def scenario(dashboard: Dashboard) -> None:
        with mock.patch.object(owner or dashboard.cluster, method, bug):
            for key in keys.split():
                dashboard.app.simulate_key(key)
                await dashboard.pilot.pause()
            async with asyncio.timeout(30):
                dashboard.app.paint()
                await dashboard.app._exception_event.wait()

    with pytest.raises(Exception, match="planted"):
        run_dashboard(scenario, *busy_cluster())


@pytest.mark.parametrize("steps", [[], ["put cart milk"]])
def test_a_lab_that_must_exit_saves_any_new_steps(steps: list[str], log_directory: Path) -> None:
    app = LabApp(Run(steps=["put opened before"]), paints_per_s=0)

    async def feed() -> None:
        bug()  # Textual runs this before `run_worker` has returned.

    async def crash(_: object) -> None:
        for step in steps:
            app.steps.take(step)
        app.run_essential_worker(feed(), name="feed")

    with pytest.raises(DefectError, match="planted") as caught:
        asyncio.run(app.run_async(headless=True, auto_pilot=crash))
    assert_logged_once(log_directory, caught.value.hint)
    saved = {path.name: path.read_text() for path in log_directory.glob("*.lab")}
    assert saved == ({"kvctl-run.lab": app.lab.text} if steps else {})
    assert ("kvctl lab kvctl-run.lab" in caught.value.hint) == bool(steps)


def test_a_failed_background_task_is_survived() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.run_worker(asyncio.to_thread(bug))
        await dashboard.until(lambda: MESSAGE in dashboard.notice)
        await assert_other_pages_work(dashboard)

    run_dashboard(scenario, *busy_cluster())


def test_a_lab_step_that_a_bug_interrupts_has_no_effect() -> None:
    run = Run()
    with mock.patch.object(SteppedCluster, "run_for", bug), pytest.raises(RuntimeError):
        run.take("crash n1")
    assert "n1" in run.cluster.running()


def test_quitting_during_startup_is_not_a_defect() -> None:
    app = LabApp(Run(None, []), paints_per_s=0)

    async def quit_before_the_pages_are_loaded() -> None:
        async with app.run_test():
            app.exit()
            await app.navigator.finish_loading()
        await app.on_event(MouseDown(None, 1, 1, 0, 0, 1, False, False, False))

    asyncio.run(quit_before_the_pages_are_loaded())
    assert app.return_code == 0
