"""Tests for rebalance progress as shown in the dashboard."""

import dataclasses
from typing import Any

from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import NodeResponse
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.model.rebalance_progress import estimate_rebalance
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.header import header_text
from kvctl_node.protocol.admin_messages import ChangesAnswer
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    all_up,
    no_response,
    node_response,
    view_after,
)

NOW_MS = BEGAN_MS + 2000


def changes_response(node: str, **overrides: Any) -> NodeResponse:
    defaults: dict[str, Any] = {
        "epoch": 2,
        "phase": "pending",
        "pending": True,
        "uuid": "",
        "keys": 0,
    }
    members = dict.fromkeys(NAMES, "")
    changes = ChangesAnswer(members=members, **{**defaults, **overrides})
    return replace(node_response(node, NOW_MS), changes=changes)


def test_streaming_progress_is_shown_until_the_rebalance_completes() -> None:
    old = {"owned": 40, "keys": 400}
    joining_node = changes_response("n5", gained=30, gaining=2, lacking=(7, 9), since_ms=2000)
    view = view_after(*all_up(), changes_response("n1", **old), joining_node)
    moves = estimate_rebalance(view)
    assert moves is not None
    assert moves.partitions == {7, 9}
    assert moves.keys_left == 20

    context = RenderContext(view, now_ms=NOW_MS, kind=FeedKind.LIVE)
    assert "moving 20 keys, 1s left" in header_text(context, 160).plain
    assert "1s left" in header_text(context, 80).plain
    for arrived, expected in ((19, "moving 1 key, 1s left"), (20, "moving 2 ranges")):
        response = changes_response(
            "n5", gained=30, gaining=2, lacking=(7, 9), arrived=arrived, since_ms=2000
        )
        later = dataclasses.replace(context, view=reduce(view, replace(response, at_ms=NOW_MS + 1)))
        assert expected in header_text(later, 160).plain

    assert reduce(view, no_response("n5", NOW_MS + 1)).changes.keys() == {"n1"}
    for name in ("n1", "n5"):
        view = reduce(view, node_response(name, NOW_MS + 1000))
    assert estimate_rebalance(view) is None
