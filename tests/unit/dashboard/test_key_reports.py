"""Tests for following a key's history in the nodes' event logs."""

from collections import defaultdict

from kvctl.analysis.keys.key_log import KeyHistory, KeyLog
from kvctl.dashboard.key_reports import HistoryFollower
from tests.support.observed_cluster import ObservedCluster


class Log:
    def __init__(self) -> None:
        self.unread: list[bytes] = []

    def new_lines(self) -> list[bytes]:
        lines, self.unread = self.unread, []
        return lines


class Logs:
    """The event logs of simulated nodes. A log appears only after `refresh_nodes`."""

    def __init__(self) -> None:
        self.cluster = ObservedCluster(3)
        self.by_name: dict[str, Log] = {}
        self.on_disk: dict[str, Log] = defaultdict(Log)
        self.is_closed = False
        self._written = 0

    def put(self, node: str, key: str) -> None:
        self.cluster.put(node, key, "value")
        self.cluster.run_for(1)
        for event in self.cluster.node_events[self._written :]:
            self.on_disk[event.node].unread.append(event.to_line())
        self._written = len(self.cluster.node_events)

    def expected(self, key: str) -> KeyHistory:
        """Return the history as `kvctl why` reads it, in one pass."""
        log = KeyLog(key)
        for event in self.cluster.node_events:
            log.add(event)
        return KeyHistory(log.entries(), log.notes())

    def refresh_nodes(self) -> None:
        self.by_name = dict(self.on_disk)

    def close(self) -> None:
        self.is_closed = True


def test_each_read_gives_the_history_so_far() -> None:
    logs = Logs()
    follower = HistoryFollower("cart", logs)
    assert not any(follower.read(None))
    lengths = []
    for writes in (["n1 cart"], [], ["n2 other"], ["n2 cart", "n2 other", "n3 other"]):
        for write in writes:
            logs.put(*write.split())
        history = follower.read(None)
        assert history == logs.expected("cart")
        lengths.append(len(history.entries))
    assert lengths == [1, 1, 1, 2]
    assert follower.key == "cart" and not logs.is_closed
    follower.close()
    assert logs.is_closed


def test_unrelated_events_do_not_rebuild_the_entries() -> None:
    logs = Logs()
    follower = HistoryFollower("cart", logs)
    logs.put("n1", "cart")
    entries = follower.read(None).entries
    logs.put("n1", "other")
    assert follower.read(None).entries is entries


def test_a_damaged_line_is_skipped_and_reported_as_a_gap() -> None:
    logs = Logs()
    follower = HistoryFollower("cart", logs)
    logs.put("n1", "other")
    logs.on_disk["n1"].unread[-1] = b'{"at": 1, "no'
    logs.put("n1", "cart")
    history = follower.read(None)
    assert history.entries == logs.expected("cart").entries
    [note] = history.notes
    assert "n1" in note
