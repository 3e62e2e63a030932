"""Tests for the view that is built from the surveys of a Cassandra cluster."""

import msgspec
import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import DeclaredNode, ProcessStatus
from kvctl.analysis.cluster_view.snapshot import HISTORY_MAX
from kvctl.dashboard.model.surveyed_view import SurveyedView, with_survey
from kvctl.engine.node_survey import Survey
from kvctl.engine.reports import DEAD, JOINING, LEAVING, PAUSED, UNRESPONSIVE, UP
from kvctl_node.protocol.link_fault import LinkFault
from tests.dashboard.pages.test_survey_pages import survey, view_of
from tests.unit.analysis.cluster_view.scripted_cluster import cut_fault


def with_n1(original: Survey, **changes: object) -> Survey:
    first, *others = original.status.nodes
    status = replace(original.status, nodes=(replace(first, **changes), *others))
    return original._replace(status=status)


def test_the_view_has_the_settings_ring_and_nodes_of_the_latest_survey() -> None:
    placement = {"zone": "rack9", "dc": "east", "capacity": 2.0}
    latest = with_n1(survey(0, 10), share=0.25, **placement)
    view, status = with_survey(SurveyedView(), latest, 7000), latest.status
    assert (view.cluster, view.quorum, view.at_ms) == (status.cluster, status.quorum, 7000)
    assert view.keyspace == (status.keyspace or "")
    assert view.ring.members == ("n1", "n2", "n3")
    assert view.ring.owners == tuple(item.replicas for item in latest.ranges)
    node, endpoint = view.nodes["n1"], status.nodes[0].endpoint
    assert node.declared == DeclaredNode("n1", endpoint=endpoint, **placement)
    assert (node.share, node.seen_ms, node.responded_ms) == (0.25, 7000, 7000)
    assert (node.process, node.answer.node) == (ProcessStatus.RUNNING, "n1")
    states = {name: belief.state for name, belief in node.snapshot.members.items()}
    assert states == {"n1": "up", "n2": "up", "n3": "down"}
    assert (view.nodes["n3"].answers, view.nodes["n3"].responded_ms) == (False, 0)
    assert (view.heartbeat("n1"), view.heartbeat("n3"), view.heartbeat("n9")) == (100, 77, None)


@pytest.mark.parametrize(
    ("state", "process"), [(DEAD, ProcessStatus.DEAD), (PAUSED, ProcessStatus.PAUSED)]
)
def test_a_node_that_has_stopped_keeps_only_the_time_of_its_last_response(
    state: str, process: ProcessStatus
) -> None:
    view = with_survey(SurveyedView(), survey(0, 10), 7000)
    view = with_survey(view, with_n1(survey(2, 10), state=state), 9000)
    node = view.nodes["n1"]
    assert (node.process, node.answers, node.responded_ms) == (process, False, 7000)
    assert view.report("n1") is None and not node.snapshot.members
    assert view.report("n2") is view.surveys[-1].reports["n2"]


def test_a_rate_is_unknown_across_a_restart_or_a_reset_counter() -> None:
    surveys = (survey(1, 10), survey(3, 110), survey(4, 110), survey(5, 50), survey(7, 900, 2))
    view = view_of(*surveys)
    assert view.request_rates("n1", "reads") == [50, 0, None, None]
    assert view.request_rates("n1", "writes") == [0, 0, 0, None]
    assert view.request_rates("n2", "reads") == view.request_rates("n3", "reads") == [None] * 4
    assert view.heartbeat_rates("n1") == [1, 1, 1, None]


def test_the_history_has_a_limit() -> None:
    view = view_of(*(survey(at_s, 0) for at_s in range(HISTORY_MAX + 5)))
    assert len(view.heartbeat_rates("n1")) == HISTORY_MAX


@pytest.mark.parametrize(
    ("states", "is_in_ring", "transition"),
    [
        ((UP, JOINING), False, JOINING),
        ((UP, LEAVING), True, LEAVING),
        ((LEAVING, UNRESPONSIVE), False, LEAVING),
        ((LEAVING, UNRESPONSIVE), True, None),
        ((UP, UNRESPONSIVE), False, None),
        ((LEAVING, UP), False, None),
    ],
)
def test_a_silent_node_is_leaving_only_if_it_has_left_the_ring(
    states: tuple[str, str], is_in_ring: bool, transition: str | None
) -> None:
    name = "n1" if is_in_ring else "n9"
    view = view_of(*(with_n1(survey(0, 0), id=name, state=state) for state in states))
    assert (view.transition(name), view.transition("n2")) == (transition, None)


def test_the_view_has_the_faults_that_kvctl_has_injected() -> None:
    latest, fault = survey(0, 10), msgspec.convert(cut_fault(("n1", "n2")), LinkFault)
    view = view_of(latest._replace(status=replace(latest.status, in_force=(fault,))))
    assert list(view.faults) == ["f1"] and not view_of(latest).faults
