"""Tests for the dashboard's view of a lab run."""

import pytest

from kvctl.dashboard.model.incident_marks import incident_marks
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.cluster_view import build_view
from kvctl.extensions.lab.tui.lookups import LabLookups


def test_log_shows_node_messages_and_rewinds_on_undo() -> None:
    run = Run()
    lookups = LabLookups(run)
    before = lookups.new_log_lines()
    run.take("crash n3")
    run.take("time 9s")
    lines = lookups.new_log_lines()
    assert any(line.node == "n1" and "marked n3 down" in line.text for line in lines)
    assert all(line.text.startswith(line.at) for line in lines)
    run.undo(2)
    lookups.reset_log()
    assert lookups.new_log_lines() == before


@pytest.mark.slow
def test_load_is_sampled_for_each_simulated_second() -> None:
    run = Run(None, ["time 2s", "bench --time 3s", "crash n3", "time 2s"])
    load = build_view(run).nodes["n1"].load
    assert load[0].is_idle
    assert max(sample.counts.ok for sample in load) > 10
    assert not any(sample.failed for sample in load)


def test_faults_and_recoveries_are_marked() -> None:
    steps = ["crash n3", "pause n2", "restart n3", "resume n2", "partition n1", "heal"]
    labels = [mark.label for mark in incident_marks(build_view(Run(None, steps)))]
    assert labels == ["kill n3", "pause n2", "start n3", "resume n2", "cut links", "heal"]


def test_failed_request_is_counted_on_its_coordinator() -> None:
    run = Run(None, ["put cart a --via n2 --timeout 1s", "time 2s"])
    nodes = build_view(run).nodes
    assert [sum(sample.failed for sample in nodes[name].load) for name in ("n1", "n2")] == [0, 1]
