"""Tests that the name of each mechanism leads to its demo and its section of the manual."""

import pytest

from kvctl.demos.command_executor import CommandResult, run_in_process
from kvctl.demos.library import resolve_demo_name, scenario_names, scenario_text
from kvctl.manual.catalog import find_page, section_text, topic_text
from kvctl.manual.mechanisms import find_mechanism, mechanisms

NAMES = (
    *("partitioning", "consistent hashing", "virtual nodes", "vnode", "capacity", "scaling"),
    *("replication", "zones", "data centers", "tunable consistency", "versioning"),
    *("vector clocks", "siblings", "clock pruning", "gossip", "heartbeat counters"),
    *("failure detection", "temporary failures", "sloppy quorum", "hinted-handoff"),
    *("permanent failures", "anti-entropy", "Merkle trees", "coordination", "storage"),
    *("commit log", "memtable", "SSTables", "bloom", "Bloom filters", "key expiry"),
    *("linearizable keys", "counters", "sets", "cassandra", "fault injection", "modulo"),
)


def kvctl(*arguments: str) -> CommandResult:
    return run_in_process("default", arguments, b"")


def test_every_row_names_a_demo_and_a_topic_that_exist() -> None:
    for row in mechanisms():
        assert row.demo in ("", *scenario_names())
        assert find_page(row.topic) or section_text(row.topic)
        assert all(find_mechanism(name) == row for name in row.names)


@pytest.mark.slow
def test_help_on_a_mechanism_points_to_its_demo() -> None:
    for name in NAMES:
        demo, result = resolve_demo_name(name), kvctl("help", *name.split())
        assert demo in scenario_names(), name
        assert result.code == 0 and f"`kvctl demo {demo}`" in result.stderr, name


def test_the_course_starts_with_its_lessons() -> None:
    first_screen = "\n".join(topic_text("learn").splitlines()[:20])
    assert "Quorums" in first_screen and "|" not in first_screen


def test_help_shows_the_section_or_names_it() -> None:
    assert b"## Storage engine" in kvctl("help", "bloom").stdout
    assert "help architecture gossip and failure detection`" in kvctl("help", "gossip").stderr


def test_demo_accepts_a_mechanism() -> None:
    assert kvctl("demo", "gossip", "--show").stdout.decode() == scenario_text("two-observers")
    without_demo = kvctl("demo", "gateways")
    assert without_demo.code == 2 and "`kvctl help redis`" in without_demo.stderr


@pytest.mark.parametrize(
    ("typed", "suggestion"), [("join", "`node add`"), ("disk n1 --slow", "--delay")]
)
def test_a_common_guess_leads_to_the_right_command(typed: str, suggestion: str) -> None:
    assert f"did you mean {suggestion}" in kvctl(*typed.split()).stderr
