"""Tests that the feed of a watch yields each event between its start and its end, or fails."""

import json
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kvctl.cli.watch import cursor
from kvctl.cli.watch.feed import RESTART_HINT, ChangeFeed, parse_position
from kvctl.cluster.lifecycle.erasures import record_erasure
from kvctl.engine.event_parsing import read_event
from kvctl.errors import ClusterNotFoundError, MissedChangesError
from kvctl.paths import ClusterDirectory
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.membership.rebuild_reason import RebuildReason
from tests.support.events import blank_fields


class EventLogCluster:
    """A cluster directory with event logs but no processes."""

    def __init__(self, path: Path) -> None:
        self.directory = ClusterDirectory(path)
        self.directory.write_format()
        self.feeds = ExitStack()

    def open_feed(self, after: str = "", for_s: float | None = None) -> ChangeFeed:
        feed = ChangeFeed(self.directory, parse_position(after) if after else None, for_s)
        return self.feeds.enter_context(closing(feed))

    def log(self, node: str) -> Path:
        return self.directory.node(node) / EVENT_FILE

    def rotate(self, node: str, number: int = 1) -> None:
        self.log(node).replace(f"{self.log(node)}.{number}")

    def set_nodes(self, *names: str) -> None:
        """Set the cluster's nodes, and delete the directories of all other nodes."""
        specs = tuple(NodeSpec(name) for name in names)
        self.directory.save(ClusterConfig(specs, QuorumConfig(1, 1, 1)))
        for node in self.directory.path.glob("nodes/*"):
            if node.name not in names:
                shutil.rmtree(node)

    def append_events(self, node: str, *numbers: int, **fields: object) -> None:
        path = self.log(node)
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as file:
            for number in numbers:
                event = {"at": number, "node": node, "generation": 1, "seq": number, "kind": "x"}
                event |= blank_fields(str(fields.get("kind")))
                file.write(json.dumps({**event, "clock": {node: number}, **fields}) + "\n")


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[EventLogCluster]:
    """Return two nodes with one event each."""
    monkeypatch.setattr("kvctl.cli.watch.feed.MEMBERSHIP_POLL_INTERVAL_S", 0.0)
    cluster = EventLogCluster(tmp_path)
    cluster.set_nodes("n1", "n2")
    cluster.append_events("n1", 1)
    cluster.append_events("n2", 1)
    with cluster.feeds:
        yield cluster


def drain(feed: ChangeFeed) -> list[str]:
    events = list(feed.poll())
    while not feed.is_idle:
        events += feed.poll()
    return [f"{event.node}:{event.seq}" for event in events]


def open_expired_feed(cluster: EventLogCluster) -> ChangeFeed:
    """Return a feed whose deadline has passed before its first poll."""
    feed = cluster.open_feed("n1:1:1,n2:1:1", for_s=0)
    assert feed._deadline is not None
    feed._deadline.last_events()
    return feed


def test_resumed_watch_fails_if_a_node_has_left(cluster: EventLogCluster) -> None:
    cluster.append_events("n2", 2)
    feed = cluster.open_feed("n1:1:1,n2:1:1")
    cluster.set_nodes("n1")
    assert drain(feed) == ["n2:2"], "the log was already open"
    with pytest.raises(MissedChangesError, match="n2 has left the cluster"):
        cluster.open_feed("n1:1:1,n2:1:1")


def test_running_watch_drains_a_leaving_node_and_drops_it_from_the_position(
    cluster: EventLogCluster,
) -> None:
    feed = cluster.open_feed()
    cluster.append_events("n2", 2)
    cluster.append_events("n1", 2, clock={"n1": 2, "n2": 2})
    cluster.set_nodes("n1")
    assert drain(feed) == ["n2:2", "n1:2"]
    assert feed.position == "n1:1:2"
    cluster.append_events("n1", 3, kind="peer_reachable", peer="n2")
    assert drain(feed) == ["n1:3"], "a node that was drained did not leave unnoticed"


def test_the_events_of_a_departed_node_from_before_the_start_are_no_gap(
    cluster: EventLogCluster,
) -> None:
    cluster.log("n2").unlink()
    cluster.append_events("n1", 2, clock={"n1": 2, "n2": 1})
    feed = cluster.open_feed()
    cluster.set_nodes("n1")
    assert drain(feed) == []


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_node_that_joins_between_two_refreshes_is_followed(
    cluster: EventLogCluster, monkeypatch: pytest.MonkeyPatch, has_ended: bool
) -> None:
    monkeypatch.setattr("kvctl.cli.watch.feed.MEMBERSHIP_POLL_INTERVAL_S", 3600)
    feed = cluster.open_feed()
    cluster.set_nodes("n1", "n2", "n3")
    cluster.append_events("n1", 2, kind="peer_reachable", peer="n3")
    cluster.append_events("n3", 1)
    if has_ended:
        feed._end_at(cursor.last_events(cluster.directory, ["n1", "n2", "n3"]))
    assert sorted(drain(feed)) == ["n1:2", "n3:1"]


