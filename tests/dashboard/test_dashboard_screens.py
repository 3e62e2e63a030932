"""Snapshot and rendering tests for the pages at common terminal sizes."""

import time

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import Observation, ProcessStatus
from kvctl.analysis.keys.key_log import KeyHistory
from kvctl.cluster.state.autoscale import AutoscaleDocument
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.model.short_keys import new_traffic_prefix, shorten_key
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.header import header_text
from kvctl.dashboard.widgets.node_rows import DETAIL_COLUMNS
from kvctl.dashboard.widgets.request_rows import operation_rows
from kvctl.dashboard.widgets.ring_pane import RingPane
from tests.dashboard.dashboard_pilot import (
    NAMES,
    NOW_MS,
    Dashboard,
    assert_snapshot,
    busy_cluster,
    run_dashboard,
)
from tests.dashboard.pages.readers import (
    CART,
    DELETED_USER,
    exchange_status,
    log_lines,
    merkle_lookups,
    sample_events,
)
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    cluster_observation,
    cut_fault,
    liveness_view,
    no_response,
    node_response,
    put_observation,
    view_after,
)
from tests.unit.analysis.keys.test_copy_table import compare, holds, write


def degraded_cluster() -> list[Observation]:
    """Return observations with a node in each state and content for every page."""
    links = [(name, "n5") for name in NAMES if name != "n5"]
    others = {"n2": "down", "n3": "suspect"}
    hints = [{"target": "n3", "count": count, "delivered": 80 - count} for count in (80, 40)]
    conflicts = {"conflicts": 2, "conflicts_of": {"n1,n2,n5": 2}}
    pair = exchange_status("comparing", level="leaf", partitions=20, leaves_differing=3, bytes=2048)
    return [
        *busy_cluster(),
        *sample_events(),
        no_response("n2", BEGAN_MS + 2500, ProcessStatus.DEAD),
        no_response("n3", BEGAN_MS + 2500, ProcessStatus.PAUSED),
        node_response(
            "n1", BEGAN_MS + 2500, members=liveness_view(age_ms=5200, **others), repair=[pair]
        ),
        node_response(
            "n4", BEGAN_MS + 2500, members=liveness_view(age_ms=5200, **others), hints=hints[:1]
        ),
        node_response(
            "n4", BEGAN_MS + 3000, members=liveness_view(age_ms=5700, **others), hints=hints[1:]
        ),
        node_response("n5", BEGAN_MS + 2500, faults=[cut_fault(*links, hits=40)], **conflicts),
    ]


