"""Tests for the detection of a stalled feed."""

from kvctl.dashboard.feeds.base import FeedKind, is_stale
from kvctl.engine.event_parsing import read_event
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    node_response,
    view_after,
)


def test_events_do_not_keep_a_view_fresh_after_polling_has_stalled() -> None:
    now_ms = BEGAN_MS + 60_000
    event = read_event(b'{"at":%d,"node":"n1","generation":1,"seq":1,"kind":"mended"}' % now_ms)
    assert is_stale(FeedKind.LIVE, view_after(*all_up(), event), now_ms)
    assert not is_stale(FeedKind.LIVE, view_after(*all_up(), node_response("n1", now_ms)), now_ms)
