"""Tests that every way of ending a dashboard keeps the guarantees in `dashboard.exit_report`."""

import os
import signal
from collections.abc import Callable, Coroutine, Iterator
from typing import Any

import psutil
import pytest

from kvctl.api import Cluster
from kvctl.engine.reports import UP
from kvctl.paths import cluster_directory
from tests.dashboard.end_to_end.browser import Browse, Browser
from tests.dashboard.end_to_end.terminal import Terminal
from tests.dashboard.end_to_end.test_dashboard_browser import (
    HAS_FOCUS,
    DashboardServer,
    command_line_of,
    serve_dashboard,
)
from tests.dashboard.end_to_end.test_dashboard_pty import (
    open_dashboard,
    shows_all_up,
    start_traffic,
    traffic_keys,
)
from tests.support.waiting import DEADLINE_S, until, wait_until

LEFTOVER_KEYS = "some keys written by background traffic"


@pytest.fixture
def cluster(three_nodes: Cluster) -> Iterator[Cluster]:
    """The shared cluster, which is restored even if a dashboard has left it broken."""
    yield three_nodes
    three_nodes.heal()
    three_nodes.start("n1", "n2", "n3")
    three_nodes.wait("ready")
    with three_nodes.client() as client:
        for key in traffic_keys(three_nodes):
            client.delete(key, context=client.get(key).context)
    # The next test must not take a saved outcome for that of its own restart.
    for saved in cluster_directory(three_nodes.name, three_nodes.home).dashboard_warnings.glob("*"):
        saved.unlink()


def running_processes(cluster: Cluster) -> set[int | None]:
    return {node.pid for node in cluster.status().nodes if node.state == UP}


def assert_restarted_and_clean(cluster: Cluster, before: set[int | None]) -> None:
    assert len(running_processes(cluster) - before) == 3
    cluster.wait("ready")
    assert traffic_keys(cluster) == []


def is_restarting(text: str) -> bool:
    return "in progress..." in text or "restarted n1" in text


def signal_until_exit(terminal: Terminal, number: signal.Signals) -> None:
    """Send a signal again and again, as an impatient user or a supervisor does."""
    wait_until(
        lambda: terminal.process.send_signal(number) or terminal.process.poll() is not None,
        "the dashboard to exit",
        pause=terminal.read,
    )


TERMINAL_ENDINGS: dict[str, Callable[[Terminal], None]] = {
    "q": lambda terminal: terminal.press("q"),
    "Ctrl+C": lambda terminal: terminal.press("\x03"),
    "SIGINT": lambda terminal: signal_until_exit(terminal, signal.SIGINT),
    "SIGTERM": lambda terminal: signal_until_exit(terminal, signal.SIGTERM),
    "SIGHUP": lambda terminal: signal_until_exit(terminal, signal.SIGHUP),
    "closed window": Terminal.hang_up,
}


@pytest.mark.ci
@pytest.mark.sample(every=3)
@pytest.mark.parametrize("ending", TERMINAL_ENDINGS)
def test_a_restart_outlives_the_terminal_dashboard(cluster: Cluster, ending: str) -> None:
    before = running_processes(cluster)
    with open_dashboard(cluster) as terminal:
        start_traffic(terminal, cluster)
        terminal.press(":restart --all\r")
        terminal.until(lambda text: "Confirm" in text)
        terminal.press("y")
        terminal.until(is_restarting)
        TERMINAL_ENDINGS[ending](terminal)
        if ending == "closed window":
            terminal.process.wait(DEADLINE_S)
        else:
            terminal.wait_for_exit()
    assert_restarted_and_clean(cluster, before)


@pytest.mark.long
def test_sigint_still_ends_the_process_with_that_signal(cluster: Cluster) -> None:
    with open_dashboard(cluster) as terminal:
        terminal.until(shows_all_up)
        terminal.process.send_signal(signal.SIGINT)
        assert terminal.wait_for_exit() == -signal.SIGINT
        assert b"Traceback" not in terminal.output
        assert terminal.settings == terminal.settings_before


