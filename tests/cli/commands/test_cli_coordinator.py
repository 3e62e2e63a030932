"""The key decides the coordinator of a command's write, so that its clock repeats in every run."""

import pytest

from tests.cli.cli_run import Command
from tests.support.simulated_store import SimulatedStore

WRITES = {"put": ["v"], "update": ["--", "cat"], "resolve": ["v"]}


@pytest.mark.parametrize("command", WRITES)
def test_the_first_replica_coordinates(
    kvctl: Command, simulated: SimulatedStore, command: str
) -> None:
    for key in "abcdefgh":
        simulated.write_siblings(key, *([b"1", b"2"] if command == "resolve" else [b"1"]))
        outcome = kvctl(command, "-o", "json", key, *WRITES[command])
        first = simulated.client.describe().owners_of(key.encode())[0]
        assert outcome.document["coordinator"] == first
