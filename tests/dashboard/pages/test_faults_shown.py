"""Tests that the pages show a partition or an outage as it is, and agree with each other."""

import re

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import NodeResponse, ProcessStatus
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.ring_pane import RingPane
from kvctl.health.request_model import RangeHealth
from kvctl_node.protocol.link_fault import LinkFault
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import (
    NAMES,
    all_up,
    cut_fault,
    make_ring,
    no_response,
    node_response,
    partitioned,
    view_after,
)

PARTITION = partitioned(NOW_MS - 500, since_ms=NOW_MS - 45_000)
both_sizes = pytest.mark.parametrize("size", [(80, 24), (120, 35)], ids=str)


def column(dashboard: Dashboard, table: str, index: int) -> list[str]:
    rows = dashboard.app.query_one(table, FixedTable).rows
    return [row.cells[index].text.strip() for row in rows]


def on_screen(dashboard: Dashboard, text: str) -> bool:
    """Return True if a line contains `text`, ignoring the number of spaces between words."""
    return any(text in " ".join(line.split()) for line in dashboard.lines)


@pytest.mark.ci
@both_sizes
def test_partitioned_nodes_are_up_and_marked_with_their_side(size: tuple[int, int]) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.settle()
        assert column(dashboard, "#nodes", 2) == ["● up side B"] * 2 + ["● up side A"] * 3
        assert column(dashboard, "#nodes", 7) == ["0.2"] * 5
        assert on_screen(dashboard, "f1 45s partition A: n3,n4,n5 | B: n1,n2 H heal")
        assert on_screen(dashboard, "n5 A down"), "the whole gossip matrix still fits"
        # A scan through the larger side lacks a read quorum where both n1 and n2 are replicas.
        unreadable = sum({"n1", "n2"} <= set(owners) for owners in make_ring().owners)
        shares = [f"{count / 64:.0%}" for count in (64 - unreadable, unreadable)]
        assert re.findall(r"\d+%", dashboard.header) == shares and "can read" in dashboard.header
        assert "…" not in dashboard.header
        for key, side, broken in (("home", "B", 64 - unreadable), ("end", "A", unreadable)):
            await dashboard.press(key)
            health = dashboard.app.query_one(RingPane).picture.health
            assert health.count(RangeHealth.BROKEN) == broken
            assert f"side {side} cannot read  " in dashboard.text, "writes still have a quorum"

    run_dashboard(scenario, *all_up(), *PARTITION, size=size)


def test_partition_that_no_fault_explains_is_shown_from_gossip() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        assert on_screen(dashboard, "no heartbeats A: n3,n4,n5 | B: n1,n2")
        assert "B 27%" in dashboard.header

    responses = (replace(item, faults=()) for item in PARTITION if isinstance(item, NodeResponse))
    run_dashboard(scenario, *all_up(), *responses)


@pytest.mark.ci
@both_sizes
def test_slow_links_and_outages_are_listed_with_their_remedies(size: tuple[int, int]) -> None:
    links = tuple(link for name in NAMES[:4] for link in ((name, "n5"), ("n5", name)))
    slow = LinkFault(id="f1", kind="link", links=links, delay_ms=200, expires_ms=NOW_MS + 30_000)
    lossy = LinkFault(id="f2", kind="link", links=(("n3", "n4"),), loss=0.1)

    async def scenario(dashboard: Dashboard) -> None:
        assert not dashboard.app.query_one("#faults").display
        await dashboard.observe(replace(node_response("n5", NOW_MS - 1500), faults=(slow,)))
        await dashboard.settle()
        assert column(dashboard, "#nodes", 2) == ["● up"] * 4 + ["● up slow"]
        assert on_screen(dashboard, "f1 >1s delays 200ms all links of n5 ends in 30s H heal")
        await dashboard.observe(replace(node_response("n3", NOW_MS), faults=(lossy,)))
        await dashboard.settle()
        assert on_screen(dashboard, "f2 loses 10% n3>n4 :heal f2")
        await dashboard.observe(
            *(node_response(name, NOW_MS + 1) for name in NAMES[2:]),
            no_response("n1", NOW_MS),
            no_response("n2", NOW_MS, ProcessStatus.PAUSED),
        )
        await dashboard.settle()
        assert on_screen(dashboard, "n1 2s process exited R start")
        assert on_screen(dashboard, "n2 2s paused :resume n2")

    run_dashboard(scenario, *all_up(), size=size)


