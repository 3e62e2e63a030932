"""Tests that events are written and published as numbered JSON lines without failing the node."""

import errno
import json
from pathlib import Path

import pytest

from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.ports import Instant
from kvctl_node.protocol.events import HintStored, MapChainRead, MapForced, ScreeningStarted
from kvctl_node.runtime.logs.event_log import EventLog
from kvctl_node.runtime.logs.rotating_file import RotatingFile

NOW = Instant(1.0, 1_700_000_000_123)


def test_events_are_written_and_published_and_full_disk_only_drops_lines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    published: list[tuple[bytes, bytes]] = []
    log = EventLog(
        tmp_path,
        node="n1",
        generation=4,
        publish=lambda topic, line: published.append((topic, line)),
    )
    log.write([HintStored("n2", 1, queued=3, clock={"n1": 1, "n2": 9})], NOW)
    log.write([ScreeningStarted(node="n9", seq=99)], NOW)

    def fail_append(self: RotatingFile, lines: bytes) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as full:
        full.setattr(RotatingFile, "append", fail_append)
        log.write([MapForced(1), MapChainRead(1)], NOW)
    log.write([ScreeningStarted()], Instant(2.0, NOW.wall_ms + 905, ahead_ms=900))
    log.close()
    head = {"node": "n1", "generation": 4}
    written = (tmp_path / EVENT_FILE).read_bytes().splitlines()
    assert [json.loads(line) for line in written] == [
        {
            **head,
            "at": NOW.wall_ms,
            "seq": 1,
            "kind": "hint_stored",
            "clock": {"n1": 1, "n2": 9},
            "target": "n2",
            "count": 1,
            "queued": 3,
        },
        {**head, "at": NOW.wall_ms, "seq": 2, "kind": "screening_started", "clock": {}},
        {**head, "at": NOW.wall_ms + 5, "seq": 5, "kind": "screening_started", "clock": {}},
    ]
    assert [topic for topic, _ in published] == [
        b"hint_stored",
        b"screening_started",
        b"map_forced",
        b"map_chain_read",
        b"screening_started",
    ]
    assert [line for _, line in (*published[:2], published[4])] == written