def test_a_node_that_leaves_before_the_deadline_is_drained(cluster: EventLogCluster) -> None:
    feed = cluster.open_feed()
    cluster.append_events("n2", 2)
    cluster.set_nodes("n1")
    feed._end_at(cursor.last_events(cluster.directory, ["n1"]))
    assert drain(feed) == ["n2:2"]


def test_the_next_number_of_another_generation_is_a_gap(cluster: EventLogCluster) -> None:
    feed = cluster.open_feed()
    cluster.append_events("n1", 2, generation=2)
    with pytest.raises(MissedChangesError, match="n1"):
        drain(feed)


def test_an_unopened_file_of_a_departed_node_is_a_gap(cluster: EventLogCluster) -> None:
    feed = cluster.open_feed()
    cluster.rotate("n2")
    cluster.append_events("n2", 2)
    cluster.append_events("n1", 2, clock={"n1": 2, "n2": 2})
    cluster.set_nodes("n1")
    with pytest.raises(MissedChangesError, match="n2"):
        drain(feed)


def test_a_node_that_joined_and_left_unnoticed_is_a_gap(cluster: EventLogCluster) -> None:
    feed = cluster.open_feed()
    cluster.append_events("n1", 2, kind="peer_reachable", peer="n3")
    with pytest.raises(MissedChangesError, match="n3"):
        drain(feed)


@pytest.mark.parametrize("node", ["n1", "n3"])
def test_events_that_rotated_away_are_a_gap(cluster: EventLogCluster, node: str) -> None:
    feed = cluster.open_feed()
    cluster.set_nodes("n1", "n2", "n3")
    cluster.append_events(node, 3)
    with pytest.raises(MissedChangesError, match=node):
        drain(feed)


def test_a_backlog_is_read_while_the_files_are_being_renamed(cluster: EventLogCluster) -> None:
    feed = cluster.open_feed()
    cluster.rotate("n1", 3)
    cluster.append_events("n1", *range(2, 3000))
    cluster.rotate("n1", 2)
    cluster.append_events("n1", 3000)
    assert drain(feed) == [f"n1:{seq}" for seq in range(2, 3001)]


