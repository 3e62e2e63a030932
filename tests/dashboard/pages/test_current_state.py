"""Tests that the overview shows the present, and marks what is unknown or past."""

from itertools import permutations

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import (
    ConflictScan,
    DivergenceReport,
    Observation,
    PairDifference,
)
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.model.sibling_clocks import scan_fingerprint
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.convergence_text import convergence_lines, repair_remedy
from kvctl.dashboard.widgets.header import header_text
from kvctl.dashboard.widgets.repair_bar import repair_line
from kvctl.dashboard.widgets.status_bar import StatusBar
from kvctl.engine.repair_progress import RepairProgress
from kvctl_node.protocol.client_messages import PutKind
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, FakeLookups, run_dashboard
from tests.dashboard.pages.readers import CART
from tests.support.observed_cluster import ObservedCluster
from tests.unit.analysis.cluster_view.scripted_cluster import (
    NAMES,
    all_up,
    cluster_observation,
    cut_fault,
    no_response,
    node_response,
    view_after,
)


def context_after(*observations: Observation) -> RenderContext:
    return RenderContext(view_after(*observations), NOW_MS, FeedKind.LIVE)


@pytest.mark.ci
@pytest.mark.parametrize("size", [(80, 24), (120, 35)], ids=str)
def test_summaries_do_not_take_unknown_for_none(size: tuple[int, int]) -> None:
    claims = ("no keys have siblings", "no pending hints", "converged")

    async def scenario(dashboard: Dashboard) -> None:
        assert all(claim in dashboard.text for claim in claims)
        await dashboard.observe(*(no_response(name, NOW_MS) for name in NAMES[:3]))
        assert not any(claim in dashboard.text for claim in claims)
        assert "unknown: n1,n2,n3 are not responding" in dashboard.text
        assert "no hints on the responding nodes" in dashboard.text
        await dashboard.observe(*(no_response(name, NOW_MS) for name in NAMES[3:]))
        assert dashboard.text.count("unknown: no nodes are responding") == 3
        await dashboard.press("4")
        assert "unknown: no nodes are responding" in dashboard.text

    run_dashboard(scenario, *all_up(), size=size)


def test_the_header_marks_totals_that_omit_silent_nodes() -> None:
    holders = [node_response(name, NOW_MS, hints=[{"target": "n2", "count": 4}]) for name in NAMES]
    outage = [no_response(name, NOW_MS + 1) for name in NAMES[:3]]
    header = header_text(context_after(*all_up(), *holders, *outage), 200)
    assert header.plain.endswith("hints 8+")


def test_a_third_sibling_is_scanned_at_once() -> None:
    reader = FakeLookups(CART)

    async def scenario(dashboard: Dashboard) -> None:
        for page in "13":
            await dashboard.press(page)
            await dashboard.look_up()
            scans, requested = len(reader.queries), dashboard.app.navigator.lookup_requested
            requested.clear()
            await dashboard.observe(with_changes(1 + int(page)))
            assert requested.is_set()
            await dashboard.look_up()
            assert len(reader.queries) == scans + 1

    def with_changes(count: int) -> Observation:
        conflicts = {"conflicts": 1, "conflicts_of": {"n1 n2 n3": 1}}
        return node_response("n1", NOW_MS + count, sibling_changes=count, **conflicts)

    run_dashboard(scenario, *all_up(), with_changes(1), reader=reader)


def test_only_a_change_of_siblings_makes_a_scan_due() -> None:
    cluster = ObservedCluster(3, r=3, w=3)

    def after_blind_put(key: str) -> object:
        cluster.put("n1", key, "value", kind=PutKind.BLIND)
        return scan_fingerprint(cluster.watch(0.5))

    fingerprints = [after_blind_put(key) for key in ("cart", "cart", "cart", "other")]
    assert fingerprints[0] != fingerprints[1] != fingerprints[2] == fingerprints[3]
    view = replace(cluster.view, siblings=ConflictScan(0, (), expires_ms=cluster.view.at_ms + 1))
    assert scan_fingerprint(view) != scan_fingerprint(replace(view, at_ms=view.at_ms + 1))


