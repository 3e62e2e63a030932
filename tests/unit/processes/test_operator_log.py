"""Tests for the operator log's size and numbering, and for the signals that it records."""

import fcntl
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest

from kvctl.engine.event_parsing import read_event
from kvctl.engine.operator_events import OPERATOR, ClusterStopped, OperatorAction
from kvctl.processes import discovery, operator_log, supervisor
from kvctl.processes.log_tail import read_lines
from kvctl_node.protocol.events import NodeEvent

KILLS = [OperatorAction.KILL.event(name) for name in "ab"]


def test_numbers_continue_across_rotations_and_torn_lines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(operator_log, "FILE_BYTES_MAX", 1000)
    path = tmp_path / "operator.jsonl"
    for _ in range(20):
        operator_log.append_events(path, KILLS, at_ms=1)
        with path.open("ab") as file:
            file.write(b'{"at"')
    numbers = [event.seq for line in read_lines(path) if (event := read_event(line))]
    assert numbers == list(range(numbers[0], 41))
    assert sum(file.stat().st_size for file in tmp_path.iterdir()) <= 2000
    operator_log.erase_log(path)
    assert not list(tmp_path.iterdir())


def test_only_delivered_signals_are_logged_with_the_time_before_them(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster, sent = mock.Mock(), []
    processes = cluster.processes.return_value = {"n1": "just crashed", "n2": "ignores SIGTERM"}

    def send_signal(process: str, number: int) -> bool:
        sent.append(number)
        return process == processes["n2"]

    monkeypatch.setattr(supervisor, "select_nodes", lambda _, names: names)
    monkeypatch.setattr(supervisor, "send_signal", send_signal)
    monkeypatch.setattr(supervisor, "time", mock.Mock(time_ns=lambda: len(sent) * 1_000_000))
    monkeypatch.setattr(discovery, "send_signal", mock.Mock())
    monkeypatch.setattr(discovery, "wait_for_state", mock.Mock(side_effect=[[processes["n2"]], []]))
    supervisor.terminate_nodes(cluster, ["n1", "n2"], grace_s=0)
    assert [call.args for call in cluster.log_action.call_args_list] == [
        (OperatorAction.STOP, ["n2"], 0),
        (OperatorAction.KILL, ["n2"], 2),
    ]


def test_each_event_gets_the_time_and_the_next_number(tmp_path: Path) -> None:
    path = tmp_path / "operator.jsonl"
    operator_log.append_events(path, KILLS, at_ms=7)
    operator_log.append_events(path, [ClusterStopped()], at_ms=8)
    assert list(map(read_event, read_lines(path))) == [
        OperatorAction.KILL.event("a", at_ms=7, seq=1),
        OperatorAction.KILL.event("b", at_ms=7, seq=2),
        ClusterStopped(at_ms=8, node=OPERATOR, seq=3),
    ]


def test_a_writer_excludes_others_while_it_numbers_its_events(tmp_path: Path) -> None:
    path = tmp_path / "operator.jsonl"

    def events() -> Iterator[NodeEvent]:
        with path.open("rb") as other, pytest.raises(BlockingIOError):
            fcntl.flock(other, fcntl.LOCK_SH | fcntl.LOCK_NB)
        yield ClusterStopped()

    operator_log.append_events(path, events(), at_ms=7)
    assert len(list(read_lines(path))) == 1
