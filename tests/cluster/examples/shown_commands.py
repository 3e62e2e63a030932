"""Run a page's example commands in a terminal, and compare their output with the page.

A line of code that begins with `$ ` is a command. It continues while its lines end with `&&`, `|`
or a backslash, and the lines below it are its output. A command in an `sh` block continues after
`&&`. It is typed starting at `kvctl up`, and the next `text` block is its output.

* Line wrapping and values that vary between runs may differ (see `masking`); the rest must match.
* `...` matches any text.
* A command must exit with code 0 unless its output shows an error.
* A command's output may be omitted. After `-q`, omitted output means that there must be none.
* A trailing `^C` means that the reader presses Ctrl-C at that point.
* The dashboard is closed by pressing q.
* Workloads are scaled down, and checks use a fixed seed so that their faults are reproducible.

A `lab` block is saved under the file name that ends the sentence before it.
A `toml` block is saved as `mine.toml`, unless it follows "Save this as `NAME`:".
`python` blocks run last, and those that contain tests run together under pytest. A block that
starts with a decorator is an excerpt, and is not run.
"""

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
from tests.cluster.examples.masking import output_matches
from tests.dashboard.end_to_end.terminal import Terminal
from tests.support.outdated import fail_as_outdated
from tests.support.ports import free_ports
from tests.support.waiting import DEADLINE_S

COLUMNS, ROWS = 96, 120
"""Narrow enough that output, indented by four columns on its page, fits in the 100 columns of
`kvctl help`. Tall enough that nothing is paged or scrolls off.
"""
_PROMPT = "$ "
CONTINUATIONS = ("&&", "|", "\\")
_CODE = "    "
_PORTS = ("6380", "8080")
"""The Redis and HTTP gateway ports that pages show. Tests substitute free ports."""
_EXTRA_OPTIONS = {
    "kvctl check ": " --rate 100 --seed 5",
    "kvctl check set ": " --nodes 3 --time 6s",  # The README's check runs at full size.
    "kvctl demo ": " </dev/null",  # On a terminal, the closing question waits for Enter.
    "kvctl bench ": " --time 300ms --keys 1000",
}
"""Options to append, by command prefix. If an option is repeated, the last value wins."""
_CLUSTER_CREATING_COMMANDS = re.compile(r"kvctl (up|check|run)\b")
_TERMINAL_VARIABLES = ("COLUMNS", "LINES", "TERM")
_INTERRUPT = "^C"
_INTERRUPTED_EXIT_CODE = -signal.SIGINT
_PYTHON = re.compile(r"```python\n(?!@)(.*?)```", re.DOTALL)
_LAB = re.compile(r"`(\w+\.lab)`:\n\n```lab\n(.*?)```", re.DOTALL)
_TOML = re.compile(r"(?:this as `(\w+\.toml)`:\n\n)?```toml\n(.*?)```", re.DOTALL)


class ShownCommand(NamedTuple):
    """An example command on a page, and the location of its output."""

    command: str
    output: str = ""
    """The output without indentation. Empty if the page shows none."""
    begin: int = 0
    end: int = 0
    """The zero-based line range of the output. `end` is exclusive."""
    indentation: str = ""

    def matches(self, printed: str) -> bool:
        """Return whether the command printed the output that the page shows."""
        return output_matches(self.output.removesuffix(_INTERRUPT), printed, self.command)


def shown_commands(text: str) -> list[ShownCommand]:
    """Return the example commands of a page, in order."""
    lines = text.splitlines()
    found: list[ShownCommand] = []
    fence = ""
    index = 0
    while index < len(lines):
        line = lines[index]
        index += 1
        if line.startswith("```"):
            fence = line.removeprefix("```")
            if fence == "text":
                begin, index = index, lines.index("```", index)
                output = "\n".join(lines[begin:index])
                found[-1] = found[-1]._replace(output=output, begin=begin, end=index)
            continue
        indentation = "" if fence else _CODE
        while fence == "sh" and line.endswith("&&"):
            line += " " + lines[index].strip()
            index += 1
        if fence == "sh" and "kvctl up" in line:
            found.append(ShownCommand(line[line.index("kvctl up") :]))
        elif line.startswith(indentation + _PROMPT):
            while line.endswith(CONTINUATIONS):
                line += "\n" + lines[index].removeprefix(indentation)
                index += 1
            begin = index
            while index < len(lines) and _is_output(lines[index], indentation):
                index += 1
            while index > begin and not lines[index - 1].strip():
                index -= 1
            output = "\n".join(
                output_line.removeprefix(indentation) for output_line in lines[begin:index]
            )
            command = line.strip().removeprefix(_PROMPT)
            found.append(ShownCommand(command, output, begin, index, indentation))
    return found


def _is_output(line: str, indentation: str) -> bool:
    if line.startswith((indentation + _PROMPT, "```")):
        return False
    return line.startswith(indentation) or not line.strip()


