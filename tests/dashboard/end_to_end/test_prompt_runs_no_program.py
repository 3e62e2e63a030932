"""Tests that the dashboard's prompt cannot run a program, on a terminal or in a browser."""

import asyncio
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from kvctl import Cluster
from kvctl.cli.registry import COMMANDS
from kvctl.dashboard.actions import commands
from kvctl.dashboard.command_line import parse_command
from kvctl_node.errors import InvalidRequestError
from tests.cluster.command_process import start_kvctl
from tests.dashboard.end_to_end.terminal import Screen
from tests.support.ports import free_ports
from tests.support.program_commands import program_commands
from tests.support.waiting import DEADLINE_S
from tests.unit.analysis.cluster_view.scripted_cluster import all_up, view_after


def test_the_prompt_has_no_command_that_can_run_a_program() -> None:
    for name in commands.COMMANDS.keys() & COMMANDS.keys():
        assert COMMANDS[name].step_kind != "program" and not COMMANDS[name].runs_program_with


@pytest.mark.parametrize("line", [*program_commands(Path("ran")), "config edit", "run s.toml"])
def test_a_typed_program_is_refused(line: str) -> None:
    with pytest.raises(InvalidRequestError):
        parse_command(line, view_after(*all_up()), ["load"])


async def type_in_a_tab(port: int, token: str, lines: list[str]) -> None:
    """Type each line at the prompt, followed by a write that shows that it has been handled."""
    import aiohttp

    screen = Screen(120, 30)
    async with (
        asyncio.timeout(DEADLINE_S),
        aiohttp.ClientSession() as session,
        session.ws_connect(f"http://127.0.0.1:{port}/ws/{token}?width=120&height=30") as tab,
    ):

        async def until(condition: Callable[[str], bool]) -> None:
            while not condition(screen.text):
                screen.feed(await tab.receive_bytes())

        await until(lambda text: "n3" in text)
        for number, line in enumerate(lines):
            await tab.send_json(["stdin", f":{line}\r:incr typed 1000\r"])
            await until(lambda text, total=f"{number + 1}000": total in text)


@pytest.mark.long
def test_a_writable_web_dashboard_runs_no_program(three_nodes: Cluster, tmp_path: Path) -> None:
    pytest.importorskip("textual_serve")
    marker = tmp_path / "ran"
    lines = program_commands(marker)
    [port] = free_ports(1)
    arguments = ("dashboard", "--web", "--writable", "--port", str(port))
    with three_nodes.client() as client:
        client.put("doc", "a")
        for value in "ab":
            client.put("k", value, blind=True)
        with start_kvctl(three_nodes.home, *arguments, stderr=subprocess.STDOUT) as server:
            try:
                assert server.stdout
                token = server.stdout.readline().partition("?token=")[2].split()[0]
                asyncio.run(type_in_a_tab(port, token, lines))
            finally:
                server.send_signal(signal.SIGINT)
                server.communicate(timeout=DEADLINE_S)
        assert client.get("typed").value == f"{len(lines)}000".encode()
    assert not marker.exists()
