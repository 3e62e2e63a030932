"""Tests for which samples and events make up an incident."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.snapshot import STALL_MS, LoadSample
from kvctl.analysis.failure_periods import Span, merge_reports
from kvctl.analysis.incidents import blackouts, failed_attempts
from kvctl_node.protocol.request_counts import RequestCounts
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    node_response,
    put_observation,
    view_after,
)
from tests.unit.analysis.incidents import History, to_ms
from tests.unit.dashboard.scripted_load import HEALTHY, IDLE, NAMES, SERVING, SETUP, ScriptedLoad


@pytest.mark.parametrize(("counts", "is_estimate"), [(IDLE, False), (SERVING, True)])
def test_only_a_busy_estimate_makes_a_total_inexact(
    counts: RequestCounts, is_estimate: bool
) -> None:
    samples = [LoadSample(0, 1000, SERVING), LoadSample(0, 1000, counts, is_estimate=True)]
    assert LoadSample.total(Span(0, 1000), samples).is_estimate == is_estimate


def test_a_stall_begins_at_its_threshold() -> None:
    assert LoadSample(0, 1000, IDLE, oldest_waiting_ms=STALL_MS).is_stalled
    assert not LoadSample(0, 1000, IDLE, oldest_waiting_ms=STALL_MS - 1).is_stalled


def test_a_cleanup_excludes_only_its_own_samples() -> None:
    load = ScriptedLoad().clients(a=HEALTHY).run(3, n1=SERVING)
    view = load.clients(a=SETUP).run(2, n1=SERVING).context().view
    kept = view.without_setup(view.nodes["n1"].load)
    assert [sample.at_ms for sample in kept] == [to_ms(1), to_ms(2), to_ms(3)]


@pytest.mark.parametrize(("outcome", "failed"), [("ok", []), ("unavailable", [300])])
def test_an_older_node_has_an_incident_only_if_attempts_failed(
    outcome: str, failed: list[int]
) -> None:
    at_ms = BEGAN_MS + 2000
    sampled = (replace(put_observation("k", at_ms), outcome=outcome),)
    response = replace(node_response("n1", at_ms), operations=sampled, answered=300)
    incidents = failed_attempts(view_after(*all_up(), response))
    assert [incident.failed for incident in incidents] == failed


def test_a_logged_blackout_ends_when_the_operator_starts_a_node() -> None:
    load = ScriptedLoad().run(1, n1=IDLE).operator("killed", *NAMES).run(9)
    view = load.operator("started", "n1").reopened().run(5, n1=IDLE).context().view
    assert [incident.span for incident in blackouts(view)] == [Span(to_ms(1), to_ms(10))]


def test_a_malformed_report_is_not_merged() -> None:
    history = History()
    history.add("n1", 1, "requests_failed", count=3)
    history.fail("n1", 1, 2, rejected=5)
    malformed, valid = history.events
    assert merge_reports(malformed, valid) is None
    assert merge_reports(valid, malformed) is None
