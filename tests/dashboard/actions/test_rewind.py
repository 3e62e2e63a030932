"""Tests for rewinding a frozen dashboard."""

from collections.abc import Awaitable, Callable

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import ConflictScan, Observation
from kvctl.dashboard.node_queries import LogLine
from kvctl.dashboard.widgets.replay_control import ReplayBar
from kvctl.dashboard.widgets.time_axis import format_time_of_day
from tests.dashboard.dashboard_pilot import Dashboard, FakeLookups, run_dashboard
from tests.dashboard.pages.readers import CART
from tests.dashboard.pages.test_key_page import with_siblings
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    all_up,
    cluster_observation,
    liveness_view,
    no_response,
    node_response,
    partitioned,
)

pytestmark = pytest.mark.slow

PEERS = tuple(name for name in NAMES if name != "n2")
SUSPECT_MS, DOWN_MS, END_MS = BEGAN_MS + 10_000, BEGAN_MS + 10_700, BEGAN_MS + 60_000
HINTS = [{"target": "n2", "count": 12}]


class Timeline:
    """A clock that follows the observations."""

    def __init__(self) -> None:
        self.now_ms = BEGAN_MS + 1000

    async def play(self, dashboard: Dashboard, *observations: Observation) -> None:
        for observation in observations:
            self.now_ms = observation.at_ms
            dashboard.app.monitor.observe(observation)
        await dashboard.settle()


def after_a_crash(scenario: Callable[[Dashboard, Timeline], Awaitable[None]], **options) -> None:
    """Run a scenario at 80x24, 50 seconds after n2 was suspect for less than a second."""
    timeline = Timeline()

    def reports(at_ms: int, state: str) -> list[Observation]:
        members = liveness_view(n2=state)
        return [node_response(name, at_ms, members=members, hints=HINTS) for name in PEERS]

    async def run(dashboard: Dashboard) -> None:
        await timeline.play(
            dashboard,
            node_response("n2", SUSPECT_MS - 1000),
            *reports(SUSPECT_MS, "suspect"),
            no_response("n2", DOWN_MS),
            *reports(DOWN_MS + 3000, "down"),
            *reports(END_MS, "down"),
        )
        await scenario(dashboard, timeline)

    run_dashboard(run, *all_up(), size=(80, 24), clock=lambda: timeline.now_ms, **options)


def test_the_keys_reach_a_brief_state_and_space_returns_to_the_present() -> None:
    async def scenario(dashboard: Dashboard, timeline: Timeline) -> None:
        bar = dashboard.app.query_one(ReplayBar)
        await dashboard.press("left", "less_than_sign")
        assert dashboard.header.startswith("LIVE") and not bar.display
        await dashboard.press("space")
        assert dashboard.header.startswith("FROZEN") and bar.display and "○" in bar.plain
        assert "< > rewind" in dashboard.lines[-1]
        await dashboard.press("less_than_sign", "less_than_sign")
        assert dashboard.header.startswith(f"REWOUND {format_time_of_day(DOWN_MS)}.7 ")
        assert "n2 is down" in dashboard.header
        assert dashboard.app.painter.render_context.now_ms == DOWN_MS, "ages use the past's clock"
        assert "press Space to return to the present" in dashboard.notice
        assert "space live" in dashboard.lines[-1] and "K kill" not in dashboard.text
        await dashboard.press("left")
        assert dashboard.header.startswith(f"REWOUND {format_time_of_day(SUSPECT_MS)}.2 ")
        assert "n2 is suspect" in dashboard.header

        await timeline.play(dashboard, *all_up(END_MS + 1000)[1:])
        assert "n2 is suspect" in dashboard.header
        await dashboard.press("space")
        assert dashboard.header.startswith("LIVE") and not bar.display
        assert "all 5 nodes are up" in dashboard.header

    after_a_crash(scenario)


def test_a_click_on_a_highlight_shows_its_change() -> None:
    async def scenario(dashboard: Dashboard, timeline: Timeline) -> None:
        await dashboard.press("space")
        column = dashboard.app.query_one(ReplayBar).plain.index("○")
        for x, verdict in ((column, "n2 is down"), (0, "all 5 nodes are up")):
            await dashboard.pilot.click(ReplayBar, offset=(x, 0))
            await dashboard.settle()
            assert dashboard.header.startswith("REWOUND") and verdict in dashboard.header

    after_a_crash(scenario)


