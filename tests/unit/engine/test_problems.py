"""Tests that hold for every kind of problem, in each display and in a recording."""

import re
from string import Formatter

import msgspec
import pytest

from kvctl.analysis.cluster_view.observation import ClusterObservation
from kvctl.cluster.monitoring.poll import polled_status
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.engine.problems import Problem, ProblemKind, Severity
from kvctl.engine.reports import NodeReply
from kvctl.engine.up_options import UpOptions
from kvctl.health.checks import find_problems
from kvctl.health.status_report import assess_status
from kvctl_node.advice import Advice
from kvctl_node.protocol.status import NodeSnapshot
from tests.cluster.fast_timing import fast_config
from tests.unit.analysis.cluster_view.scripted_cluster import cluster_observation, view_after

every_kind = pytest.mark.parametrize("kind", ProblemKind)


def example(kind: ProblemKind) -> Problem:
    """Return a problem of n1 that has each fact that its kind mentions."""
    sequel = kind.sequel
    words = sum(sequel.commands, ()) if isinstance(sequel, Advice) else (sequel,)
    fields = (field for text in (kind.summary, *words) for field in Formatter().parse(text))
    facts = {name: 1 if spec else "a {b}" for _, name, spec, _ in fields if name}
    return kind("n1", **{name: fact for name, fact in facts.items() if name != "node"})


@every_kind
def test_only_a_failure_fails_the_check(kind: ProblemKind) -> None:
    config = fast_config(UpOptions(nodes=1))
    status = polled_status(config, {"n1": NodeReply(NodeSnapshot())}).with_problems(example(kind))
    expected = [f"n1: {example(kind).summary}"] if kind.severity is Severity.FAILURE else []
    assert find_problems(assess_status(status, config)) == expected


@every_kind
def test_a_remedy_selects_the_cluster_on_display_or_is_omitted(kind: ProblemKind) -> None:
    problem = example(kind)
    assert ShellCommands("").describe([problem]) == str(problem)
    without_remedy = problem.summary if problem.remedy else str(problem)
    assert ShellCommands(None).describe([problem]) == without_remedy
    if problem.remedy:
        commands = re.findall("`(.+?)`", ShellCommands("shop").advice(problem.remedy))
        assert len(commands) == len(problem.remedy.commands)
        assert all(line.startswith(("kvctl -c shop ", "kvctl doctor")) for line in commands)


@every_kind
def test_a_problem_survives_a_recording(kind: ProblemKind) -> None:
    problem = example(kind)
    assert msgspec.json.decode(msgspec.json.encode(problem), type=Problem) == problem


def test_the_sentences_of_an_old_recording_become_problems() -> None:
    loss = "has lost data; run `kvctl recover` to restore it from lost+found"
    warnings = [
        {"text": f"bad disk; run `kvctl up`; slow; {loss}", "node": "n1", "blocks_start": True},
        {"text": "was rebuilding", "node": "n2", "node_state": "rebuilding"},
        {"text": "killed by `kvctl kill`", "node": "n3"},
        {"text": "using TCP", "is_minor": True},
        {"text": "the cluster is split; run `kvctl doctor` for the remedy"},
    ]
    recorded = msgspec.to_builtins(cluster_observation()) | {"warnings": warnings}
    problems = view_after(msgspec.convert(recorded, ClusterObservation)).warnings
    assert problems.keys() == {"n1", "n3", ""}
    assert problems["n3"] == (ProblemKind.KILLED("n3"),)
    lost, exited = problems["n1"]
    assert (lost.kind, exited.kind) == (ProblemKind.DATA_LOST, ProblemKind.CANNOT_START)
    assert str(exited) == "bad disk; slow"
    assert ShellCommands(None).describe([exited]) == "bad disk; slow"
    assert [(problem.severity, problem.summary) for problem in problems[""]] == [
        (Severity.MINOR, "using TCP"),
        (Severity.WARNING, "the cluster is split"),
    ]


def test_a_problem_is_displayed_with_its_remedy_only_if_that_can_be_followed() -> None:
    problem = ProblemKind.DIRECTORY_MISSING("n1")
    assert "`kvctl -c stage start n1`" in ShellCommands("stage").describe([problem])
    assert ShellCommands(None).describe([problem]) == problem.summary
