"""Tests for the events that appear in the node's log."""

from pathlib import Path

import pytest

from kvctl_node.config.node_layout import LOG_FILE
from kvctl_node.ports import Instant
from kvctl_node.protocol.events import EVENT_KINDS, KEY_EVENTS, NodeEvent
from kvctl_node.runtime.logs import node_log
from kvctl_node.runtime.logs.event_log import EventLog
from kvctl_node.runtime.logs.node_log import REPEATS_MAX, close_node_log, open_node_log
from kvctl_node.runtime.logs.notable_events import NOTABLE_EVENTS
from tests.support.events import typed_event


def logged(directory: Path, *events: NodeEvent) -> list[str]:
    """Write events as n1, and return the lines of its log without their timestamps."""
    handler = open_node_log(directory)
    event_log = EventLog(directory, node="n1", generation=1, publish=lambda topic, line: None)
    event_log.write(list(events), Instant(1.0, 1))
    event_log.close()
    close_node_log(handler)
    return [line.partition(" ")[2] for line in (directory / LOG_FILE).read_text().splitlines()]


def test_state_changes_are_logged_but_requests_and_routine_work_are_not(tmp_path: Path) -> None:
    assert logged(
        tmp_path,
        typed_event(0, "n1", 1, 1, "member_down", {"member": "n3"}),
        typed_event(0, "n1", 1, 1, "key_written", {"op": "put", "key": "k"}),
        typed_event(0, "n1", 1, 1, "hint_delivered", {"target": "n3", "count": 1, "queued": 0}),
        typed_event(
            0, "n1", 1, 1, "merkle_round", {"peer": "n2", "state": "equal", "trigger": "background"}
        ),
        typed_event(
            0, "n1", 1, 1, "merkle_round", {"peer": "n3", "state": "equal", "trigger": "command"}
        ),
        typed_event(0, "n1", 1, 1, "map_learned", {"epoch": 2, "phase": "pending"}),
    ) == [
        "WARNING kvctl_node.gossip: n1 marked n3 down",
        "INFO kvctl_node.hints: n1 delivered 1 hint to n3 (0 pending)",
        "INFO kvctl_node.repair: n1 compared Merkle trees with n3: equal",
        "INFO kvctl_node.topology: n1 learned topology epoch 2 (pending)",
    ]


def test_notable_kinds_exist_and_exclude_per_request_events() -> None:
    assert NOTABLE_EVENTS.keys().isdisjoint(
        EVENT_KINDS[kind] for kind in (*KEY_EVENTS, "read_repaired")
    )


def test_key_cannot_forge_a_line_or_control_the_terminal(tmp_path: Path) -> None:
    key = "é%s{key}\nERROR forged\x1b[2J\u202e"
    [line] = logged(
        tmp_path, typed_event(0, "n1", 1, 1, "copy_lost", {"key": key, "reason": "bad checksum"})
    )
    assert r"é%s{key}\nERROR forged\x1b[2J\u202e: bad checksum" in line


def test_rate_limit_spares_other_peers_and_the_end_of_a_delivery(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_log, "REPEAT_INTERVAL_S", float("inf"))
    deliveries = [("n2", queued) for queued in range(50, -1, -1)] + [("n3", 7)]
    lines = logged(
        tmp_path,
        *(
            typed_event(
                0, "n1", 1, 1, "hint_delivered", {"target": target, "count": 1, "queued": queued}
            )
            for target, queued in deliveries
        ),
    )
    assert "suppressed" in lines[REPEATS_MAX - 1]
    assert [line.partition(" to ")[2] for line in lines[REPEATS_MAX:]] == [
        "n2 (0 pending)",
        "n3 (7 pending)",
    ]
