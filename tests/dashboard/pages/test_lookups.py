"""Tests for the lookups that read the nodes' log and event files."""

from pathlib import Path

import pytest

from kvctl.dashboard.feeds.event_reader import EventReader
from kvctl.dashboard.node_queries import LogLine, Lookups
from kvctl.dashboard.sibling_events import CoordinatorEvents
from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine
from kvctl.paths import ClusterDirectory
from kvctl_node.config.node_layout import EVENT_FILE, LOG_FILE
from tests.cli.stopped_cluster import make_cluster
from tests.support.events import typed_event

AT = "2026-12-24T16:46:10.181Z"


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ClusterDirectory:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    directory = make_cluster()
    for name in directory.load().names:
        directory.node(name).mkdir(parents=True)
    return directory


def test_continuation_line_inherits_the_timestamp_across_reads(
    directory: ClusterDirectory,
) -> None:
    lookups = Lookups(open_engine(EngineOptions(directory.name)))
    with (directory.node("n2") / LOG_FILE).open("w") as log:
        log.write(f"{AT} ERROR it broke\n")
        log.flush()
        assert lookups.new_log_lines() == [LogLine("n2", 1, AT, f"{AT} ERROR it broke")]
        log.write("Traceback\n")
    assert lookups.new_log_lines() == [LogLine("n2", 2, AT, "Traceback")]


def test_write_events_are_followed_and_are_reread_for_a_new_key(tmp_path: Path) -> None:
    path, odd = tmp_path / EVENT_FILE, 'é"\\\n'
    events = CoordinatorEvents(path)

    def log(key: str, count: int) -> None:
        fields = {"key": key, "op": "put", "dot": ["n1", count], "version": [["n1", count]]}
        event = typed_event(1, "n1", 1, count, "key_written", fields | {"acked": [], "hinted": {}})
        with path.open("ab") as file:
            file.write(event.to_line() + b"\n")

    def counters(*keys: str) -> list[list[int]]:
        return [[write.dot[1] for write in writes] for writes in events.writes(keys).values()]

    assert counters("a") == [[]]
    log(odd, 1)
    log("a", 2)
    assert counters("a") == [[2]]
    log("a", 3)
    assert counters("a") == [[2, 3]]
    assert counters("a", odd) == [[2, 3], [1]]
    events.close()


def test_new_events_are_sorted_by_time_and_omit_individual_writes(
    directory: ClusterDirectory,
) -> None:
    for node, at, kind in (("n2", 3, "fault_set"), ("n1", 1, "key_written"), ("n3", 2, "mended")):
        line = f'{{"at":{at},"node":"{node}","generation":1,"seq":1,"kind":"{kind}"}}\n'
        (directory.node(node) / EVENT_FILE).write_text(line)
    reader = EventReader(directory)
    reader.follow(directory.load().names)
    assert [event.kind for event in reader.read({})] == ["mended", "fault_set"]
    assert reader.saw_writes
    assert reader.read({}) == [] and not reader.saw_writes
    reader.close()


def test_only_a_newer_event_with_an_earlier_number_is_a_reset(directory: ClusterDirectory) -> None:
    reader, path = EventReader(directory), directory.node("n1") / EVENT_FILE
    reader.follow(["n1"])

    def is_reset(at_ms: int, generation: int, seq: int) -> bool:
        path.unlink(missing_ok=True)
        path.write_bytes(typed_event(at_ms, "n1", generation, seq, "fault_set").to_line() + b"\n")
        assert len(reader.read({})) == 1
        return reader.was_reset

    assert not is_reset(10, 1, 5)
    assert not is_reset(20, 2, 1), "a wipe"
    assert not is_reset(10, 1, 5), "a restored backup"
    assert is_reset(30, 1, 1)
    reader.close()
