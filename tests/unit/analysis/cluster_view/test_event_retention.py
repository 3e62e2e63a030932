"""Tests that an incident stays readable although the dashboard limits the events that it keeps."""

from collections.abc import Sequence
from contextlib import closing
from functools import reduce as fold
from pathlib import Path

from kvctl.analysis.cluster_view.event_retention import trim_events
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import EVENTS_MAX, ClusterView
from kvctl.analysis.happened_before import sort_causally
from kvctl.analysis.timeline.timeline_rows import timeline_rows
from kvctl.dashboard.feeds.event_reader import EventReader
from kvctl.dashboard.feeds.recorder import EVENTS_PER_S_MAX, FeedRecorder
from kvctl.engine.operator_events import OPERATOR, OperatorAction
from kvctl.paths import ClusterDirectory
from kvctl.processes.former_logs import keep_events
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.protocol.events import NodeEvent
from tests.unit.analysis.cluster_view.scripted_cluster import all_up
from tests.unit.analysis.timeline.incidents import History, two_kills


def rows(events: Sequence[NodeEvent]) -> list[tuple[int, str]]:
    return [(row.at_ms, row.text) for row in timeline_rows(sort_causally(events), now_ms=0)]


def test_a_long_outage_keeps_its_cause_and_its_exact_totals() -> None:
    events = two_kills(EVENTS_MAX + 500).events
    view = fold(reduce, (*all_up(), *events), ClusterView())
    assert len(view.events) <= EVENTS_MAX and rows(view.events) == rows(events)
    assert reduce(view, events[0]) is view


def test_a_dashboard_that_opens_afterward_reads_the_same_rows(tmp_path: Path) -> None:
    events, directory = two_kills(EVENTS_MAX).events, ClusterDirectory(tmp_path)
    paths = {name: directory.node(name) / EVENT_FILE for name in ("n1", "n3")}
    for name, path in {**paths, OPERATOR: directory.operator_log_path}.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"".join(item.to_line() + b"\n" for item in events if item.node == name))
    with closing(EventReader(directory)) as reader:
        reader.follow(paths)
        backlog = reader.read({})
    assert len(backlog) < EVENTS_MAX and rows(backlog) == rows(events)


def test_a_dashboard_reads_the_events_of_removed_nodes_once(tmp_path: Path) -> None:
    history, directory = History(), ClusterDirectory(tmp_path)

    def log(name: str) -> None:
        history.add(name, len(history.events), "rebuild_finished")
        directory.node(name).mkdir(parents=True, exist_ok=True)
        with (directory.node(name) / EVENT_FILE).open("ab") as file:
            file.write(history.events[-1].to_line() + b"\n")

    for name in ("old", "old", "leaving"):
        log(name)
        keep_events(directory, "old")
    with closing(EventReader(directory)) as reader:
        reader.follow(["leaving"])
        events = reader.read({})
        log("leaving")
        keep_events(directory, "leaving")
        reader.follow([])
        events += [*reader.read({}), *reader.read({})]
    assert events == history.events and not reader.was_reset
    assert list(fold(reduce, (*all_up(), *events, *events), ClusterView()).events) == events


def test_separate_periods_are_dropped_rather_than_merged() -> None:
    history = History()
    for second in (0, 10, 20):
        history.fail("n1", second, second, rejected=1)
    assert trim_events(history.events, 2) == history.events[1:]


def test_a_recording_keeps_actions_failures_and_recoveries_during_a_burst(tmp_path: Path) -> None:
    history, path = History(), tmp_path / "burst.kvrec"
    for _ in range(EVENTS_PER_S_MAX):
        history.add("n1", 1, "read_repaired")
    history.act(OperatorAction.KILL, 1, "n2")
    history.fail("n1", 1, 1, rejected=1)
    history.add("n1", 1, "member_alive", member="n3")
    with FeedRecorder(path, cluster="demo", began_ms=0) as recorder:
        for event in history.events:
            recorder.record(event)
    for kind in ("operator_killed", "requests_failed", "member_alive"):
        assert kind in path.read_text()
