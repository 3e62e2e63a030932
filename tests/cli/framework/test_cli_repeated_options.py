"""Tests for options that take one value but are given several times."""

from __future__ import annotations

import pytest

from kvctl.cli.parameters import SELECTING_OPTIONS
from kvctl.cli.registration import all_commands
from kvctl.paths import ClusterDirectory
from tests.cli.cli_run import Command

pytestmark = pytest.mark.usefixtures("shop", "store")


def warnings(kvctl: Command, line: str) -> list[str]:
    return [text for text in kvctl(*line.split()).stderr.splitlines() if text.startswith("warning")]


@pytest.mark.parametrize(
    ("line", "option"),
    [
        ("del --prefix a: --prefix b: -q", "--prefix"),
        ("get k --via n1 --via=n2", "--via"),
        ("events --key a --key b", "--key"),
        ("-c other get k -c shop", "--cluster"),
    ],
)
def test_an_ignored_selection_gets_a_warning(kvctl: Command, line: str, option: str) -> None:
    [warning] = warnings(kvctl, line)
    assert option in warning


@pytest.mark.parametrize(
    "line",
    [
        "get k --via n1 --via n1",
        "-o json get k -o plain --timeout 1s --timeout 2s",
        "up --linearizable a: --linearizable b: --zone n1=a --zone n2=b",
    ],
)
def test_overrides_and_repeatable_options_get_no_warning(kvctl: Command, line: str) -> None:
    assert warnings(kvctl, line) == []


def test_the_last_value_still_counts(kvctl: Command, shop: ClusterDirectory) -> None:
    result = kvctl("-c", "other", "config", "get", "name", "-c", shop.name)
    assert (result.code, result.text.strip()) == (0, shop.name)


def test_every_selecting_option_exists() -> None:
    flags = {str(param) for command in all_commands() for param in command.parameters}
    assert flags >= SELECTING_OPTIONS
