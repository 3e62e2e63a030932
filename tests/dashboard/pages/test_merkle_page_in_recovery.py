"""The Merkle page on simulated nodes that are recovering, with polls and lookups out of step."""

import pytest
from rich.text import Text

from kvctl.analysis.merkle.merkle_diff import TreeComparison, TreeLevel, TreePosition
from kvctl.analysis.merkle.merkle_lookup import fetch_comparison
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.model.repairs import as_of_comparison, current_repairs, recovery_duration_ms
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.pair_rows import exchange_summary, pair_rows, with_last_difference
from tests.scenarios.repair.helpers import MANUAL_REPAIR_ONLY, compare, fill, wipe
from tests.support.observed_cluster import ObservedCluster

pytestmark = pytest.mark.slow

PAIR = ("n1", "n3")
KEYS = 175


def rebuilding_cluster(
    *, keys: int = KEYS, deleted: int = 0, is_slow: bool = True
) -> ObservedCluster:
    cluster = ObservedCluster(3, partitions=256, repair=MANUAL_REPAIR_ONLY)
    fill(cluster, keys)
    for number in range(deleted):
        cluster.put("n1", f"deleted{number}", None)
    cluster.watch(1)
    cluster.set_slow_motion(is_slow)
    wipe(cluster, "n3")
    return cluster


def fetch(cluster: ObservedCluster) -> TreeComparison:
    return fetch_comparison(cluster.admin, TreePosition(PAIR, TreeLevel.GROUPS), cluster.running())


def context_of(cluster: ObservedCluster, trees: TreeComparison) -> RenderContext:
    return RenderContext(as_of_comparison(cluster.view, trees), cluster.wall_ms, FeedKind.LIVE)


def states(cluster: ObservedCluster, trees: TreeComparison) -> dict[str, str]:
    rows = pair_rows(context_of(cluster, trees), trees.roots_match)
    return {row.key: row.cells[1].text for row in rows}


def test_all_pairs_of_a_rebuilding_node_differ() -> None:
    cluster = rebuilding_cluster()
    cluster.watch(3)
    expected = {"n1 n2": "equal", "n1 n3": "repairing", "n2 n3": "differs"}
    assert states(cluster, fetch(cluster)) == expected


def test_progress_is_from_the_moment_of_the_trees() -> None:
    cluster = rebuilding_cluster()
    cluster.watch(3)
    during = fetch(cluster)
    cluster.set_slow_motion(False)
    cluster.run_for(1)
    after = fetch(cluster)
    assert current_repairs(cluster.view)[0].is_active, "the poll must be older than the trees"
    assert set(states(cluster, after).values()) == {"equal"}
    assert not current_repairs(context_of(cluster, after).view)[0].is_active
    cluster.poll()
    assert states(cluster, during)["n1 n3"] == "repairing"
    assert current_repairs(context_of(cluster, during).view)[0].is_active


def test_trees_are_fetched_again_if_a_repair_ends_meanwhile() -> None:
    cluster = rebuilding_cluster()
    cluster.watch(3)
    nodes = cluster.admin
    query_one = nodes.query_one

    def finish_while_listing_keys(*arguments):
        response = query_one(*arguments)
        cluster.set_slow_motion(False)
        cluster.run_for(1)
        return response

    nodes.query_one = finish_while_listing_keys
    trees = fetch_comparison(nodes, TreePosition(PAIR, TreeLevel.GROUPS), cluster.running())
    assert all(row.finished for row in trees.progress["n3"].pairs)
    assert all(trees.roots_match.values())


@pytest.mark.parametrize("overtaken", [1, 100])
def test_the_path_never_enters_an_equal_subtree_while_others_differ(overtaken: int) -> None:
    cluster = rebuilding_cluster()
    cluster.watch(1)
    nodes, listings = cluster.admin, []
    query_one = nodes.query_one

    def repair_before_listing_keys(name, *arguments):
        if name == PAIR[0] and len(listings) < overtaken:
            listings.append(arguments)
            cluster.run_for(0.6)
        return query_one(name, *arguments)

    nodes.query_one = repair_before_listing_keys
    target = TreePosition(PAIR, TreeLevel.GROUPS)
    levels = fetch_comparison(nodes, target, cluster.running()).levels
    assert listings and all(level.differing for level in levels)
    assert (levels[-1].position.level is TreeLevel.KEYS) == (overtaken == 1)


@pytest.mark.parametrize("deleted", [0, 10])
def test_the_bar_of_a_small_rebuild_fills_gradually(deleted: int) -> None:
    cluster = rebuilding_cluster(keys=12 - deleted, deleted=deleted)
    for _ in range(11):
        [repair] = current_repairs(cluster.watch(1))
        assert repair.fraction == pytest.approx(repair.done / 12, abs=0.1)


@pytest.mark.parametrize("initiator", PAIR)
@pytest.mark.parametrize("width", [78, 160])
def test_the_last_difference_outlives_an_exchange_that_finds_none(
    initiator: str, width: int
) -> None:
    cluster = rebuilding_cluster(is_slow=False)
    cluster.run_for(2)
    compare(cluster, initiator, next(name for name in PAIR if name != initiator))
    cluster.poll()
    context = context_of(cluster, TreeComparison())
    lines = with_last_difference(exchange_summary(context, PAIR, True), context, PAIR, width)
    text = Text(" ").join(lines).plain
    assert "no keys differed" in text and f"{KEYS} keys differed, {KEYS} repaired" in text
    assert max(line.cell_len for line in lines) <= width


@pytest.mark.parametrize("is_slow", [False, True])
def test_the_duration_of_a_recovery_is_known_once_it_has_ended(is_slow: bool) -> None:
    cluster = rebuilding_cluster(is_slow=is_slow)
    since_ms = cluster.wall_ms
    assert recovery_duration_ms(cluster.poll(), since_ms) is None
    assert (recovery_duration_ms(cluster.watch(18, 6), since_ms) > 3000) == is_slow
    assert recovery_duration_ms(cluster.view, cluster.wall_ms) is None
