"""Tests for the state of the replicas, from their roots and the latest check."""

import pytest

from kvctl.analysis.cluster_view.observation import DivergenceReport, Observation, PairDifference
from kvctl.dashboard.model.convergence import RECENT_WRITES_MS, Convergence, SyncState, convergence
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    all_up,
    no_response,
    node_response,
    view_after,
)

CHANGED_MS = BEGAN_MS + 5000
QUIET_MS = CHANGED_MS + RECENT_WRITES_MS + 1
DIFFERENCE = PairDifference(("n1", "n2"), (3,))
LATER = node_response("n5", QUIET_MS)


@pytest.mark.parametrize(
    ("observations", "state"),
    [
        ([node_response("n5", QUIET_MS - 1)], SyncState.IN_FLIGHT),
        ([LATER], SyncState.CHECKING),
        (
            [node_response("n5", CHANGED_MS, hints=[{"target": "n1", "count": 1}])],
            SyncState.CHECKING,
        ),
        ([LATER, DivergenceReport(CHANGED_MS, NAMES)], SyncState.CONVERGED),
        ([LATER, DivergenceReport(CHANGED_MS - 1, NAMES)], SyncState.CHECKING),
        ([LATER, DivergenceReport(CHANGED_MS, NAMES[1:])], SyncState.CHECKING),
        ([LATER, DivergenceReport(CHANGED_MS, NAMES, unconfirmed=1)], SyncState.CHECKING),
        ([DivergenceReport(CHANGED_MS, NAMES, (DIFFERENCE,))], SyncState.DIVERGED),
        ([no_response(name, QUIET_MS) for name in NAMES[:3]], SyncState.CONVERGED),
        ([no_response(name, QUIET_MS) for name in NAMES[:4]], SyncState.UNKNOWN),
    ],
)
def test_different_roots_are_a_divergence_only_once_a_check_confirms_it(
    observations: list[Observation], state: SyncState
) -> None:
    changed = node_response("n1", CHANGED_MS, roots={"n2": "other"})
    assert convergence(view_after(*all_up(), changed, *observations)).state is state


def test_a_node_that_cannot_report_its_tree_or_its_ranges_is_not_compared() -> None:
    sync = convergence(
        view_after(
            *all_up(),
            node_response("n1", QUIET_MS, roots={"n2": "other"}, sibling_changes=None),
            node_response("n3", QUIET_MS, roots={"n4": None}),
            node_response("n4", QUIET_MS, roots=None),
            DivergenceReport(QUIET_MS, NAMES, (DIFFERENCE,)),
        )
    )
    assert (sync.state, sync.uncompared) == (SyncState.CONVERGED, ("n1", "n3", "n4"))


@pytest.mark.parametrize(("behind", "expected"), [(("n2",), {"n2"}), ((), {"n1", "n2"})])
def test_the_node_to_repair_is_the_one_that_is_behind_if_that_is_known(
    behind: tuple[str, ...], expected: set[str]
) -> None:
    pair = PairDifference(("n1", "n2"), (3,), behind)
    assert Convergence(SyncState.DIVERGED, (pair,)).nodes_to_repair == expected