@pytest.mark.long
def test_the_next_dashboard_reports_what_a_closed_terminal_left(cluster: Cluster) -> None:
    with open_dashboard(cluster) as terminal:
        start_traffic(terminal, cluster)
        cluster.kill("n1", "n2", "n3")
        terminal.hang_up()
        terminal.process.wait(DEADLINE_S)
    with open_dashboard(cluster) as terminal:
        terminal.until(lambda text: LEFTOVER_KEYS in text)


WebEnding = Callable[[Browser, DashboardServer], Coroutine[Any, Any, object]]


def signal_server(number: signal.Signals, *, with_tabs: bool = False) -> WebEnding:
    """Return an ending that signals the server, or its whole process group as a terminal does."""

    async def end(browser: Browser, server: DashboardServer) -> None:
        (os.killpg if with_tabs else os.kill)(server.process.pid, number)

    return end


WEB_ENDINGS: dict[str, WebEnding] = {
    "reload": lambda browser, _: browser.call("Page.reload"),
    "closed tab": lambda browser, _: browser.leave(),
    "q": lambda browser, _: browser.press("q"),
    "SIGTERM": signal_server(signal.SIGTERM),
    "SIGHUP": signal_server(signal.SIGHUP),
    "Ctrl+C": signal_server(signal.SIGINT, with_tabs=True),
    "closed window": signal_server(signal.SIGHUP, with_tabs=True),
    "killed server": signal_server(signal.SIGKILL),
}


async def open_with_traffic(browser: Browser, server: DashboardServer, cluster: Cluster) -> None:
    await browser.open(server.url)
    await browser.until(shows_all_up)
    await browser.until_true(HAS_FOCUS)
    await browser.press("T")
    await until(lambda: traffic_keys(cluster), "the first key")


@pytest.mark.long
@pytest.mark.parametrize("ending", WEB_ENDINGS)
def test_a_restart_outlives_the_browser_tab(browse: Browse, cluster: Cluster, ending: str) -> None:
    before = running_processes(cluster)
    with serve_dashboard(cluster, "--writable") as server:

        async def scenario(browser: Browser) -> None:
            await open_with_traffic(browser, server, cluster)
            [tab] = server.tabs()
            await browser.type(":restart --all\r")
            await browser.until(lambda text: "Confirm" in text)
            await browser.press("y")
            await browser.until(is_restarting)
            await WEB_ENDINGS[ending](browser, server)
            await until(lambda: not is_alive(tab), "the tab's process to exit")

        browse(scenario)
    assert_restarted_and_clean(cluster, before)


@pytest.mark.long
def test_a_reloaded_page_and_then_the_server_report_leftover_keys(
    browse: Browse, cluster: Cluster
) -> None:
    with serve_dashboard(cluster, "--writable") as server:

        async def scenario(browser: Browser) -> None:
            await open_with_traffic(browser, server, cluster)
            cluster.kill("n1", "n2", "n3")
            await browser.call("Page.reload")
            await browser.until(lambda text: LEFTOVER_KEYS in text)
            cluster.start("n1", "n2", "n3")
            await browser.leave()
            earlier = set(traffic_keys(cluster))
            await open_with_traffic(browser, server, cluster)
            await until(lambda: set(traffic_keys(cluster)) - earlier, "a new key")
            cluster.kill("n1", "n2", "n3")
            server.process.terminate()
            await until(lambda: server.process.poll() is not None, "the server to exit")

        browse(scenario)
        assert server.process.stderr is not None
        assert server.process.stderr.read().count(LEFTOVER_KEYS) == 1


def is_alive(process: psutil.Process) -> bool:
    """Return False for a zombie too, since nothing may reap the tab of a killed server."""
    return bool(command_line_of(process))
