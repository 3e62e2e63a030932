"""Tests that every command in messages and help exists, and works when pasted into a shell."""

import shutil
import subprocess

import pytest

from kvctl.cli.registry import COMMANDS
from kvctl.text.command_hints import CLUSTERLESS_COMMANDS, format_hint
from kvctl.text.wrap import wrap_text
from kvctl_node.advice import command_arguments, command_line
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient, stored_object
from tests.cli.hostile_keys import HOSTILE_KEYS, OTHER_COMMAND
from tests.cli.shown_lines import (
    IN_BACKTICKS,
    command_words,
    commands_in_text,
    find_problem,
    shown_commands,
)

BASH = shutil.which("bash")


@pytest.mark.ci
def test_every_shown_command_exists_with_its_options_and_arguments() -> None:
    shown = list(shown_commands("kvctl", "node"))
    names = {command.words[0] for command in shown if command.words}
    assert names >= set(COMMANDS) - CLUSTERLESS_COMMANDS, "the search missed some commands"
    problems = [(command, command.problem) for command in shown]
    assert [
        f"{command.source}: {problem}: {command.text!r}" for command, problem in problems if problem
    ] == []


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("kvctl nodes add and rm change it.", "unknown command 'nodes'"),
        ("kvctl config sets r=1", "unknown command 'config sets'"),
        ("kvctl get KEY --explian shows why", "unknown option --explian"),
        ("kvctl resolve makes it.", "resolve lacks KEY"),
        ("kvctl restart lets the nodes use it.", "restart names no node"),
        ("kvctl -c shop stauts", "unknown command 'stauts'"),
        ("kvctl put KEY -w", "-w requires a value"),
        ("run `kvctl stauts` to check", "unknown command 'stauts'"),
        ("run `kvctl get cart --explian` to see why", "unknown option --explian"),
        ("the node's data stays; run `kvctl resolve` first", "resolve lacks KEY"),
        ("run `kvctl get '`a`'\n--explian`", "unknown option --explian"),
    ],
)
def test_invalid_shown_command_is_detected(text: str, problem: str) -> None:
    (words,) = command_words(text)
    assert problem in find_problem(words)


@pytest.mark.parametrize(
    ("text", "problems"),
    [
        ("let kvctl assign the ports", []),
        ("a directory created by `kvctl check --out`", [""]),
        ("a directory created by `kvctl check --outt`", ["unknown option --outt"]),
        ("run `kvctl check --out` first", ["--out requires a value"]),
    ],
)
def test_arguments_are_required_only_in_instructions_to_run_a_command(
    text: str, problems: list[str]
) -> None:
    assert [shown.problem for shown in commands_in_text("a hint", text)] == problems


def shell_arguments(line: str) -> list[str]:
    """Return the arguments that bash would pass to kvctl for this line."""
    assert BASH is not None
    script = f'kvctl() {{ printf "%s\\0" "$@"; }}\n{line}'
    process = subprocess.run([BASH, "-c", script], capture_output=True, check=True)
    assert process.stderr == b""
    return process.stdout.decode().split("\0")[:-1]


@pytest.mark.skipif(BASH is None, reason="needs bash")
@pytest.mark.parametrize("cluster", [(), ("-c", "shop")], ids=["one", "named"])
@pytest.mark.parametrize("key", HOSTILE_KEYS, ids=ascii)
def test_pasted_hint_works_for_any_key(
    key: str, cluster: tuple[str, ...], kvctl: Command, store: FakeClient
) -> None:
    for command in (("put", "--blind", *cluster, "--", key, "b"), ("get", *cluster, "--", key)):
        store.objects = {key: stored_object(b"a", b"c")}
        stderr = kvctl(*command).stderr
        hint = IN_BACKTICKS.search(stderr, stderr.index("\nhint: "))
        assert hint is not None
        rows = wrap_text(stderr.splitlines()[-1], 20)
        assert any(hint[0] in row for row in rows), "a narrow terminal does not break the command"
        words = shell_arguments(hint[1])
        store.connected = {}
        again = kvctl(*words)
        assert store.connected["cluster"] == (cluster[1] if cluster else None)
        assert store.calls_to("get")[-1][0] == key
        if command[0] == "put":
            assert again.code == 6, "the hint should list the siblings without resolving them"
        else:
            assert again.code == 0
            assert store.get(key).value == b"a"


def test_cluster_option_is_added_to_every_suggested_command() -> None:
    text = "see `kvctl status`, then `kvctl up`. this kvctl keeps `kvctl -c a down`, `kvctl ls`."
    assert format_hint(text, "") == text
    assert format_hint(text, "shop") == (
        "see `kvctl -c shop status`, then `kvctl -c shop up`. "
        "this kvctl keeps `kvctl -c a down`, `kvctl ls`."
    )
    assert set(COMMANDS) > {name for name in CLUSTERLESS_COMMANDS if not name.startswith("-")}


def test_apostrophes_do_not_hide_a_command_from_the_cluster_option() -> None:
    text = "the node's disk is full; run `kvctl status` to see the other nodes' disks"
    assert "`kvctl -c shop status`" in format_hint(text, "shop")


def test_key_that_looks_like_a_command_is_not_rewritten() -> None:
    for key in (OTHER_COMMAND, f"it's {OTHER_COMMAND}", f"\n{OTHER_COMMAND}", f"`{OTHER_COMMAND}`"):
        line = command_line(command_arguments("resolve", [key], ["--pick", "n1:1"]))
        named = format_hint(f"it's safe to run `{line}`", "shop")
        (shown,) = IN_BACKTICKS.findall(named)
        assert shell_arguments(shown) == ["-c", "shop", *shell_arguments(line)]