@pytest.mark.parametrize(
    ("kind", "state", "text"),
    [
        (
            "repair",
            "interrupted",
            "repair of n1: interrupted 12s ago (at the time: n2 is unreachable)",
        ),
        ("repair", "finished", "repair of n1: 5 keys, finished in 2s, 12s ago"),
        ("comparison", "finished", "comparison of n1: 5 keys differed, 12s ago"),
    ],
)
def test_a_past_outcome_has_its_age_and_no_bar(kind: str, state: str, text: str) -> None:
    times = {"started_ms": NOW_MS - 14_000, "elapsed_ms": 2000}
    repair = RepairProgress(kind, ("n1",), state, 5, 5, note="n2 is unreachable", **times)
    assert repair_line(repair, NOW_MS, 120).plain == text


@pytest.mark.ci
def test_a_status_message_shows_its_age_until_it_expires() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        bar = dashboard.app.query_one(StatusBar)
        dashboard.app.show_status("killed n2")
        for has_expired in (False, True):
            bar._shown_s -= 15
            bar._grow_older()
            assert dashboard.notice.endswith("s ago)") != has_expired
        assert not dashboard.notice

    run_dashboard(scenario, *all_up())


@pytest.mark.parametrize(
    ("dcs", "level", "text"),
    [
        ("aaabb", "quorum", "N=5 R=3 W=3 sloppy"),
        ("aaabb", "local", "N=5 R=2 W=2 local sloppy"),
        ("aaabb", "each", "N=5 R=2 W=2+2 each sloppy"),
        ("aaaab", "local", "N=5 R=3/1 W=3/1 local sloppy"),
    ],
)
def test_the_header_gives_the_quorums_of_the_level(dcs: str, level: str, text: str) -> None:
    cluster = cluster_observation(n=5, r=3, w=3)
    nodes = tuple(replace(node, dc=dc) for node, dc in zip(cluster.nodes, dcs, strict=True))
    assert text in header_text(context_after(replace(cluster, nodes=nodes, level=level)), 200).plain


@pytest.mark.parametrize(
    ("groups", "down"), [("345 12", "3"), ("345 12", "34"), ("12 34 5", "1"), ("12 34 5", "34")]
)
def test_sides_keep_their_letters_when_nodes_drop_out(groups: str, down: str) -> None:
    letters = {
        f"n{n}": side for side, group in zip("ABC", groups.split(), strict=False) for n in group
    }
    fault = cut_fault(
        *(link for link in permutations(NAMES, 2) if len({*map(letters.get, link)}) > 1)
    )
    split = [node_response(name, NOW_MS, faults=[fault]) for name in NAMES]
    assert context_after(*all_up(), *split).side_names == letters
    outage = [no_response(f"n{number}", NOW_MS + 1) for number in down]
    remaining = {name: side for name, side in letters.items() if name[1] not in down}
    assert context_after(*all_up(), *split, *outage).side_names == remaining


@pytest.mark.parametrize(
    ("waiting", "selected", "advice"),
    [
        ("it cannot reach n5", "n3", "press F to repair"),
        ("it cannot reach n5", "n1", "select n3 and press F"),
        ("", "n3", ""),
    ],
)
def test_a_difference_has_a_remedy_unless_a_repair_is_running(
    waiting: str, selected: str, advice: str
) -> None:
    streaming = {"partitions": 4, "partitions_left": 3, "waiting": waiting}
    behind = node_response("n3", NOW_MS, roots={"n4": "other"}, streaming=streaming)
    report = DivergenceReport(NOW_MS, NAMES, (PairDifference(("n3", "n4"), (7, 9), ("n3",)),))
    context = context_after(*all_up(), behind, report)
    lines = [line.plain for line in (*convergence_lines(context), repair_remedy(context, selected))]
    assert lines == ["1 pair differs in 2 ranges", "n3 is behind", advice]
