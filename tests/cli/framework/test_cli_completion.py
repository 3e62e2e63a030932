"""Tests for shell completion of commands, options, nodes and clusters."""

from __future__ import annotations

import pwd
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.cli import options
from kvctl.cli.context import all_commands
from tests.cli.cli_run import Command, CommandResult

pytestmark = pytest.mark.usefixtures("shop")


@pytest.fixture
def completed(kvctl: Command, monkeypatch: pytest.MonkeyPatch) -> Callable[[str], CommandResult]:
    """A function that requests completions for the end of a line, as bash does."""

    def complete(line: str) -> CommandResult:
        monkeypatch.setenv("_KVCTL_COMPLETE", "complete_bash")
        monkeypatch.setenv("COMP_WORDS", line)
        monkeypatch.setenv("COMP_CWORD", str(len(line.split(" ")) - 1))
        return kvctl()

    return complete


@pytest.mark.parametrize("line", ["kvctl kill n", "kvctl status -c s"])
def test_completion_errors_print_nothing(
    line: str, completed: Callable[[str], CommandResult], monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("cluster_names", "load_config"):
        monkeypatch.setattr(options, name, lambda *_: 1 / 0)
    assert completed(line)[1:] == (b"", "")


@pytest.mark.parametrize(
    ("line", "offered"),
    [
        ("kvctl re", ["restart", "resume", "resolve", "restore", "reset", "repair"]),
        ("kvctl -c shop config s", ["show", "set"]),
        ("kvctl get --expl", ["--explain"]),
        ("kvctl get -o js", ["json", "jsonl"]),
        ("kvctl kill n", ["n1", "n2", "n3", "n4", "n5"]),
        ("kvctl where k --without n1,n5", ["n1,n5"]),
        ("kvctl status -c sh", ["shop"]),
        ("kvctl kill -c absent n", []),
        ("kvctl check s", ["siblings", "set"]),
        ("kvctl check --faults kill,pa", ["kill,pause", "kill,partition"]),
        ("kvctl check --demand lin", ["linearizability"]),
        ("kvctl link n1 --kind h", ["hint", "hint-ack"]),
        ("kvctl schema wa", ["wait", "watch"]),
        ("kvctl config set mo", ["mode=sloppy", "mode=strict"]),
        ("kvctl config set timing.susp", ["timing.suspect_after_ms="]),
        ("kvctl lab pu", ["puzzles"]),
        ("kvctl --out", ["--output"]),
    ],
)
def test_completion_offers_matching_candidates(
    line: str, offered: list[str], completed: Callable[[str], CommandResult]
) -> None:
    outcome = completed(line)
    assert (outcome.code, outcome.text.split()) == (0, offered)


@pytest.mark.skipif(shutil.which("bash") is None, reason="needs bash")
@pytest.mark.parametrize(
    ("line", "inserted"),
    [
        ("kvctl status --cluster=sh", "shop "),
        ("kvctl -c sh", "shop "),
        ("kvctl config set timing.susp", "timing.suspect_after_ms="),
        ("kvctl config set mode=st", "strict "),
        ("kvctl config set r=", ""),
        ("kvctl kill n1,n", "n1,n1 n1,n2 n1,n3 n1,n4 n1,n5 "),
    ],
)
def test_bash_appends_a_space_only_after_a_complete_word(
    line: str, inserted: str, kvctl: Command, tmp_path: Path
) -> None:
    program = tmp_path / "kvctl"
    program.write_text(f'#!/bin/sh\nexec "{sys.executable}" -m kvctl "$@"\n')
    program.chmod(0o700)
    script = kvctl("completion", "show", "bash").text + (
        "blank=' '\ncompopt() { blank=''; }\n"
        'COMP_LINE=$1 COMP_POINT=${#1}\n_kvctl_completion "$2"\n'
        'for one in "${COMPREPLY[@]}"; do printf "%s%s" "$one" "$blank"; done\n'
    )
    process = subprocess.run(
        ["bash", "-c", script, "bash", line, program], capture_output=True, text=True, check=True
    )
    assert (process.stdout, process.stderr) == (inserted, "")


def test_install_without_a_home_directory_suggests_completion_show(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("HOME")
    monkeypatch.setattr(pwd, "getpwuid", Mock(side_effect=KeyError))
    outcome = kvctl("completion", "install", "bash")
    assert outcome.code == 2
    assert "kvctl completion show bash" in outcome.stderr


def test_each_shell_has_a_script_and_installing_is_idempotent(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    for shell, file in {
        "bash": ".bash_completions/kvctl.sh",
        "zsh": ".zfunc/_kvctl",
        "fish": ".config/fish/completions/kvctl.fish",
    }.items():
        monkeypatch.setenv("SHELL", f"/usr/bin/{shell}")
        script = kvctl("completion", "show").text
        assert f"_KVCTL_COMPLETE=complete_{shell}" in script
        assert kvctl("completion", "install").code == kvctl("completion", "install").code == 0
        assert (tmp_path / file).read_text() == script
    assert (tmp_path / ".bashrc").read_text() == "\nsource ~/.bash_completions/kvctl.sh\n"
    monkeypatch.setenv("SHELL", "/bin/false")
    assert "specify the shell: bash, zsh or fish" in kvctl("completion", "show").stderr


@pytest.mark.parametrize(
    ("shell", "typed", "printed", "code"),
    [
        ("zsh", "kvctl config s", """_arguments '*: :(("show":"Show the""", 0),
        ("zsh", "kvctl get k", "_files\n", 0),
        ("fish", "kvctl config s", "show\tShow the cluster's configuration", 0),
        ("fish", "kvctl get k", "", 1),
    ],
)
def test_completions_use_each_shells_format(
    shell: str, typed: str, printed: str, code: int, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Completion must also work with the environment variable set by earlier releases' scripts."""
    monkeypatch.setenv("_KVCTL_COMPLETE", f"complete_{shell}")
    for name in ("_TYPER_COMPLETE_ARGS", "KVCTL_TYPED"):
        monkeypatch.setenv(name, typed)
        outcome = kvctl()
        assert outcome.code == code
        assert outcome.text.startswith(printed) and bool(outcome.text) == bool(printed)


FREE_FORM_METAVARS = {
    *("KEY", "K", "VALUE", "V", "PREFIX", "TOKEN", "DOT", "CMD", "CMD...", "DURATION", "P%", "ID"),
    *("URL", "[HOST]:PORT", "POSITION", "VERSION", "LINK", "N", "Z", "DC=K,...", "NODE=X,..."),
    *("NODE=Z,...", "[NAME]", "CLAIM", "FILE", "DIR", "FIELD", "CHAR", "CHARSET", "ARGS..."),
    *("ELEMENT", "SOLUTION", "KEYSPACE", "TABLE"),
}
"""The metavars of parameters whose values cannot be enumerated."""


def test_every_enumerable_parameter_has_a_completer() -> None:
    """If a parameter had no completer, the shell would offer file names for it."""
    for command in all_commands():
        for parameter in command.parameters:
            is_text = parameter.kind in (str, bytes, list[str], list[bytes], tuple[str, ...])
            if (
                is_text
                and parameter.metavar not in FREE_FORM_METAVARS
                and command.path != "node add"
            ):
                assert parameter.completer, (command.path, parameter.name)
