"""Tests for `--json`, the shorthand for `-o json`."""

import pytest

from kvctl.cli.parsing import wants_json
from tests.cli.cli_run import Command


@pytest.mark.usefixtures("shop")
@pytest.mark.parametrize(
    "line",
    [
        "config get r --json",
        "config --json get r",
        "--json config get r",
        "config get r -o plain --json",
        "config get r --json -o plain",
        "--json config get r -o plain",
        "config get nonsense --json",
        "-c load config get r --json",
        "get --frob --json",
        "exec --json -c absent true",
    ],
)
def test_results_and_errors_are_those_of_the_long_form(kvctl: Command, line: str) -> None:
    assert kvctl(*line.split()) == kvctl(*line.replace("--json", "-o json").split())


@pytest.mark.parametrize(
    "line",
    [
        "-c shop load --json",
        "exec gh --json",
        "exec -q gh --json",
        "exec -- gh -o json",
        "put k -- --json",
    ],
)
def test_a_flag_that_kvctl_does_not_accept_selects_no_format(line: str) -> None:
    assert not wants_json(line.split())


@pytest.mark.parametrize(
    "line",
    [
        "exec --frob -o json true",
        "exec --json -c",
        "get k -o plain -o json",
        "get k --frob --json",
        "get k --json --timeout",
    ],
)
def test_the_last_format_applies_even_to_an_invalid_line(line: str) -> None:
    assert wants_json(line.split())


@pytest.mark.usefixtures("simulated")
def test_a_line_overrides_the_format_of_its_batch(kvctl: Command) -> None:
    result = kvctl("batch", "--json", stdin=b"put k 7\nget k -o plain\n")
    written, value = result.lines
    assert (written["key"], value) == ("k", 7)
