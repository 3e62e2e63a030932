"""Tests for the reason for a node's outage, and the command that ends it."""

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.dashboard.model.outages import is_down, outage, recovery_hint
from kvctl.engine.problems import ProblemKind
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    cluster_observation,
    no_response,
    view_after,
)

NOW_MS = BEGAN_MS + 3000


@pytest.mark.parametrize(
    ("process", "verb", "state"),
    [
        (ProcessStatus.DEAD, "start", "down"),
        (ProcessStatus.STOPPED, "start", "down"),
        (ProcessStatus.PAUSED, "resume", "paused"),
        (ProcessStatus.RUNNING, "restart", ""),
    ],
)
def test_the_remedy_depends_on_the_process(process: ProcessStatus, verb: str, state: str) -> None:
    view = view_after(*all_up(), no_response("n2", NOW_MS, process))
    assert outage(view, "n2").verb == verb
    assert is_down(view, "n2") == (state == "down")
    assert recovery_hint(view) == (state and f"n2 is {state}: type `:{verb} n2`")


def test_a_node_that_responds_or_has_not_been_polled_has_no_outage() -> None:
    for view in (view_after(*all_up()), view_after(cluster_observation())):
        assert outage(view, "n2") is None
        assert not is_down(view, "n2") and not is_down(view, "removed")


def test_the_hint_names_every_node_that_is_down() -> None:
    view = view_after(*all_up(), no_response("n2", NOW_MS), no_response("n4", NOW_MS))
    assert "`:start n2 n4`" in recovery_hint(view)
    assert "`:start n2`, `:start n4`" in recovery_hint(view, one_node_per_command=True)


@pytest.mark.parametrize(
    ("process", "blocks_start", "expected"),
    [
        (ProcessStatus.DEAD, False, ("", "R", "start")),
        (ProcessStatus.DEAD, True, ("", "", "")),
        (ProcessStatus.STOPPED, True, ("stopped", "R", "start")),
        (ProcessStatus.PAUSED, False, ("paused", "P", "resume")),
    ],
)
def test_a_warning_gives_the_reason_and_may_rule_out_a_start(
    process: ProcessStatus, blocks_start: bool, expected: tuple[str, str, str]
) -> None:
    kind = ProblemKind.CANNOT_START if blocks_start else ProblemKind.EXITED
    problem = kind("n2", message="disk is corrupt", hint="replace it")
    view = view_after(*all_up(), no_response("n2", NOW_MS, process))
    problems = (ProblemKind.CORRUPT("n1"), ProblemKind.DATA_LOST("n2"), problem)
    found = outage(replace(view, reported_warnings=problems), "n2")
    assert found == (*expected, (problem,))