@pytest.mark.sample("(80, 24)", "(120, 35)", ci="all")
@pytest.mark.parametrize("size", [(80, 24), (120, 35), (200, 60)], ids=str)
def test_every_page_fits_every_size(size: tuple[int, int], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TZ", "UTC")  # The timeline shows local time.
    time.tzset()
    monkeypatch.setenv("TERM", "xterm")  # Its 16 colors have names.
    monkeypatch.delenv("COLORTERM", raising=False)
    reader = merkle_lookups(CART, DELETED_USER)
    reader.lines = log_lines()
    reader.autoscaler = AutoscaleDocument(
        enabled=True,
        running=True,
        added=(),
        load=0.92,
        why="",
        blocked=("n2 is dead",),
        age_ms=2000,
        next_step="add a node, but not while n2 is dead",
    )
    reader.copies = compare(holds(write("n1", b"bread")), holds(write("n2", b"milk")))
    reader.history = KeyHistory(
        [(BEGAN_MS, "n1 wrote n1:1 {n1:1}, acked by n1.")],
        cause="n2:1 had not seen n1:1, because n2 could not reach n1",
    )

    async def scenario(dashboard: Dashboard) -> None:
        for name in dashboard.app.navigator.names:
            if name == "key":
                dashboard.app.action_inspect("cart")
                await dashboard.look_up()
            dashboard.app.action_show_page(name)
            await dashboard.look_up()
            await dashboard.settle()  # A pane that has just appeared is filled by the next paint.
            assert_snapshot(f"{name}-{size[0]}x{size[1]}", dashboard.text)
            if size == (120, 35):
                assert_snapshot(f"{name}-styles", dashboard.words_by_style)
        await dashboard.press("1", "X", "m")
        assert_snapshot(f"partition-{size[0]}x{size[1]}", dashboard.text)

    run_dashboard(scenario, *degraded_cluster(), size=size, reader=reader)


@pytest.mark.ci
def test_ascii_mode_renders_only_ascii_and_draws_the_ring_with_node_symbols(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("NO_COLOR", "1")

    async def scenario(dashboard: Dashboard) -> None:
        assert_snapshot("overview-ascii-120x35", dashboard.text)
        for key in (*"2345678", "question_mark", "escape", "X", "escape", "1", "D"):
            await dashboard.press(key)
            if key in "3567":
                await dashboard.look_up()
            if key == "D":
                await dashboard.until(lambda: "to confirm" in dashboard.text)
            assert dashboard.text.isascii(), [
                line for line in dashboard.lines if not line.isascii()
            ]
        await dashboard.press("escape", "ctrl+p")
        await dashboard.until(lambda: "change r, w or mode" in dashboard.text)
        assert dashboard.text.isascii()

    run_dashboard(
        scenario, *degraded_cluster(), ascii=True, reader=merkle_lookups(CART, DELETED_USER)
    )


@pytest.mark.ci
def test_view_follows_the_cluster_and_repaints_only_on_changes() -> None:
    now_ms = [NOW_MS]

    async def scenario(dashboard: Dashboard) -> None:
        app, context = dashboard.app, dashboard.app.painter.render_context
        await dashboard.settle()
        assert app.painter.render_context is context, "nothing has changed"
        pane = app.query_one(RingPane)
        labels = {label.text: label.position for label in pane.picture.overlay.labels}
        assert list(labels) == ["n1✓", "n2✓", "n3✗", "n4", "n5"]
        ends = [(line.start, line.end) for line in pane.picture.overlay.lines]
        assert ends == [(labels["n1✓"], labels[name]) for name in ("n1✓", "n2✓", "n4")]

        now_ms[0] += 60_000  # The last request is then too old to be drawn on the ring.
        responses = [
            replace(node_response(name, now_ms[0]), version="0.2.0") for name in ("n1", "n2")
        ]
        await dashboard.observe(*responses)
        assert not pane.picture.overlay.lines
        assert "user:1" in dashboard.text, "the request stays in the list"
        assert "n1,n2 still run kvctl 0.2.0" in dashboard.notice
        assert "kvctl restart --all" in dashboard.notice
        assert dashboard.text.count("● v0.2.0") == 2
        await dashboard.press("question_mark")
        assert "kvctl restart --all" in dashboard.text
        await dashboard.press("escape")
        await dashboard.observe(*(node_response(name, now_ms[0] + 1) for name in ("n1", "n2")))
        assert "v0.2.0" not in dashboard.text
        assert "all running nodes are on version" in dashboard.notice

        await dashboard.play(("K", ("kill", "n1"), "killed n1"))
        await dashboard.observe(cluster_observation(cluster_id="b"), *all_up()[1:])
        assert "cluster 'demo' was recreated" in dashboard.notice
        assert "user:1" not in dashboard.text
        await dashboard.play(("U", None, "nothing to undo"))

    before = cluster_observation(cluster_id="a")
    run_dashboard(scenario, before, *busy_cluster()[1:], clock=lambda: now_ms[0])


def test_header_shows_the_connection_state_and_unwritable_ranges() -> None:
    strict = {"n": 3, "r": 2, "w": 3, "mode": "strict"}
    up = [node_response(node, BEGAN_MS + 1000, quorum=strict) for node in NAMES]
    down = [no_response(name, NOW_MS + 5000) for name in NAMES]
    observations: list[Observation] = []
    for new, expected in (
        ([], "no ring yet"),
        ([cluster_observation(w=3, mode="strict")], "polling nodes"),
        (up, "all 5 nodes are up"),
        ([no_response("n1", NOW_MS)], "n1 is down; clients can write "),
        (down, "STOPPED 7.0s"),
    ):
        observations += new
        context = RenderContext(view_after(*observations), now_ms=NOW_MS + 5000, kind=FeedKind.LIVE)
        assert expected in header_text(context, 160).plain


def test_the_header_shortens_a_url_before_the_health() -> None:
    url = "cassandra://db1.example.com:9042,db2.example.com:9042/shop"
    view = replace(view_after(*all_up(), no_response("n1", NOW_MS)), cluster=url)
    context = RenderContext(view, now_ms=NOW_MS, kind=FeedKind.LIVE, read_only=True)
    for width in range(80, 161):
        assert "all keys are available" in header_text(context, width, node="10.20.30.40").plain


def test_slow_request_duration_fits_its_column() -> None:
    view = view_after(replace(put_observation("cart", NOW_MS), took_ms=1022.3))
    [row] = operation_rows(RenderContext(view, NOW_MS, FeedKind.LIVE), 80)
    assert row.cells[-1].text == "1.0s"


@pytest.mark.slow
def test_a_wide_screen_shows_every_column_of_the_nodes_page() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("2")
        await dashboard.settle()
        assert all(column.title in dashboard.text for column in DETAIL_COLUMNS)

    run_dashboard(scenario, *busy_cluster(), size=(200, 35))


def test_a_traffic_key_that_does_not_fit_keeps_its_name() -> None:
    key = f"{new_traffic_prefix()}A21"
    assert shorten_key(key, 12) == shorten_key(key, len(key) - 1) == "traffic~A21"
    assert shorten_key(key, len(key)) == key
