"""Tests that a hint which suggests running a command again keeps the user's options."""

import re
import shlex
from pathlib import Path

import pytest

from kvctl.cli.context import Invocation
from kvctl.cli.global_options import GlobalOptions
from kvctl_node.advice import command_line
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient


def suggested(stderr: str) -> list[str]:
    return shlex.split(re.findall("`(.*?)`", stderr)[0])


def test_the_hint_to_restore_a_directory_keeps_every_option(
    kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    file = tmp_path / "records.jsonl.gz"
    file.touch()
    outcome = kvctl("restore", str(file), "--replace", "--timeout", "9s")
    expected = ["kvctl", "restore", str(tmp_path), "--replace", "--timeout", "9s"]
    assert suggested(outcome.stderr) == expected


def test_a_suggestion_keeps_the_target_but_not_its_password() -> None:
    given = {"target": ["redis://al:secret@localhost:1"], "replace": [""]}
    command = Invocation(GlobalOptions(), given=given).suggest("bench", options=["--cleanup"])
    assert command_line(command) == "kvctl bench --cleanup --target redis://al@localhost:1"


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("node add 2 --zone b --count 1", "kvctl node add --count 2 --zone b"),
        ("n1 kill --for 5s", "kill n1 --for 5s"),
    ],
)
def test_a_corrected_command_keeps_every_option(
    typed: str, expected: str, kvctl: Command, store: FakeClient
) -> None:
    assert suggested(kvctl(*typed.split()).stderr) == expected.split()
