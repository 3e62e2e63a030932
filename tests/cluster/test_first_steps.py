"""Tests for the commands that the course and the hints give to a new user, on real nodes."""

import re
from collections.abc import Iterator

import pytest

import kvctl
from kvctl.cli.app import check_options
from kvctl.engine.up_options import UpOptions
from kvctl.manual.pages import find_section
from tests.cluster.data.test_inspect import command_for
from tests.cluster.fast_timing import fast_config

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster() -> Iterator[kvctl.Cluster]:
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=3))) as running:
        yield running


def test_heal_names_the_command_that_starts_a_killed_node(
    cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = command_for(cluster, monkeypatch)
    assert run("heal").stderr == ""
    cluster.kill("n1")
    for words, code in ((["heal"], 0), (["heal", "n1"], 2)):
        outcome = run(*words)
        assert outcome.code == code and "`kvctl start n1`" in outcome.stderr
    assert run("heal", "-q").stderr == ""


@pytest.mark.ci
def test_the_commands_in_the_table_of_mechanisms_work_in_order(
    cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = command_for(cluster, monkeypatch)
    run("put", "user:1", "alice")
    rows = re.findall(r"^\|.*", find_section("learn-reference", "Mechanisms") or "", re.MULTILINE)
    lines = re.findall("`kvctl (.+?)`", "".join(rows))
    assert len(lines) > 20
    for words in map(str.split, lines):
        # These need a terminal, a fixed port or a cluster of their own.
        if words[0] in ("lab", "dashboard", "gateway", "-c"):
            check_options(words)
        else:
            outcome = run(*words)
            assert outcome.code == 0, (words, outcome.stderr)