def test_actions_are_refused_while_rewound_but_not_while_merely_frozen() -> None:
    async def scenario(dashboard: Dashboard, timeline: Timeline) -> None:
        await dashboard.play(("space down R", ("start", "n2"), "start n2"))
        await dashboard.press("left")
        for keys in (*"KRPSXLTHFCADWZUbcx", ":kill n1", ":get cart", ":merkle n1 n3"):
            dashboard.app.status.show("")
            await dashboard.play((keys, None, "actions are disabled while rewound"))
            assert len(dashboard.app.screen_stack) == 1, keys
        assert not dashboard.cluster.reads and dashboard.app.page.NAME == "overview"
        await dashboard.press("space")
        assert not dashboard.notice
        await dashboard.play(("H", ("heal", ""), "healed 1 fault"))

    after_a_crash(scenario)


@pytest.mark.parametrize("page", ["conflicts", "logs", "vnodes", "key"])
def test_a_page_keeps_its_arrow_keys(page: str) -> None:
    async def scenario(dashboard: Dashboard, timeline: Timeline) -> None:
        dashboard.app.navigator.show_page(page)
        await dashboard.press("space", "left", "right")
        assert dashboard.header.startswith("FROZEN") and ", . step" in dashboard.lines[-1]
        await dashboard.press("comma")
        assert dashboard.header.startswith("REWOUND")

    after_a_crash(scenario)


@pytest.mark.parametrize(
    ("command", "present"),
    [
        ("logs", "a line of the present"),
        ("hints", "cart:7"),
        ("merkle", "n2 does not answer"),
        ("conflicts", "no keys have siblings"),
        ("inspect k", "current-value"),
    ],
)
def test_what_was_read_from_the_nodes_is_not_shown_in_the_past(command: str, present: str) -> None:
    reader = FakeLookups()
    reader.copies = with_siblings([b"current-value"])
    reader.lines = [LogLine(node="n1", number=1, at="", text="a line of the present")]

    async def scenario(dashboard: Dashboard, timeline: Timeline) -> None:
        await dashboard.resize(120, 35)
        await dashboard.press("colon")
        await dashboard.type(command)
        if command == "merkle":
            dashboard.app.page.show_pair("n1", "n3")
        await dashboard.look_up()
        assert present in dashboard.text
        await dashboard.press("space", "comma")
        assert present not in dashboard.text and "no history of" in dashboard.text
        await dashboard.press("space")
        assert present in dashboard.text

    after_a_crash(scenario, reader=reader)


def test_a_draft_survives_a_visit_to_a_time_before_its_conflict() -> None:
    async def scenario(dashboard: Dashboard, timeline: Timeline) -> None:
        scans = ConflictScan(END_MS + 1000, ()), ConflictScan(END_MS + 2000, (CART,))
        await timeline.play(dashboard, *scans)
        await dashboard.play(("3 e q ctrl+s", None, "has changed since"))
        await dashboard.press("space", "comma")
        assert "no keys have siblings" in dashboard.text
        await dashboard.play(("full_stop e", None, "disabled while rewound"))
        await dashboard.press("space", "e")
        assert "qapple" in dashboard.text

    after_a_crash(scenario)


def test_a_partition_keeps_the_letters_of_its_sides_in_the_past() -> None:
    async def scenario(dashboard: Dashboard, timeline: Timeline) -> None:
        monitor, letters = dashboard.app.monitor, dict(zip(NAMES, "AABBB", strict=True))
        monitor.view = replace(monitor.view, side_letters=letters)  # as the planner does
        await timeline.play(dashboard, *partitioned(END_MS + 1000, since_ms=END_MS))
        await dashboard.press("space", "greater_than_sign")
        assert dashboard.header.startswith("REWOUND") and dashboard.app.view.side_letters == letters

    after_a_crash(scenario)


def test_a_recreated_cluster_has_no_past() -> None:
    async def scenario(dashboard: Dashboard, timeline: Timeline) -> None:
        for at_ms, cluster_id in ((END_MS + 1000, "old"), (END_MS + 2000, "new")):
            cluster = cluster_observation(at_ms=at_ms, cluster_id=cluster_id)
            await timeline.play(dashboard, cluster, *all_up(at_ms)[1:])
        assert dashboard.app.monitor.history.began_ms == END_MS + 2000

    after_a_crash(scenario)


def test_the_past_shows_no_node_as_up_while_the_feed_was_failing() -> None:
    async def scenario(dashboard: Dashboard, timeline: Timeline) -> None:
        timeline.now_ms += 1000
        dashboard.app.monitor.feed.fail("the configuration is unreadable")
        await dashboard.until(lambda: "unreadable" in dashboard.header)
        await dashboard.press("space", "left")
        assert "n2 is down" in dashboard.header
        await dashboard.press("right")
        assert not any(node.answers for node in dashboard.app.view.nodes.values())

    after_a_crash(scenario)
