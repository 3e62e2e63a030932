"""Tests for options that take one value but are given several times."""

import pytest

from kvctl.cli.parameters import UNREPEATABLE_NUMBERS
from kvctl.cli.registration import all_commands
from tests.cli.cli_run import Command

pytestmark = pytest.mark.usefixtures("shop", "store")


@pytest.mark.parametrize(
    ("line", "option"),
    [
        ("del --prefix a: --prefix b: -q", "--prefix"),
        ("resolve k --merge cat --merge sort", "--merge"),
        ("get k --via n1 --via=n2", "--via"),
        ("events --key a --key b", "--key"),
        ("-c other get k -c shop", "--cluster"),
    ],
)
def test_two_values_for_a_name_are_rejected(kvctl: Command, line: str, option: str) -> None:
    result = kvctl(*line.split())
    assert result.code == 2
    assert f"{option} takes one value" in result.stderr


@pytest.mark.parametrize(
    "line",
    [
        "get k --via n1 --via n1",
        "-o json get k -o plain --timeout 1s --timeout 2s",
        "up --linearizable a: --linearizable b: --zone n1=a --zone n2=b",
    ],
)
def test_overrides_and_repeatable_options_are_accepted(kvctl: Command, line: str) -> None:
    assert "takes one value" not in kvctl(*line.split()).stderr


def test_every_unrepeatable_number_exists() -> None:
    flags = {str(param) for command in all_commands() for param in command.parameters}
    assert flags >= UNREPEATABLE_NUMBERS
