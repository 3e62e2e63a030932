"""Tests for the operator log's size and numbering, and for the signals that it records."""

from __future__ import annotations

import fcntl
from pathlib import Path
from unittest import mock

import pytest

from kvctl.engine.event_parsing import read_event
from kvctl.engine.operator_events import OperatorAction, healed_event
from kvctl.processes import discovery, operator_log, supervisor
from kvctl.processes.log_tail import read_lines
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.link_fault import LinkFault


def test_numbers_continue_across_rotations_and_torn_lines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(operator_log, "FILE_BYTES_MAX", 1000)
    path = tmp_path / "operator.jsonl"
    for _ in range(20):
        operator_log.append_action(path, OperatorAction.KILL, ["a", "b"], at_ms=1, scheduled=False)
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


def test_each_event_names_its_node_and_whether_a_timer_caused_it(tmp_path: Path) -> None:
    path = tmp_path / "operator.jsonl"
    operator_log.append_action(path, OperatorAction.KILL, ["a", "b"], at_ms=7, scheduled=True)
    assert list(map(read_event, read_lines(path))) == [
        OperatorAction.KILL.event(name, at_ms=7, seq=seq, scheduled=True)
        for seq, name in enumerate("ab", 1)
    ]


def test_healed_faults_continue_the_numbers_of_actions(tmp_path: Path) -> None:
    path, fault = tmp_path / "operator.jsonl", LinkFault(id="f1", kind="link", links=())
    operator_log.append_action(path, OperatorAction.KILL, ["a"], at_ms=7, scheduled=False)
    operator_log.append_healed(path, [("a", fault), ("b", fault)], at_ms=8)
    assert list(map(read_event, read_lines(path)))[1:] == [
        healed_event(name, fault, at_ms=8, seq=seq) for seq, name in enumerate("ab", 2)
    ]


def test_a_writer_excludes_others_while_it_numbers_its_events(tmp_path: Path) -> None:
    path = tmp_path / "operator.jsonl"

    def event(name: str, **fields: object) -> NodeEvent:
        with path.open("rb") as other, pytest.raises(BlockingIOError):
            fcntl.flock(other, fcntl.LOCK_SH | fcntl.LOCK_NB)
        return OperatorAction.KILL.event(name, **fields)

    operator_log.append_action(path, mock.Mock(event=event), ["a"], at_ms=7, scheduled=False)
    assert len(list(read_lines(path))) == 1
