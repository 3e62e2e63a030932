"""The commands that a page shows, run at a terminal, and what they printed held against the page.

A line of code that begins with `$ ` is a command, and the lines below it are its output. A command
in an `sh` block continues while its lines end with `&&`. It is typed starting at `kvctl up`, and
the next `text` block is its output.

* Line wrapping and values that vary between runs may differ (see `masking`); the rest must match.
* `...` stands for any text.
* A command ends with 0, unless its output has an error.
* The output of a command may be left out, except after `-q`, which promises that there is none.
* `^C` at the end means that a reader presses Ctrl-C there.
* The dashboard is left with q.
* A load is made light, and the faults of a check are the same in every run.

A `toml` block is the reader's file `mine.toml`. `python` blocks are run at the end: those that have
tests by pytest, together.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from kvctl.api import Cluster
from kvctl.cluster.home import Home
from tests.cluster.examples.masking import agrees
from tests.dashboard.end_to_end.terminal import Terminal
from tests.ports import free_ports

COLUMNS, ROWS = 96, 120
"""So few columns that an output, four further in on its page, fits where `kvctl help` draws it on
100; so many rows that nothing is paged, nor scrolls away."""
DEADLINE_S = 120.0
_PROMPT = "$ "
_CODE = "    "
_PORT = "6380"
"""The one that pages name. A free one is taken in its place."""
_LIGHTER = {
    "kvctl check ": " --rate 100 --seed 5",
    "kvctl check set ": " --nodes 3 --time 6s",  # that of the README has its full size
    "kvctl bench ": " --time 300ms --keys 1000",
}
"""How a command begins → what is typed behind it. Of an option given twice, the later counts."""
_STARTING = ("kvctl up", "kvctl check", "kvctl run")
_INTERRUPT = "^C"
_LEFT_EARLY = 130
_PYTHON = re.compile(r"```python\n(.*?)```", re.DOTALL)
_TOML = re.compile(r"```toml\n(.*?)```", re.DOTALL)


class ShownCommand(NamedTuple):
    """A command of a page, and where its output stands."""

    command: str
    output: str = ""
    """Without the indentation; empty if the page shows none."""
    begin: int = 0
    end: int = 0
    """The lines of the output, counted from 0; `end` is the first one after it."""
    indentation: str = ""

    def matches(self, printed: str) -> bool:
        """Return whether the command printed the output that the page shows."""
        return agrees(self.output.removesuffix(_INTERRUPT), printed, self.command)


def shown_commands(text: str) -> list[ShownCommand]:
    """All commands of a page, in their order."""
    lines = text.splitlines()
    found: list[ShownCommand] = []
    fence = ""
    place = 0
    while place < len(lines):
        line = lines[place]
        place += 1
        if line.startswith("```"):
            fence = line.removeprefix("```")
            if fence == "text":
                begin, place = place, lines.index("```", place)
                output = "\n".join(lines[begin:place])
                found[-1] = found[-1]._replace(output=output, begin=begin, end=place)
            continue
        indentation = "" if fence else _CODE
        while fence == "sh" and line.endswith("&&"):
            line += " " + lines[place].strip()
            place += 1
        if fence == "sh" and "kvctl up" in line:
            found.append(ShownCommand(line[line.index("kvctl up") :]))
        elif line.startswith(indentation + _PROMPT):
            begin = place
            while place < len(lines) and _is_output(lines[place], indentation):
                place += 1
            while place > begin and not lines[place - 1].strip():
                place -= 1
            output = "\n".join(one.removeprefix(indentation) for one in lines[begin:place])
            command = line.strip().removeprefix(_PROMPT)
            found.append(ShownCommand(command, output, begin, place, indentation))
    return found


def _is_output(line: str, indentation: str) -> bool:
    if line.startswith((indentation + _PROMPT, "```")):
        return False
    return line.startswith(indentation) or not line.strip()


class Reader:
    """Somebody who types what a page shows."""

    def __init__(self, home: Path, folder: Path, cluster: str = "") -> None:
        """`cluster`: the one in this home that has the name `default` for all other readers."""
        script = folder / "kvctl"
        script.write_text(f'#!/bin/sh\nexec {sys.executable} -m kvctl "$@"\n')
        script.chmod(0o700)
        self._folder = folder
        self._port = str(free_ports(1)[0])
        self._cluster = re.compile(rf"(?<!level )\b{cluster}\b") if cluster else None
        self.environment = {
            **os.environ,
            "PATH": f"{folder}{os.pathsep}{os.environ['PATH']}",
            "HOME": str(folder),
            "KVCTL_HOME": str(home),
            "NO_COLOR": "1",
        }

    def type(self, shown: ShownCommand) -> tuple[str, int]:
        """Type it at a terminal. Returns what the screen shows at the end, and the exit code."""
        line = shown.command.replace(_PORT, self._port)
        line += "".join(more for begin, more in _LIGHTER.items() if line.startswith(begin))
        with Terminal(
            [line],
            columns=COLUMNS,
            rows=ROWS,
            environment=self.environment,
            program=("bash", "-o", "pipefail", "-c"),
            folder=self._folder,
        ) as terminal:
            leaves_early = True
            if shown.output.endswith(_INTERRUPT):
                terminal.until(lambda text: shown.matches(self._seen(text)))
                os.killpg(terminal.process.pid, signal.SIGINT)
            elif "dashboard" in shown.command:
                terminal.until(lambda text: "help" in text)
                terminal.press("q")
            else:
                leaves_early = False
            code = terminal.until_ended(within_s=DEADLINE_S)
            return self._seen(terminal.text), 0 if leaves_early and code == _LEFT_EARLY else code

    def _seen(self, screen: str) -> str:
        text = screen.rstrip().replace(self._port, _PORT.rjust(len(self._port)))
        return self._cluster.sub("default", text) if self._cluster else text


def has_own_cluster(page: str) -> bool:
    """Whether its first command starts one."""
    commands = shown_commands(page)
    return bool(commands) and commands[0].command.startswith(_STARTING)


@contextmanager
def reader_of(page: str, shared: Cluster, folder: Path) -> Iterator[Reader]:
    """A page that starts a cluster of its own is read on a machine without clusters, all others
    with the shared one, which is made as new."""
    for file in _TOML.findall(page):
        (folder / "mine.toml").write_text(file, encoding="utf-8")
    if not has_own_cluster(page):
        shared.reset()
        yield Reader(shared.home, folder, shared.name)
        return
    home = folder / "home"
    try:
        yield Reader(home, folder)
    finally:
        for left in Home(home).clusters():
            Cluster(name=left.name, home=home).down(purge=True)


def has_examples(page: str) -> bool:
    """Whether there is anything to type, or to run."""
    return bool(shown_commands(page) or _PYTHON.search(page))


def check_page(page: str, shared: Cluster, folder: Path, *, seen_in: str = "") -> None:
    """Do all that a page shows, its Python at the end. Fails where the page is wrong.

    `seen_in`: another page, whose Python is run there.
    """
    with reader_of(page, shared, folder) as reader:
        for shown in shown_commands(page):
            printed, code = reader.type(shown)
            is_told = shown.output or shown.command.endswith(" -q")  # then nothing is to be seen
            assert not is_told or shown.matches(printed), (shown.command, printed)
            fails = "error:" in shown.output and "echo $?" not in shown.command
            assert (code != 0) == fails, (shown.command, code, printed)
            assert "internal error" not in printed, (shown.command, printed)
        programs = [one for one in _PYTHON.findall(page) if one not in _PYTHON.findall(seen_in)]
        tests = []
        for number, program in enumerate(programs):
            file = folder / f"test_{number}.py"
            file.write_text(program)
            if "def test_" in program:
                tests.append(file)
            else:
                _run_python(reader, folder, file)
        if tests:
            _run_python(reader, folder, "-m", "pytest", "-q", "-p", "no:hypothesispytest", *tests)


def _run_python(reader: Reader, folder: Path, *arguments: str | Path) -> None:
    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=folder,
        env=reader.environment,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    assert done.returncode == 0, (done.stdout, done.stderr)
