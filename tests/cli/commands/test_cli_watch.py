"""Tests that a watch either reads a departed node's last events or reports that they are lost."""

from __future__ import annotations

import json
import shutil
from itertools import islice
from pathlib import Path

import pytest

from kvctl.cli.commands import watch
from kvctl.cli.commands.watch import ChangeFeed, parse_position
from kvctl.errors import MissedChangesError
from kvctl.paths import ClusterDirectory
from kvctl.processes import logs
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.node_layout import EVENT_FILE


class EventLogCluster:
    """A cluster directory with event logs but no processes."""

    def __init__(self, path: Path) -> None:
        self.directory = ClusterDirectory(path)
        self.directory.write_format()

    def set_nodes(self, *names: str) -> None:
        """Set the cluster's nodes, and delete the directories of all other nodes."""
        specs = tuple(NodeSpec(name) for name in names)
        self.directory.save(ClusterConfig(specs, QuorumConfig(1, 1, 1)))
        for node in self.directory.path.glob("nodes/*"):
            if node.name not in names:
                shutil.rmtree(node)

    def append_events(self, node: str, *numbers: int) -> None:
        path = self.directory.node(node) / EVENT_FILE
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as file:
            for number in numbers:
                event = {"at": number, "node": node, "generation": 1, "seq": number, "kind": "x"}
                file.write(json.dumps(event) + "\n")


@pytest.fixture
def told(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> EventLogCluster:
    monkeypatch.setattr(logs, "MEMBERSHIP_POLL_INTERVAL_S", 0.0)
    monkeypatch.setattr(watch, "POLL_INTERVAL_S", 0.0)
    return EventLogCluster(tmp_path)


def test_resumed_watch_fails_if_a_node_has_left(told: EventLogCluster) -> None:
    told.set_nodes("n1", "n2")
    told.append_events("n1", 1, 2)
    told.append_events("n2", 1, 2)
    after = parse_position("n1:1:1,n2:1:1")
    assert [event.seq for event in islice(ChangeFeed(told.directory, after).events(), 2)] == [2, 2]

    open_feed = ChangeFeed(told.directory, after)
    told.set_nodes("n1")
    assert [event.seq for event in islice(open_feed.events(), 2)] == [2, 2], (
        "the logs were already open"
    )
    with pytest.raises(MissedChangesError, match="n2 has left the cluster"):
        ChangeFeed(told.directory, after)


def test_running_watch_drains_a_leaving_node_and_drops_it_from_the_position(
    told: EventLogCluster,
) -> None:
    told.set_nodes("n1", "n2")
    told.append_events("n1", 1)
    told.append_events("n2", 1)
    feed = ChangeFeed(told.directory, None)
    events = feed.events()
    told.append_events("n1", 2)
    assert next(events).node == "n1"
    told.append_events("n2", 2)
    told.set_nodes("n1")
    assert next(events).node == "n2"
    assert feed.position == "n1:1:2,n2:1:2"
    told.append_events("n1", 3)
    assert next(events).node == "n1"
    told.append_events("n1", 4)
    assert next(events).node == "n1"
    assert feed.position == "n1:1:4"
