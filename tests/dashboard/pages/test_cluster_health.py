"""Tests for how the overview shows ownership, range health and node states."""

import re
from collections import Counter
from itertools import pairwise
from math import dist

import pytest
from msgspec.structs import replace
from textual.color import Color, rgb_to_lab

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import OFFLINE, node_color
from kvctl.dashboard.widgets.header import header_text
from kvctl.dashboard.widgets.node_rows import node_rows
from kvctl.dashboard.widgets.ring_legend import Rim
from kvctl.dashboard.widgets.ring_pane import RingPane
from kvctl_node.ring.node_spec import RingNode
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, run_dashboard
from tests.support.placing import first_ring
from tests.unit.analysis.cluster_view.scripted_cluster import (
    NAMES,
    all_up,
    cluster_observation,
    liveness_view,
    no_response,
    node_response,
    view_after,
)


def context_after(*observations: Observation) -> RenderContext:
    return RenderContext(view_after(*observations), NOW_MS, FeedKind.LIVE)


def pixel_colors(pane: RingPane) -> Counter[str]:
    """Count the colors of the ring's pixels, without its legend or caption."""
    colors = Counter[str]()
    for y in range(max(1, pane.size.height - 2)):
        for text, style, _ in pane.render_line(y):
            if style is not None and (text in "▀▄█▂" or pane.size.height == 2):
                for color in filter(None, (style.color, style.bgcolor)):
                    colors[color.get_truecolor().hex] += len(text)
    return colors


@pytest.mark.ci
@pytest.mark.parametrize("size", [(120, 35), (80, 24)], ids=str)
def test_ring_shows_ownership_in_node_colors_and_dead_nodes_in_gray(size: tuple[int, int]) -> None:
    nodes = [RingNode(name, capacity=2 if name == "n1" else 1) for name in NAMES]
    ring = first_ring(nodes, partitions=256, n=3).to_document()

    async def scenario(dashboard: Dashboard) -> None:
        pane, dead = dashboard.app.query_one(RingPane), ()
        labels = {Rim.DEGRADED: "degraded", Rim.NO_QUORUM: "cannot read"}
        for down, rim in (((), set()), (("n2",), {Rim.DEGRADED}), (("n3",), {Rim.NO_QUORUM})):
            await dashboard.observe(*(no_response(name, NOW_MS) for name in down))
            colors = pixel_colors(pane)
            first, *others = (colors[node_color(index)] for index in range(len(NAMES)))
            dead += down
            assert [not count for count in others] == [name in dead for name in NAMES[1:]]
            assert bool(colors[OFFLINE]) == bool(dead)
            drawn = "".join(pane.render_line(y).text for y in range(pane.size.height))
            assert sorted(re.findall(r"○ (n\d)", drawn)) == list(dead)
            assert all(colors[state.color] and labels[state] in dashboard.text for state in rim)
            if not down:
                assert first / (sum(others) / len(others)) == pytest.approx(2, rel=0.15)
                assert not colors[Rim.DEGRADED.color] and not colors[Rim.NO_QUORUM.color]
        if size[0] == 120:
            assert "owner █ n1 █ n2 █ n3 █ n4 █ n5" in dashboard.text

    run_dashboard(scenario, replace(cluster_observation(), ring=ring), *all_up()[1:], size=size)


@pytest.mark.parametrize("width", [80, 120])
@pytest.mark.parametrize(("mode", "w"), [("sloppy", 2), ("strict", 2), ("strict", 3)])
def test_the_header_says_in_words_which_requests_fail(mode: str, w: int, width: int) -> None:
    quorum = {"n": 3, "r": 2, "w": w, "mode": mode}
    up = [node_response(name, NOW_MS, quorum=quorum) for name in NAMES]
    for count in range(len(NAMES)):
        down = (no_response(name, NOW_MS + 1) for name in NAMES[:count])
        context = context_after(cluster_observation(w=w, mode=mode), *up, *down)
        header = header_text(context, width).plain
        assert ("are up" in header, " down" in header) == (not count, bool(count)), header
        assert ("all keys are available" in header) == (count == 1 and w == 2), header
        assert "…" not in header, "the header must not be truncated"


def test_a_header_of_any_width_says_that_reads_may_be_stale() -> None:
    names = NAMES[:3]
    cluster = replace(cluster_observation(names), allow_stale=True)
    down = (no_response(name, NOW_MS + 1) for name in names[1:])
    context = context_after(cluster, *(node_response(name, NOW_MS) for name in names), *down)
    for width in range(80, 161):
        header = header_text(context, width, ["timeline"], "n1").plain
        assert "n2,n3 are down" in header and "may be stale" in header, header
        assert "write 0%" in header or "all writes fail" in header, header


def test_twenty_nodes_have_distinct_colors_that_contrast_with_their_neighbors() -> None:
    colors = [rgb_to_lab(Color.parse(node_color(index))) for index in range(20)]
    assert len(set(colors)) == 20
    for previous, color in pairwise(colors):  # The last arc of any ring touches the first.
        assert min(dist(color, previous), dist(color, colors[0])) > 30, color


def test_the_heartbeat_pulses_until_a_node_dies_and_is_flat_afterward() -> None:
    observations = all_up()
    for second in range(1, 13):
        at_ms, age_ms = NOW_MS + 1000 * second, max(0, second - 6) * 1000
        members = liveness_view() | liveness_view(("n2",), age_ms=age_ms)
        observations += [node_response(name, at_ms, members=members) for name in NAMES[2:]]
        observations += [no_response("n2", at_ms)]
    observations.insert(6, no_response("n1", NOW_MS))
    rows = node_rows(context_after(*observations))
    dead, alive = (row.cells[4].text for row in rows[1:3])
    assert alive in "___/\\" * 3 and len(alive) == 10
    assert dead == "─" * 10


def test_a_cluster_that_stopped_before_the_dashboard_opened_is_not_live() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        assert dashboard.header.startswith("LIVE") and "polling nodes" in dashboard.header
        await dashboard.observe(*(no_response(name, NOW_MS) for name in NAMES))
        assert re.match("STOPPED +[│a-z]", dashboard.header)

    run_dashboard(scenario, cluster_observation())
