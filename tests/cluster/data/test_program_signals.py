"""Tests of the programs that `update`, `--merge` and scenarios run, on a controlling terminal."""

import os
import shlex
import signal
import sys

import pytest

from kvctl.api import Cluster
from tests.dashboard.end_to_end.terminal import Terminal
from tests.support.demos import is_alive

LAUNCHER = """
import fcntl, resource, signal, termios
from kvctl.__main__ import main
fcntl.ioctl(0, termios.TIOCSCTTY, 0)
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
signal.signal(signal.SIGQUIT, signal.SIG_DFL)
signal.signal(signal.SIGCHLD, signal.SIG_IGN)
main()
"""
EDITOR = """
import os, signal, time, tty
log = open("signals", "w", buffering=1)
for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
    signal.signal(number, lambda number, _: print(number, file=log))
terminal = open("/dev/tty", "w")
tty.setcbreak(terminal)
print("editing", file=terminal, flush=True)
while not os.path.getsize("signals"):
    time.sleep(0.01)
time.sleep(0.2)  # A second signal would arrive during this cleanup.
print("cleaned", file=log)
print("half a value")
"""
SCENARIO = """
title = "One program"
cluster = { nodes = 3 }
[[step]]
run = "kvctl exec -- sh script"
exit = 0
"""
KEYS = {signal.SIGINT: "\x03", signal.SIGQUIT: "\x1c"}
both_commands = pytest.mark.parametrize("command", ["update", "resolve"])


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=3) as cluster:
        yield cluster


@pytest.fixture
def values(cluster):
    """Write the key of each command, and return a function that reads its values."""
    with cluster.client() as client:
        client.put("update", "old")
        context = client.put("resolve", "first").context
        for value in ("a", "b"):
            client.put("resolve", value, context=context)
        yield lambda key: client.get(key).values


@pytest.fixture
def start(cluster, tmp_path):
    def start(command, script):
        (tmp_path / "script").write_text(script)
        (tmp_path / "s.toml").write_text(SCENARIO)
        line = {
            "update": "update update -- sh script",
            "resolve": "resolve resolve --merge 'exec sh script'",
            "run": f"-c {cluster.name} run s.toml",
        }[command]
        return Terminal(
            shlex.split(line),
            environment={"KVCTL_HOME": str(cluster.home)},
            program=(sys.executable, "-c", LAUNCHER),
            folder=tmp_path,
        )

    return start


@pytest.mark.sample("update", ci="all")
@pytest.mark.parametrize("command", ["update", "resolve", "run"])
def test_a_failure_is_noticed_although_the_parent_ignores_sigchld(start, values, command):
    before = values(command)
    with start(command, "echo half; exit 3") as terminal:
        assert terminal.wait_for_exit() == 1
    assert values(command) == before


@both_commands
def test_a_prompt_appears_and_a_background_child_delays_nothing(start, values, command, tmp_path):
    script = """
        trap '' HUP
        printf 'name?' >&2; read name </dev/tty
        sleep 300 >/dev/null & echo $! >pid
        printf %s "$name"; [ ! -t 2 ] || printf ' on a terminal'
    """
    with start(command, script) as terminal:
        terminal.until(lambda screen: "name?" in screen)
        terminal.press("new\n")
        assert terminal.wait_for_exit() == 0
    pid = int((tmp_path / "pid").read_text())
    assert is_alive(pid)
    os.kill(pid, signal.SIGKILL)
    assert values(command) == (b"new on a terminal" if command == "update" else b"new",)


@pytest.mark.sample("SIGINT-update", "SIGTERM-resolve", ci="all")
@both_commands
@pytest.mark.parametrize("name", ["SIGINT", "SIGQUIT", "SIGTERM", "SIGHUP"])
def test_a_program_gets_one_signal_and_time_to_clean_up(start, values, command, name, tmp_path):
    number, before = signal.Signals[name], values(command)
    with start(command, shlex.join(["exec", sys.executable, "-c", EDITOR])) as terminal:
        terminal.until(lambda screen: "editing" in screen)
        if number in KEYS:
            terminal.press(KEYS[number])
        else:
            terminal.process.send_signal(number)
        assert terminal.wait_for_exit() == -number
        assert (tmp_path / "signals").read_text() == f"{number:d}\ncleaned\n"
        if sys.platform == "linux":  # macOS revokes a terminal when its session ends.
            assert terminal.settings == terminal.settings_before
    assert values(command) == before


@pytest.mark.ci
def test_sigquit_stops_the_program_of_a_step(start, tmp_path):
    with start("run", "echo $$ >pid; touch ready; exec sleep 30") as terminal:
        terminal.until(lambda _: (tmp_path / "ready").exists())
        terminal.press(KEYS[signal.SIGQUIT])
        assert terminal.wait_for_exit() == -signal.SIGQUIT
    assert not is_alive(int((tmp_path / "pid").read_text()))
