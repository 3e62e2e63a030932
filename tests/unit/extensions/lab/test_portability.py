"""Tests that the lab needs nothing that Python lacks in a browser."""

import re
import subprocess
import sys
from pathlib import Path
from random import Random

import mmh3
import pytest

from kvctl.extensions.lab.browser import murmur3

ROOT = Path(__file__).parents[4]
UNAVAILABLE = (
    *("zmq", "psutil", "sqlitedict", "typer", "multiprocessing"),
    *("fcntl", "grp", "pty", "pwd", "resource", "termios", "tty"),
)
USE_THE_LAB = f"""
import sys
sys.modules.update(dict.fromkeys({UNAVAILABLE}))  # Importing one of these now fails.

import kvctl.extensions.lab.tui.key_page
import kvctl.extensions.lab.browser.session
from kvctl.dashboard.actions.commands import resolve_command
from kvctl.dashboard.pages import PAGES, page_class
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.cluster_view import build_view

for name in PAGES.values():
    page_class(name)
view = build_view(Run(None, ["put cart apples", "settle", "scan"]))
# The dashboard's keys and menus load their commands on demand.
for command in ("kill", "stop", "restart", "pause", "wipe", "isolate", "repair", "node rm"):
    resolve_command(view, *command.split(), "n1")
resolve_command(view, "inspect", "cart")
for command in ("heal", "partition n1 n2,n3", "node add", "merkle n1 n2", "handoff n1"):
    resolve_command(view, *command.split())
"""


@pytest.mark.ci
def test_the_lab_needs_no_sockets_processes_or_posix_modules() -> None:
    command = [sys.executable, "-c", USE_THE_LAB]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_the_help_needs_no_other_page_of_the_manual() -> None:
    """The bundle has only this page, and a link to a section reads the page that it points to."""
    page = (ROOT / "kvctl/manual/reference/dashboard-reference.md").read_text(encoding="utf-8")
    assert re.findall(r"[\w-]+\.md#[\w-]+", page) == []


def test_the_python_murmur3_matches_every_mmh3_function_in_use() -> None:
    sources = [*ROOT.glob("kvctl/**/*.py"), *ROOT.glob("node/**/*.py")]
    text = "".join(path.read_text(encoding="utf-8") for path in sources)
    names = set(re.findall(r"\bmmh3(?:\.| import )(\w+)", text))
    assert names
    for name in names:
        ours, original = getattr(murmur3, name), getattr(mmh3, name)
        for data in map(Random(0).randbytes, (*range(50), 1000)):
            assert ours(data) == original(data), name
            if name.startswith("hash"):
                assert ours(data, signed=False) == original(data, signed=False), name
