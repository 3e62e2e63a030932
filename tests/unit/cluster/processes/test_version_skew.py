"""Tests for detecting the version of a running node from its command line."""

from __future__ import annotations

import subprocess
import sys

import pytest

from kvctl.cluster.processes.version_skew import (
    CURRENT_RELEASE,
    Release,
    describe_releases,
    other_releases,
    releases_before,
)
from kvctl.processes.discovery import ProcessIdentity

BASE_OPTIONS = ("--directory", "/d", "--name", "n1")


@pytest.mark.parametrize(
    ("options", "found"),
    [
        (BASE_OPTIONS, {"n1": Release("0.1.0", "4")}),
        ((*BASE_OPTIONS, "--cluster-id", "c"), {"n1": Release("0.2.0", "5")}),
        (
            (*BASE_OPTIONS, "--cluster-id", "c", *Release("9.0.0", "9").arguments),
            {"n1": ("9.0.0", "9")},
        ),
        ((*BASE_OPTIONS, "--cluster-id", "c", *CURRENT_RELEASE.arguments), {}),
    ],
)
def test_version_is_inferred_from_the_command_line(
    options: tuple[str, ...], found: dict[str, Release]
) -> None:
    command = [sys.executable, "-c", "print(flush=True), input()", "-m", "kvctl_node", *options]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        assert other_releases({"n1": ProcessIdentity(process.pid, 0.0, "")}) == found
        process.communicate(b"\n")


def test_feature_needs_only_the_release_that_introduced_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "kvctl.cluster.processes.version_skew._detect_release",
        lambda pid: Release(f"0.{pid}.0", "5"),
    )
    processes = {f"n{minor}": ProcessIdentity(minor, 0.0, "") for minor in (4, 5, 10)}
    assert list(releases_before("0.5.0", processes)) == ["n4"]


def test_several_nodes_are_named_in_one_sentence() -> None:
    old = Release("0.1.0", "4")
    assert describe_releases({"n1": old}) == "n1 still runs kvctl 0.1.0"
    assert describe_releases({"n1": old, "n2": old}) == "n1,n2 still run kvctl 0.1.0"
