"""Tests that `kvctl run --check` and a command agree on which arguments are invalid."""

import random
from collections.abc import Iterator
from inspect import get_annotations
from pathlib import Path
from shlex import join
from typing import Annotated, get_args, get_origin

import pytest

from kvctl import Cluster
from kvctl.cli.parameters import Milliseconds, Offset, Parameter, Percentage, Seconds, Ttl
from kvctl.cli.parsing import Command, rule_parameters
from kvctl.cli.precheck import shared_rules
from kvctl.cli.registration import all_commands
from kvctl.demos.command_rules import check_command_line
from kvctl.demos.step import Step
from kvctl.demos.variables import Variables
from kvctl.errors import ExitCode
from kvctl_node.errors import StoreError
from tests.cli import cli_run

pytestmark = pytest.mark.slow

NODES = ("n1", "n2", "n1,n2", "N1")
SETTINGS = ("r=1", "r=0", "w=many", "quorum=2", "mode=loose", "durability=no", "r", "n1.zone=")
BY_NAME = {
    "condition": ("ready", "converge", "hints=1", "seen n1=down", "seen n1=gone"),
    "links": ("n1>n2", "n1-n2", "n1>n1", "*>*", "client<>*", "n1>n2>n3", "50%"),
    "settings": SETTINGS,
    "names": ("r", "n1.capacity", "quorum", "3"),
    "messages": ("put", "putt"),
    "kind": ("write", "nonsense"),
    **dict.fromkeys(("nodes", "groups", "node", "one", "other"), NODES),
}
BY_TYPE = {
    int: ("0", "1", "300", str(2**64)),
    float: ("0", "2"),
    Seconds: ("1ms",),
    Ttl: ("1s",),
    Milliseconds: ("0ms", "5ms", "1h"),
    Offset: ("0s", "1s"),
    Percentage: ("10%",),
}
OMITTED = ("target", "file", "password_file", "token_file")
"""The parameters that name another store or an input file."""


def words_for(param: Parameter, rng: random.Random) -> list[str]:
    if param.kind is bool:
        return [str(param)]
    choices = param.choices or BY_NAME.get(param.name) or BY_TYPE.get(param.kind, ("1", "x"))
    if param.flags:
        return [f"{param}={rng.choice(choices)}" if "--" in str(param) else f"{param}1"]
    return rng.choices(choices, k=rng.randint(1, 2) if param.is_variadic else 1)


def command_lines(count: int) -> Iterator[list[str]]:
    """Yield up to `count` lines for each command that needs a cluster and no input file."""
    rng = random.Random(0)
    for command in all_commands():
        is_special = command.parser or command.path in ("restore", "up", "down", "dashboard")
        if command.needs is None or is_special:
            continue
        shared = command.groups["global_options"].__struct_fields__
        own = [param for param in command.parameters if param.name not in (*shared, *OMITTED)]
        lines = {}
        for _ in range(count):
            share = rng.choice((0.15, 0.5))
            chosen = [p for p in own if p.is_required or rng.random() < (share if p.flags else 0.7)]
            words = [word for param in chosen for word in words_for(param, rng)]
            lines[(*command.path.split(), *words)] = None
        yield from map(list, lines)


def mistake_in(words: list[str]) -> str:
    step = Step(run=join(["kvctl", *words]), timeout="1s")
    try:
        check_command_line(step, Variables(), will_run=True)
    except StoreError as error:
        return error.message
    return ""


def declared_type(command: Command, name: str) -> object:
    hint = get_annotations(command.function)[name]
    return get_args(hint)[0] if get_origin(hint) is Annotated else hint


def test_a_rule_takes_parameters_of_its_command() -> None:
    """A rule with any other parameter would never be applied, or get a value of another type."""
    for command in all_commands():
        for rule in (*command.validators, *shared_rules(command), *command.prechecks):
            expected = {name: declared_type(command, name) for name in rule_parameters(rule)}
            assert get_annotations(rule) == {**expected, "return": None}, command.path


def test_the_check_finds_what_a_command_rejects_before_it_needs_a_cluster(
    kvctl: cli_run.Command, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    rejected, missed = 0, {}
    for words in command_lines(25):
        result = kvctl("-c", "absent", *words, stdin=b"")
        if result.code == ExitCode.USAGE:
            rejected += 1
            if not mistake_in(words):
                missed[join(words)] = result.stderr
    assert missed == {}
    assert rejected > 100


def test_a_cluster_rejects_whatever_the_check_does(
    kvctl: cli_run.Command, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    invalid = [words for words in command_lines(25) if mistake_in(words)]
    assert len(invalid) > 100
    with Cluster(nodes=3) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        for words in invalid:
            assert kvctl("-c", cluster.name, *words, stdin=b"").code == ExitCode.USAGE, words
