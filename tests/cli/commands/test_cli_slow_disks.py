"""Tests that a failed request names the disks that have just stalled their nodes."""

import time
from unittest.mock import Mock

import pytest

from kvctl.cli.slow_disks import name_slow_disks
from kvctl.engine.base import Engine
from kvctl.engine.roles import Events
from kvctl_node.errors import IndeterminateError
from kvctl_node.protocol.events import WasStalled

TIMEOUT = "no response before the timeout"


def stall(age_s: int, commit_ms: int | None = 2500) -> WasStalled:
    at_ms = int((time.time() - age_s) * 1000)
    return WasStalled(stalled_ms=3000, commit_ms=commit_ms, at_ms=at_ms, node="n1", seq=1)


def engine_with(**logs: list[WasStalled]) -> Mock:
    engine = Mock(Events)
    engine.events.return_value.by_name = {
        name: Mock(new_lines=[*map(WasStalled.to_line, events), b"{}"].copy)
        for name, events in logs.items()
    }
    return engine


def message_from(engine: Mock) -> str:
    error = IndeterminateError(TIMEOUT)
    name_slow_disks(engine, error)
    return error.message


def test_each_slow_disk_is_named_with_the_longest_commit() -> None:
    engine = engine_with(n1=[stall(90), stall(1, 2000)], n2=[], n3=[stall(7)])
    cause = "the disk is slow on n1, n3 (commits take up to 2.5s)"
    assert message_from(engine) == f"{TIMEOUT}; {cause}"


@pytest.mark.parametrize(
    "stalls",
    [[(11, 2500)], [(-3600, 2500)], [(1, 3)], [(1, None)], [(4, 2500), (1, 3)]],
    ids=["old", "skewed clock", "pause", "unmeasured", "recovered"],
)
def test_no_other_stall_blames_a_disk(stalls: list[tuple[int, int | None]]) -> None:
    assert message_from(engine_with(n1=[stall(*each) for each in stalls])) == TIMEOUT


def test_the_error_stands_if_there_are_no_logs_to_read() -> None:
    unreadable, incapable = engine_with(), Mock(Engine)
    unreadable.events.side_effect = PermissionError
    assert message_from(unreadable) == message_from(incapable) == TIMEOUT
