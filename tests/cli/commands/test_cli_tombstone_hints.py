"""Tests that no hint picks a tombstone without saying that this deletes the key."""

import re
import shlex

import pytest

from tests.cli.cli_run import Command
from tests.support.simulated_store import SimulatedStore


@pytest.mark.parametrize("command", ["get", "resolve"])
@pytest.mark.parametrize("values", [(None, b"milk"), (b"milk", None), (None, None, b"")], ids=str)
def test_following_the_conflict_hint_keeps_the_key(
    command: str, values: tuple[bytes | None, ...], kvctl: Command, simulated: SimulatedStore
) -> None:
    simulated.write_siblings("cart", *values)
    [hinted] = re.findall(r"`kvctl (resolve [^`]*)`", kvctl(command, "cart").stderr)
    assert kvctl(*shlex.split(hinted)).code == 0
    assert simulated.values("cart") == [value for value in values if value is not None]


def test_hints_that_name_a_tombstone_say_that_it_deletes_the_key(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    simulated.write_siblings("cart", None, b"milk")
    assert "n1:1 (deletes the key), n1:2\n" in kvctl("resolve", "cart", "--pick", "n9:9").stderr
    assert "delete the key" in kvctl("resolve", "cart", "n1:1").stderr
    for dot in ("n1:2", "n9:9"):
        assert "delete" not in kvctl("resolve", "cart", dot).stderr
