"""Tests for the faults and the convergence check of `kvctl check` on a Cassandra cluster."""

from unittest.mock import Mock, call

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from kvctl.errors import WaitTimeoutError
from kvctl.extensions.cassandra.local.check_target import LocalCassandraTarget
from kvctl.extensions.cassandra.local.engine import LocalCassandraEngine
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.extensions.targets.target import RequestOptions
from kvctl.processes.discovery import GRACE_S
from kvctl.text.store_url import parse_url
from kvctl_node.config import NodeSpec
from tests.support.cassandra_session import RingSession

N2, N3 = "127.0.0.1:9042", "127.0.0.1:9043"


@pytest.fixture
def session(monkeypatch):
    session = RingSession()
    monkeypatch.setattr(
        "kvctl.extensions.targets.cassandra.target.open_session", Mock(return_value=session)
    )
    monkeypatch.setattr(
        "kvctl.extensions.targets.cassandra.schema.missing_definition", lambda *_: []
    )
    return session


@pytest.fixture
def engine():
    engine = Mock(spec=LocalCassandraEngine)
    engine.config.nodes = [NodeSpec(f"n{index}", client_port=9040 + index) for index in (1, 2, 3)]
    return engine


@pytest.fixture
def target(session, engine):
    return LocalCassandraTarget(engine, parse_url("cassandra://127.0.0.1"), RequestOptions())


@pytest.mark.parametrize(
    ("kind", "injection"),
    [
        (FaultKind.KILL, call.kill("n2", "n3")),
        (FaultKind.RESTART, call.stop("n2", "n3", grace_s=GRACE_S)),
    ],
)
@pytest.mark.parametrize("running", [("n3",), ()])
def test_a_fault_restarts_only_the_nodes_that_it_took_down(
    target, engine, kind, injection, running
):
    engine.kill.return_value = engine.stop.return_value = running
    lifecycle = target.fault_lifecycle(PlannedFault(0, kind, 0.0, 1.0, (N2, N3)))
    next(lifecycle)
    assert engine.mock_calls == [injection]
    assert next(lifecycle) == len(running)
    assert engine.start.mock_calls == [call(name, wait=False) for name in running]


def test_a_pause_ends_although_one_of_its_nodes_was_killed(target, engine):
    engine.pause.return_value, engine.running_nodes.return_value = ("n2", "n3"), ["n1", "n3"]
    assert [*target.fault_lifecycle(PlannedFault(0, FaultKind.PAUSE, 0.0, 1.0, (N2, N3)))] == [0, 2]
    engine.resume.assert_called_once_with("n3")


def test_clock_skew_affects_one_host_and_cannot_hide_the_final_deletes(target, session):
    def timestamp_of_delete(store):
        store.write("key", None)
        return session.attempts[-1].statement.values[0]

    session.respond, day_ms = lambda attempt: attempt.finish(), 86_400_000
    stores = [target.open_store() for _ in target.nodes]
    fault = PlannedFault(0, FaultKind.CLOCK, 0.0, 1.0, (N2,), offset_ms=day_ms)
    lifecycle = target.fault_lifecycle(fault)
    next(lifecycle)
    *_, unskewed_us, skewed_us = sorted(map(timestamp_of_delete, stores))
    assert round((skewed_us - unskewed_us) / (1000 * day_ms)) == 1
    assert next(lifecycle) == 1
    assert max(map(timestamp_of_delete, stores)) < skewed_us
    assert timestamp_of_delete(target.open_auxiliary_store()) >= skewed_us


def test_only_hints_for_a_member_of_the_ring_prevent_convergence(
    target, engine, session, monkeypatch
):
    def execute_async(statement, values, *, host):
        rows = []
        if "system_views.settings" in statement.query_string:
            rows = [("write_request_timeout", "1ms"), ("hints_flush_period", "1ms")]
        elif "pending_hints" in statement.query_string and host.name == "c":
            rows = [(host_id, 1) for host_id in hinted]
        return Mock(result=lambda: rows)

    monkeypatch.setattr("kvctl.extensions.targets.process_faults.poll", Mock(return_value=[None]))
    session.execute_async, hinted = execute_async, ["a node that failed to join"]
    target.wait_for_convergence(timeout_s=60)
    assert [wait.args for wait in engine.wait.mock_calls] == [("ready",), ("hints=0",)]
    hinted.append(session.hosts["a"].host_id)
    with pytest.raises(WaitTimeoutError, match=N3):
        target.wait_for_convergence(timeout_s=60)