@pytest.mark.ci
def test_read_only_dashboard_suggests_no_remedies() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        assert "partition  A:" in dashboard.text and "heal" not in dashboard.text

    run_dashboard(scenario, *all_up(), *PARTITION, read_only=True)


@pytest.mark.ci
@both_sizes
def test_stopped_cluster_shows_nothing_as_up(size: tuple[int, int]) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.settle()
        assert " up" not in dashboard.text and "●" not in dashboard.text
        assert column(dashboard, "#gossip", 1) == ["no response"] * 5
        assert not dashboard.app.query_one(RingPane).picture.overlay.caption
        await dashboard.press("4")
        assert column(dashboard, "#hint-queues", 2) == ["stale 1.0s"]

    stopped = (no_response(name, NOW_MS, ProcessStatus.STOPPED) for name in NAMES)
    run_dashboard(scenario, *busy_cluster(), *stopped, size=size)


@pytest.mark.ci
def test_failed_feed_shows_nothing_as_up_until_it_recovers() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.monitor.problem = "cluster 'demo' does not exist"
        await dashboard.settle()
        assert column(dashboard, "#nodes", 2) == ["· unknown"] * 5
        assert " up" not in dashboard.text and "does not exist" in dashboard.header
        await dashboard.observe(node_response("n1", NOW_MS))
        assert column(dashboard, "#nodes", 2)[0] == "● up"

    run_dashboard(scenario, *all_up())


@pytest.mark.ci
def test_hint_target_across_a_partition_is_unreachable() -> None:
    hints = [{"target": "n4", "count": 3}]
    holder = node_response("n1", NOW_MS, hints=hints, faults=[cut_fault(("n1", "n4"))])

    async def scenario(dashboard: Dashboard) -> None:
        assert column(dashboard, "#nodes", 2)[::3] == ["● up cut"] * 2
        await dashboard.press("4")
        assert column(dashboard, "#hint-queues", 2) == ["unreachable"]

    run_dashboard(scenario, *all_up(), holder)


def test_dead_node_does_not_keep_a_healed_or_expired_fault_alive() -> None:
    down = [*all_up(), *PARTITION, no_response("n1", NOW_MS)]
    assert view_after(*down).faults.keys() == {"f1"}
    healed = view_after(*down, *(node_response(name, NOW_MS) for name in NAMES[1:]))
    assert not healed.faults and not healed.fault_onsets

    timed = node_response("n1", NOW_MS, faults=[{**cut_fault(("n1", "n2")), "expires_ms": NOW_MS}])
    assert not view_after(*all_up(), timed, no_response("n1", NOW_MS + 1)).faults


@pytest.mark.ci
@pytest.mark.parametrize(
    ("names", "shown"), [(NAMES, "client<>*"), (NAMES[:2], "client<>n1 client<>n2")]
)
def test_a_client_fault_is_listed_but_does_not_partition_the_nodes(
    names: tuple[str, ...], shown: str
) -> None:
    def response(name: str) -> NodeResponse:
        links = (("client", name), (name, "client"))
        fault = LinkFault(id="f1", kind="link", links=links, drop=True)
        return replace(node_response(name, NOW_MS), faults=(fault,))

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.settle()
        assert column(dashboard, "#nodes", 2) == ["● up"] * 5
        assert on_screen(dashboard, f"cut {shown} H heal")

    run_dashboard(scenario, *all_up(), *map(response, names), size=(120, 35))


def test_disk_fault_of_a_dead_node_is_shown_until_it_is_healed() -> None:
    full = LinkFault(id="f1", kind="disk", links=(), nodes=("n1",), disk_full=True)
    injected = replace(no_response("n1", NOW_MS - 1), faults=(full,))
    healed = replace(no_response("n1", NOW_MS), faults=())

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.settle()
        assert on_screen(dashboard, "disk full n1 H heal")

    run_dashboard(scenario, *all_up(), injected)
    assert not view_after(*all_up(), injected, healed).faults


def test_each_side_of_a_partition_has_its_own_color(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("NO_COLOR", raising=False)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.settle()
        first, second = (
            {dashboard.style_of(text).color for text in texts}
            for texts in (("side A", "n5 A", "A: n3"), ("side B", "n2 B", "B: n1"))
        )
        assert len(first) == len(second) == 1 and first != second

    run_dashboard(scenario, *all_up(), *PARTITION)
