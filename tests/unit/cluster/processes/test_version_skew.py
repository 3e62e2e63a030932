"""Tests for detecting the version of a running node from its command line."""

import subprocess
import sys

import pytest

from kvctl.cluster.processes.version_skew import RELEASE_ARGUMENTS, UNKNOWN_VERSION, other_releases
from kvctl.processes.discovery import ProcessIdentity
from kvctl.text.node_names import describe_outdated_nodes

BASE_OPTIONS = ("--directory", "/d", "--name", "n1")


@pytest.mark.parametrize(
    ("options", "found"),
    [
        (BASE_OPTIONS, {"n1": UNKNOWN_VERSION}),
        ((*BASE_OPTIONS, "--version", "9.0.0", *RELEASE_ARGUMENTS[2:]), {"n1": "9.0.0"}),
        ((*BASE_OPTIONS, *RELEASE_ARGUMENTS), {}),
    ],
)
def test_version_is_inferred_from_the_command_line(
    options: tuple[str, ...], found: dict[str, str]
) -> None:
    command = [sys.executable, "-c", "print(flush=True), input()", "-m", "kvctl_node", *options]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        assert other_releases({"n1": ProcessIdentity(process.pid, 0.0, "")}) == found
        process.communicate(b"\n")


def test_several_nodes_are_named_in_one_sentence() -> None:
    old = "0.1.0"
    assert describe_outdated_nodes({"n1": old}) == "n1 still runs kvctl 0.1.0"
    assert describe_outdated_nodes({"n1": old, "n2": old}) == "n1,n2 still run kvctl 0.1.0"
