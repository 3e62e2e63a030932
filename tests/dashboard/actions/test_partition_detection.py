"""Tests for the explanation of a write that times out right after a partition."""

import pytest

from kvctl.dashboard.model.partition_detection import DETECTION_HINT, explain_timeout
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import (
    NAMES,
    all_up,
    cut_fault,
    node_response,
    partitioned,
    view_after,
)

CUT = cut_fault(*((a, b) for a in NAMES for b in NAMES if (a in NAMES[:2]) != (b in NAMES[:2])))
HEALTHY = all_up()
UNDETECTED = [*HEALTHY, *(node_response(name, NOW_MS, faults=[CUT]) for name in NAMES)]
DETECTED = [*HEALTHY, *partitioned(NOW_MS, since_ms=NOW_MS - 2000)]


@pytest.mark.parametrize(
    ("kind", "sent", "failed", "is_explained"),
    [
        (IndeterminateError, UNDETECTED, UNDETECTED, True),
        (IndeterminateError, UNDETECTED, DETECTED, True),
        (IndeterminateError, HEALTHY, DETECTED, True),
        (IndeterminateError, DETECTED, DETECTED, False),
        (IndeterminateError, HEALTHY, HEALTHY, False),
        (UnavailableError, UNDETECTED, UNDETECTED, False),
    ],
)
def test_only_a_timeout_before_the_detection_is_explained(
    kind: type[StoreError], sent: list, failed: list, is_explained: bool
) -> None:
    error = kind("failed", "read the key")
    explain_timeout(error, view_after(*sent), view_after(*failed))
    assert error.hint == (f"{DETECTION_HINT}; read the key" if is_explained else "read the key")


@pytest.mark.slow
def test_the_status_bar_shows_the_explanation() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.cluster.error = IndeterminateError("timed out")
        await dashboard.play((":put a b", None, "must first detect the partition"))

    run_dashboard(scenario, *UNDETECTED)


@pytest.mark.slow
def test_the_dialog_qualifies_its_promise_of_writes() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("X")
        assert "can write all keys" in dashboard.text and "can be slow until" in dashboard.text
        await dashboard.press("c")
        assert "can be slow until" not in dashboard.text

    run_dashboard(scenario, *HEALTHY, size=(80, 24))