class Reader:
    """A simulated reader who types a page's commands into a terminal."""

    def __init__(self, home: Path, folder: Path, cluster: str = "") -> None:
        """`cluster` is the name of the test cluster, which appears as `default` in the output."""
        script = folder / "kvctl"
        script.write_text(f'#!/bin/sh\nexec {sys.executable} -m kvctl "$@"\n')
        script.chmod(0o700)
        self._folder = folder
        self._ports = dict(zip(_PORTS, map(str, free_ports(len(_PORTS))), strict=True))
        self._cluster = re.compile(rf"(?<!level )\b{cluster}\b") if cluster else None
        self.environment = {
            # A pytest-xdist worker sets COLUMNS, which would override the terminal's width.
            **{
                name: value for name, value in os.environ.items() if name not in _TERMINAL_VARIABLES
            },
            "PATH": f"{folder}{os.pathsep}{os.environ['PATH']}",
            "HOME": str(folder),
            "KVCTL_HOME": str(home),
            # Like `default`, a cluster that is selected by name can be erased without a prompt.
            **({"KVCTL_CLUSTER": cluster} if cluster else {}),
            "NO_COLOR": "1",
        }

    def type(self, shown: ShownCommand) -> tuple[str, int]:
        """Run a command in a terminal, and return the final screen and the exit code."""
        line = re.sub("|".join(_PORTS), lambda port: self._ports[port[0]], shown.command)
        line += "".join(
            options for prefix, options in _EXTRA_OPTIONS.items() if line.startswith(prefix)
        )
        with Terminal(
            [line],
            columns=COLUMNS,
            rows=ROWS,
            environment=self.environment,
            program=("bash", "-o", "pipefail", "-c"),
            folder=self._folder,
        ) as terminal:
            is_interrupted = True
            if shown.output.endswith(_INTERRUPT):
                terminal.until(lambda text: shown.matches(self._normalize_screen(text)))
                os.killpg(terminal.process.pid, signal.SIGINT)
            elif "dashboard" in shown.command:
                terminal.until(lambda text: "help" in text)
                terminal.press("q")
            else:
                is_interrupted = False
            code = terminal.wait_for_exit()
            return self._normalize_screen(
                terminal.text
            ), 0 if is_interrupted and code == _INTERRUPTED_EXIT_CODE else code

    def _normalize_screen(self, screen: str) -> str:
        text = screen.rstrip()
        for shown, actual in self._ports.items():
            text = text.replace(f":{actual}", f":{shown}").replace(actual, shown.rjust(len(actual)))
        return self._cluster.sub("default", text) if self._cluster else text


def has_own_cluster(page: str) -> bool:
    """Return True if the page's first command creates a cluster."""
    commands = shown_commands(page)
    return bool(commands and _CLUSTER_CREATING_COMMANDS.match(commands[0].command))


@contextmanager
def open_reader(page: str, folder: Path) -> Iterator[Reader]:
    """Yield a reader for the page.

    A page that creates its own cluster gets an empty home. Any other page gets a new three-node
    cluster, because `Cluster.reset` leaves tombstones, events and settings that affect the output.
    """
    for name, file in _LAB.findall(page):
        (folder / name).write_text(file, encoding="utf-8")
    for name, file in _TOML.findall(page):
        (folder / (name or "mine.toml")).write_text(file, encoding="utf-8")
    if not has_own_cluster(page):
        with Cluster(nodes=3) as cluster:
            cluster.wait("converged", timeout_s=DEADLINE_S)
            yield Reader(cluster.home, folder, cluster.name)
        return
    with open_new_home(folder) as reader:
        yield reader


@contextmanager
def open_new_home(folder: Path) -> Iterator[Reader]:
    """Yield a reader with an empty home, and delete the reader's clusters afterward."""
    home = folder / "home"
    try:
        yield Reader(home, folder)
    finally:
        for leftover in Home(home).clusters():
            Cluster(name=leftover.name, home=home).down(purge=True)


def has_examples(page: str) -> bool:
    """Return True if the page has commands or Python code to run."""
    return bool(shown_commands(page) or _PYTHON.search(page))


def check_page(name: str, page: str, folder: Path, *, full_size: bool = False) -> None:
    """Run a page's commands and then its Python blocks, and fail if the page is wrong.

    Simulated tests make only ten runs each, unless `full_size` is set.
    """
    with open_reader(page, folder) as reader:
        for shown in shown_commands(page):
            printed, code = reader.type(shown)
            checks_output = shown.output or shown.command.endswith(" -q")  # -q must be silent.
            if checks_output and not shown.matches(printed):
                fail_as_outdated(
                    f"the output of `{shown.command}` on the page {name}",
                    shown.output,
                    printed,
                    update_command=f"python -m tests.cluster.examples {name}",
                )
            fails = "error:" in shown.output and "echo $?" not in shown.command
            assert (code != 0) == fails, (shown.command, code, printed)
            assert "internal error" not in printed, (shown.command, printed)
        tests = []
        for number, program in enumerate(_PYTHON.findall(page)):
            named = re.match(r"# (\w+\.py)\n", program)  # a module that other blocks import
            file = folder / (named[1] if named else f"test_{number}.py")
            file.write_text(program)
            if "def test_" in program:
                tests.append(file)
            else:
                _run_python(reader, folder, file)
        if tests:
            options = ["-q", "-pno:hypothesispytest", f"--basetemp={folder / 'tmp'}"]
            if not full_size:
                options.append("--kvctl-runs=10")
            _run_python(reader, folder, "-m", "pytest", *options, *tests)


def _run_python(reader: Reader, folder: Path, *arguments: str | Path) -> None:
    process = subprocess.run(
        [sys.executable, *arguments],
        cwd=folder,
        env=reader.environment,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    assert process.returncode == 0, (process.stdout, process.stderr)
