"""A test that no page pushes the header or the footer off a small screen."""

import pytest

from kvctl.analysis.cluster_view.observation import KeyConflict, Observation, SiblingVersion
from kvctl.analysis.keys.key_log import KeyHistory
from kvctl.dashboard.node_queries import LogLine
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.app import LabApp
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, run_app, run_dashboard
from tests.dashboard.pages.readers import exchange_status, merkle_lookups
from tests.dashboard.pages.test_key_page import with_siblings
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    cluster_observation,
    cut_fault,
    event,
    liveness_view,
    no_response,
    node_response,
    put_observation,
)

pytestmark = pytest.mark.slow

NAMES = tuple(f"n{number}" for number in range(1, 21))
KEY = "key " * 200
VALUES = [f"{'long value ' * 100}{number}\nnext line" for number in range(30)]


def oversized_cluster() -> list[Observation]:
    """Return twenty nodes with twelve replicas per key, and too much of everything."""
    at_ms, down = BEGAN_MS + 2000, NAMES[-6:]
    report = {
        "members": liveness_view(NAMES, **dict.fromkeys(down, "down")),
        "hints": [{"target": name, "count": 10**9} for name in down],
        "faults": [cut_fault(("n1", name), id=f"f{name}") for name in NAMES[1:]],
        "repair": [exchange_status("comparing")],
        "conflicts": 30,
        "conflicts_of": {"n1,n2,n3": 30},
    }
    return [
        cluster_observation(NAMES, n=12),
        *(node_response(name, at_ms, **report) for name in NAMES[:-6]),
        *(no_response(name, at_ms) for name in down),
        *(event("n1", seq, "sibling_created", key=KEY) for seq in range(1, 60)),
        *(put_observation(f"{KEY}{number}", at_ms + number) for number in range(30)),
    ]


async def visit_every_page(dashboard: Dashboard, key: str, pages: int) -> None:
    app = dashboard.app
    app.action_walk_key(key)
    app.show_status(KEY, hint=KEY)
    assert len(app.navigator.names) >= pages
    for name in (*app.navigator.names, "key"):
        app.action_show_page(name)
        for _ in range(2):
            await dashboard.look_up()
            lines = dashboard.lines
            assert "LIVE" in lines[0], f"{name}:\n{dashboard.text}"
            assert lines[-2].startswith("1") and "q quit" in lines[-1], f"{name}:\n{dashboard.text}"
            assert any(line.strip("│─ ") for line in lines[1:6]), f"{name} is blank"
            await dashboard.press("end", "tab")
        app.show_status("")
    assert "(30 versions)" in dashboard.text or "on n1" in dashboard.text


def test_every_page_keeps_the_header_and_the_footer() -> None:
    versions = tuple(SiblingVersion((f"n{n}", 1), value) for n, value in enumerate(VALUES, 1))
    clock = tuple(version.dot for version in versions)
    reader = merkle_lookups(*(KeyConflict(f"{KEY}{n}", clock, versions) for n in range(30)))
    reader.copies = with_siblings([value.encode() for value in VALUES])
    reader.history = KeyHistory([(NOW_MS, KEY)] * 20, [KEY])
    reader.lines = [LogLine("n1", number, "", VALUES[0]) for number in range(60)]

    async def scenario(dashboard: Dashboard) -> None:
        await visit_every_page(dashboard, KEY, pages=10)

    run_dashboard(scenario, *oversized_cluster(), size=(80, 24), reader=reader)


@pytest.mark.ci
def test_every_page_of_the_lab_keeps_the_header_and_the_footer() -> None:
    writes = [f"put k {'x' * 300}{number} --blind" for number in range(30)]
    run = Run(None, [*writes, "settle", "put other value"])

    async def scenario(lab: Dashboard) -> None:
        await visit_every_page(lab, "k", pages=11)

    run_app(scenario, LabApp(run, paints_per_s=0), (80, 24))