def test_startup_parses_only_the_last_event_and_keeps_a_partial_line(
    cluster: EventLogCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.append_events("n1", *range(2, 2001))
    content = cluster.log("n1").read_bytes()
    cluster.log("n1").write_bytes(content[:-9])
    cluster.rotate("n2")
    cluster.log("n2").touch()
    parse = Mock(wraps=read_event)
    monkeypatch.setattr(cursor, "read_event", parse)
    feed = cluster.open_feed()
    assert (feed.position, parse.call_count) == ("n1:1:1999,n2:1:1", 2)
    cluster.log("n1").write_bytes(content)
    assert drain(feed) == ["n1:2000"]


def test_a_late_reader_gets_exactly_the_events_before_the_deadline(
    cluster: EventLogCluster,
) -> None:
    cluster.append_events("n1", *range(2, 3000), at=2**50)  # The clock is wrong.
    feed = open_expired_feed(cluster)
    cluster.set_nodes("n1", "n2", "n3")
    for node, seq in (("n1", 3000), ("n2", 2), ("n3", 1)):
        cluster.append_events(node, seq)
    assert drain(feed) == [f"n1:{seq}" for seq in range(2, 3000)]
    assert feed.is_ending


def test_events_that_are_deleted_after_the_deadline_are_a_gap(cluster: EventLogCluster) -> None:
    feed = cluster.open_feed(for_s=0)
    cluster.rotate("n1")
    cluster.append_events("n1", 2)
    feed._end_at(cursor.last_events(cluster.directory, ["n1", "n2"]))
    cluster.log("n1").unlink()
    with pytest.raises(MissedChangesError, match="n1"):
        drain(feed)


def test_a_log_that_starts_over_ends_the_feed_but_a_restart_does_not(
    cluster: EventLogCluster,
) -> None:
    feed = cluster.open_feed()
    cluster.append_events("n1", 1, generation=2)
    assert drain(feed) == ["n1:1"]
    cluster.log("n1").unlink()
    cluster.append_events("n1", 1)
    with pytest.raises(MissedChangesError):
        drain(feed)


def test_a_position_is_valid_only_until_the_next_erasure(cluster: EventLogCluster) -> None:
    for _ in range(2):
        position = cluster.open_feed().position
        feed = cluster.open_feed(position)
        record_erasure(cluster.directory, "everything went")
        with pytest.raises(MissedChangesError, match="everything went"):
            drain(feed)
        with pytest.raises(MissedChangesError, match="everything went"):
            cluster.open_feed(position)


def test_a_cluster_that_is_deleted_after_a_reset_is_reported_as_deleted(
    cluster: EventLogCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl.cli.watch.feed.MEMBERSHIP_POLL_INTERVAL_S", 3600.0)
    record_erasure(cluster.directory, "a reset")
    feed = cluster.open_feed()
    shutil.rmtree(cluster.directory.path)
    with pytest.raises(ClusterNotFoundError):
        drain(feed)


@pytest.mark.parametrize("is_lagging", [False, True])
def test_a_wipe_causes_a_warning_but_a_reused_node_name_does_not(
    cluster: EventLogCluster, is_lagging: bool
) -> None:
    warn, empty_disk = Mock(), {"kind": "rebuild_started", "reason": RebuildReason.WIPED}
    with closing(ChangeFeed(cluster.directory, None, warn=warn)) as feed:
        cluster.append_events("n2", 2, kind="removed_from_cluster")
        assert drain(feed) == ["n2:2"]
        cluster.set_nodes("n1")
        if not is_lagging:
            drain(feed)
        cluster.set_nodes("n1", "n2")
        cluster.append_events("n2", 1, generation=2, **empty_disk)
        assert (drain(feed), warn.call_count) == (["n2:1"], 0)
        cluster.append_events("n2", 1, generation=3, **empty_disk)
        assert (drain(feed), warn.call_count) == (["n2:1"], 1)
    message, hint = warn.call_args.args
    assert message.startswith("n2 was wiped") and hint == RESTART_HINT


def test_a_rebuild_for_another_reason_is_not_reported_as_a_wipe(cluster: EventLogCluster) -> None:
    warn = Mock()
    with closing(ChangeFeed(cluster.directory, None, warn=warn)) as feed:
        for generation, reason in enumerate(set(RebuildReason) - {RebuildReason.WIPED}, 2):
            cluster.append_events(
                "n2", 1, generation=generation, kind="rebuild_started", reason=reason
            )
        assert drain(feed) and not warn.called


def test_a_watch_that_starts_after_a_removal_reports_no_wipe(cluster: EventLogCluster) -> None:
    warn = Mock()
    with closing(ChangeFeed(cluster.directory, None, warn=warn)) as feed:
        cluster.set_nodes("n1", "n2", "n3")
        cluster.append_events("n3", 1, kind="rebuild_started", reason=RebuildReason.WIPED)
        assert (drain(feed), warn.call_count) == (["n3:1"], 0)


def test_a_recreated_cluster_ends_the_feed(cluster: EventLogCluster) -> None:
    feed = cluster.open_feed()
    cluster.directory.save(replace(cluster.directory.load(), cluster_id="another"))
    with pytest.raises(ClusterNotFoundError):
        drain(feed)


def test_event_clocks_outrank_timestamps(cluster: EventLogCluster) -> None:
    feed = cluster.open_feed()
    cluster.append_events("n1", 2, 3, at=900)
    cluster.append_events("n2", 2, clock={"n1": 2, "n2": 2})
    assert drain(feed) == ["n1:2", "n2:2", "n1:3"]


FIRST_WRITE = {"dot": ["n1", 1], "actors": {"n1#1": 1}}
SECOND_WRITE = {"dot": ["n2", 1], "actors": {"n1#1": 1, "n2#1": 1}}


@pytest.mark.parametrize(
    "writes",
    [(FIRST_WRITE, SECOND_WRITE), [{"how": "paxos", "dot": ["revision", n]} for n in (1, 2)]],
    ids=["plain", "linearizable"],
)
def test_versions_order_the_writes_of_a_key(cluster: EventLogCluster, writes) -> None:
    feed = cluster.open_feed()
    cluster.append_events("n1", 2, at=900)
    cluster.append_events("n1", 3, at=900, kind="key_written", key="k", **writes[0])
    cluster.append_events("n1", 4, at=900)
    cluster.append_events("n2", 2, kind="key_written", key="k", **writes[1])
    assert drain(feed) == ["n1:2", "n1:3", "n2:2", "n1:4"]


def test_contradictory_orders_lose_no_event(cluster: EventLogCluster) -> None:
    feed = cluster.open_feed()
    late = {"n1": 2, "n2": 2}
    cluster.append_events("n1", 2, kind="key_written", key="k", clock=late, **FIRST_WRITE)
    cluster.append_events("n2", 2, kind="key_written", key="k", **SECOND_WRITE)
    assert sorted(drain(feed)) == ["n1:2", "n2:2"]


def test_an_event_waits_until_every_log_has_been_read_again(cluster: EventLogCluster) -> None:
    feed = cluster.open_feed()
    cluster.append_events("n2", 2, clock={"n1": 2, "n2": 2})
    assert not list(feed.poll())
    cluster.append_events("n1", 2)
    assert drain(feed) == ["n1:2", "n2:2"]


@pytest.mark.parametrize(
    ("options", "warns"),
    [
        ("--limit 1 --timeout 1s", True),
        ("--limit 1 --timeout 1s --for 1m", False),
        ("--limit 1", False),
        ("--timeout 1s", False),
    ],
)
def test_a_timeout_that_does_not_limit_the_wait_is_explained_first(
    kvctl, shop, monkeypatch: pytest.MonkeyPatch, options: str, warns: bool
) -> None:
    monkeypatch.setattr(
        "kvctl.cli.commands.watch.notify_nodes", Mock(side_effect=KeyboardInterrupt)
    )
    result = kvctl("watch", "k", *options.split())
    assert (result.code, "--for 1s" in result.stderr) == (130, warns)
