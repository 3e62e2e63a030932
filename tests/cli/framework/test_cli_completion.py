"""Tests for shell completion of commands, options, nodes and clusters."""

import pwd
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.cli import options
from kvctl.cli.registration import all_commands
from tests.cli.cli_run import Command, CommandResult
from tests.dashboard.end_to_end.terminal import Terminal

pytestmark = pytest.mark.usefixtures("shop")


@pytest.fixture
def completed(kvctl: Command, monkeypatch: pytest.MonkeyPatch) -> Callable[[str], CommandResult]:
    """A function that requests completions for the end of a line, as bash does."""

    def complete(line: str) -> CommandResult:
        monkeypatch.setenv("_KVCTL_COMPLETE", "complete_bash")
        monkeypatch.setenv("KVCTL_TYPED", line)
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
        ("kvctl re", ["resolve", "restart", "resume", "reset", "repair", "restore", "recover"]),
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
        ("kvctl config get quorum.m", ["quorum.mode"]),
        ("kvctl help exit-", ["exit-codes"]),
        ("kvctl --out", ["--output"]),
    ],
)
def test_completion_offers_matching_candidates(
    line: str, offered: list[str], completed: Callable[[str], CommandResult]
) -> None:
    outcome = completed(line)
    assert (outcome.code, outcome.text.split()) == (0, offered)


@pytest.mark.sample(every=3)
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
        'for word in "${COMPREPLY[@]}"; do printf "%s%s" "$word" "$blank"; done\n'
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
    for name in ("ZDOTDIR", "XDG_CONFIG_HOME"):
        monkeypatch.delenv(name, raising=False)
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
    "content", [b"# caf\xe9\n\0", b"# source ~/.bash_completions/kvctl.sh", b"no final newline"]
)
def test_install_appends_to_any_startup_file(
    content: bytes, kvctl: Command, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    startup = tmp_path / ".bashrc"
    startup.write_bytes(content)
    assert kvctl("completion", "install", "bash").code == 0
    assert startup.read_bytes() == content + b"\nsource ~/.bash_completions/kvctl.sh\n"


def test_install_prints_the_line_that_it_cannot_add(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".bashrc").mkdir()  # fails even for root, like a read-only file
    outcome = kvctl("completion", "install", "bash")
    assert outcome.code == 74
    assert "add `source ~/.bash_completions/kvctl.sh`" in outcome.stderr


def test_bash_expands_an_alias_without_bash_aliases(kvctl: Command, tmp_path: Path) -> None:
    """macOS has bash 3.2, which lacks that array."""
    program = tmp_path / "echo-line"
    program.write_text('#!/bin/sh\nprintf %s "$KVCTL_TYPED"\n')
    program.chmod(0o700)
    expansion = f"{program} --cluster='$(shop)'"
    script = kvctl("completion", "show", "bash").text + (
        'unset BASH_ALIASES; alias k="$1"\n'
        "COMP_LINE='k sh' COMP_POINT=4; _kvctl_completion k; printf %s \"${COMPREPLY[0]}\""
    )
    line = subprocess.check_output(["bash", "-c", script, "bash", expansion], text=True)
    assert line == f"{expansion} sh"


STARTUP_FILES = {
    "bash": {".bashrc": "PS1='% '; alias k='kvctl config'; complete -F _kvctl_completion k"},
    "zsh": {
        ".zshenv": "ZDOTDIR=~/zsh; unsetopt global_rcs",
        "zsh/.zshrc": "PS1='%% '; alias k='kvctl config'",
    },
    "fish": {
        "xdg/fish/config.fish": "function fish_prompt; printf '%% '; end; alias k='kvctl config'\n"
        "set fish_autosuggestion_enabled 0",
        ".local/share/fish/generated_completions/none": "",  # or fish parses every man page
    },
}


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize("shell", STARTUP_FILES)
def test_tab_completes_in_the_real_shell(
    shell: str, kvctl: Command, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    if shutil.which(shell) is None:
        pytest.skip(f"needs {shell}")
    home = tmp_path / "user"
    program = f'#!/bin/sh\nexec "{sys.executable}" -m kvctl "$@"\n'
    for name, text in {**STARTUP_FILES[shell], "bin/kvctl": program, "users.csv": ""}.items():
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_text(text)
    (home / "bin/kvctl").chmod(0o700)
    monkeypatch.setenv("PATH", str(home / "bin"), prepend=":")
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(home / "xdg"))
    for name in ("ZDOTDIR", "XDG_DATA_HOME"):
        monkeypatch.delenv(name, raising=False)
    assert kvctl("completion", "install", shell).code == 0
    login = (  # zsh and fish need a controlling terminal.
        "import fcntl, os, sys, termios\n"
        "fcntl.ioctl(0, termios.TIOCSCTTY); os.execvp(sys.argv[1], sys.argv[1:])"
    )
    # Without `compopt`, bash 3 cannot turn off its fallback to file names.
    compopt = subprocess.run(["bash", "-c", "type compopt"], capture_output=True, check=False)
    offers_files = shell == "bash" and compopt.returncode != 0
    with Terminal([shell, "-i"], program=[sys.executable, "-c", login], folder=home) as terminal:
        terminal.until(lambda text: text.rstrip().endswith("%"))
        for typed, completed in {
            "kvctl dashb": "kvctl dashboard ",  # the very first Tab
            "k sh": "k show ",
            "kvctl get use": "kvctl get users.csv " if offers_files else "kvctl get use",
            "kvctl get k > use": "kvctl get k > users.csv ",
        }.items():
            terminal.press(f"{typed}\t=END")
            terminal.until(lambda text: "=END" in text)
            assert terminal.text.rstrip().splitlines()[-1] == f"% {completed}=END"
            terminal.press("\x15")  # Ctrl-U
            terminal.until(lambda text: "=END" not in text)


@pytest.mark.parametrize(
    ("shell", "typed", "printed", "code"),
    [
        ("zsh", "kvctl config s", """_arguments '*: :(("show":"Show the""", 0),
        ("zsh", "kvctl load k", "_files\n", 0),
        ("fish", "kvctl config s", "show\tShow the cluster's configuration", 0),
        ("fish", "kvctl load k", "", 1),
    ],
)
def test_completions_use_each_shells_format(
    shell: str, typed: str, printed: str, code: int, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("_KVCTL_COMPLETE", f"complete_{shell}")
    monkeypatch.setenv("KVCTL_TYPED", typed)
    outcome = kvctl()
    assert outcome.code == code
    assert outcome.text.startswith(printed) and bool(outcome.text) == bool(printed)


FREE_FORM_METAVARS = {
    *("KEY", "K", "VALUE", "V", "PREFIX", "TOKEN", "DOT", "CMD", "CMD...", "DURATION", "P%", "ID"),
    *("URL", "[HOST]:PORT", "POSITION", "VERSION", "LINK", "N", "Z", "DC=K,...", "NODE=X,..."),
    *("NODE=Z,...", "[NAME]", "CLAIM", "FILE", "DIR", "FIELD", "CHAR", "CHARSET", "ARGS..."),
    *("ELEMENT", "SOLUTION", "KEYSPACE", "TABLE", "TEMPLATE", "OTHER_KEYS"),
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


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_a_shell_name_alone_prints_its_script(shell: str, kvctl: Command) -> None:
    outcome = kvctl("completion", shell)
    assert (outcome.code, outcome.stdout) == (0, kvctl("completion", "show", shell).stdout)
