"""Tests for the sync state of node pairs, and for the drawing of their Merkle trees."""

from unittest.mock import Mock

import pytest

from kvctl.analysis.cluster_view.observation import DivergenceReport, PairDifference
from kvctl.analysis.merkle.merkle_diff import LevelDiff, SubtreeDiff, TreeLevel, TreePosition
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.merkle_tree import TreeMarks, tree_lines
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.app import LabApp
from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import (
    NOW_MS,
    Dashboard,
    assert_snapshot,
    busy_cluster,
    run_app,
    run_dashboard,
)
from tests.dashboard.pages.readers import exchange_status, merkle_lookups
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    all_up,
    cluster_observation,
    event,
    no_response,
    node_response,
    partitioned,
)

PAIR = ("n1", "n2")
LINE = "300 of ~1,000 keys, 100 keys/s, 7s left"


def pair_cells(dashboard: Dashboard, pair: str) -> list[str]:
    """Return the STATE and LAST EXCHANGE of a pair."""
    [row] = [row for row in dashboard.app.page.table.rows if row.key == pair]
    return [cell.text for cell in row.cells[1:3]]


def tree_marks(dashboard: Dashboard) -> dict[str, str]:
    """Return the count and the marks of each level, without the spaces between the marks."""
    lines = [row.split() for row in dashboard.rows]
    return {
        words[0]: f"{words[1]} {''.join(mark for mark in ''.join(words[2:]) if mark in '●✗·')}"
        for words in lines
        if words[:1] in (["root"], ["groups"], ["ranges"], ["leaves"]) and words[1] != "›"
    }


@pytest.mark.ci
@pytest.mark.parametrize("size", [(80, 24), (120, 35)], ids=str)
def test_old_exchange_is_never_shown_as_the_current_state(size: tuple[int, int]) -> None:
    old = [exchange_status("equal", b=b, last_success_ms=NOW_MS - 60_000) for b in ("n2", "n3")]

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("5")
        assert pair_cells(dashboard, "n1 n2") == ["unknown", "60s ago"]
        assert pair_cells(dashboard, "n2 n3")[0] == "equal", "both have reported their roots"
        await dashboard.look_up()
        assert pair_cells(dashboard, "n1 n2") == ["differs", "60s ago"]
        assert "no keys differed; the data has changed since" in dashboard.text
        await dashboard.observe(*partitioned(NOW_MS, since_ms=NOW_MS - 45_000))
        assert pair_cells(dashboard, "n1 n3") == ["unreachable 45s", "60s ago"]
        assert "unreachable 45s" in dashboard.text and "60s ago" in dashboard.text

        await dashboard.observe(node_response("n1", NOW_MS + 20_000, repair=old, roots={}))
        assert pair_cells(dashboard, "n1 n2")[0] == "unknown"
        assert "fetched 21s ago" in dashboard.text
        await dashboard.observe(no_response("n2", NOW_MS + 20_000))
        assert not tree_marks(dashboard) and "n2 is not responding" in dashboard.text

    observations = [
        cluster_observation(),
        node_response("n1", BEGAN_MS + 2000, repair=old, roots={}),
        *(node_response(name, BEGAN_MS + 2000) for name in NAMES[1:]),
    ]
    run_dashboard(scenario, *observations, reader=merkle_lookups(), size=size)


@pytest.mark.ci
@pytest.mark.parametrize("size", [(80, 24), (120, 35)], ids=str)
def test_tree_is_expanded_down_to_the_first_differing_key(size: tuple[int, int]) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("5")
        await dashboard.look_up()
        await dashboard.settle()
        assert tree_marks(dashboard) == {
            "root": "1/1 ✗",
            "groups": "1/2 ✗●",
            "ranges": f"1/20 ●●●✗{'●' * 16}",
            "leaves": f"1/64 {'●' * 17}✗{'●' * 46}",
        }
        [row] = [row for row in dashboard.rows if row.startswith("user:1")]
        assert row.split() == ["user:1", "✗", "differs", "n1:2", "n2:1", "missing"]
        assert_snapshot(f"merkle-tree-{size[0]}x{size[1]}", dashboard.text)

    run_dashboard(scenario, *all_up(), reader=merkle_lookups(), size=size)


def test_selected_pair_stays_visible_when_unreachable_pairs_sort_above_it() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("5")
        await dashboard.settle()
        await dashboard.observe(*partitioned(NOW_MS, since_ms=NOW_MS - 45_000))
        await dashboard.settle()
        assert "Merkle trees of n1 and n2" in dashboard.text
        assert any(row.startswith("n1-n2") for row in dashboard.rows)

    run_dashboard(scenario, *all_up(), reader=merkle_lookups(), size=(80, 24))


@pytest.mark.ci
def test_keys_move_the_selection_through_the_tree() -> None:
    reader = merkle_lookups()

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("5")
        await dashboard.look_up()
        for keys, selected in (
            ("enter enter", "group 0-31"),
            ("down", "range 3"),
            ("enter left", "leaf 16"),
            ("n", "leaf 17"),
            ("escape right", "range 4"),
            ("n", "range 3"),
            ("up backspace", "root"),
        ):
            await dashboard.press(*keys.split())
            await dashboard.look_up()
            assert f"{selected}  aaaaaaaa" in dashboard.text, keys
            assert reader.queries[-1].path[-1] == selected
        await dashboard.press("n", "down", "right")
        assert "leaves" not in tree_marks(dashboard), "the leaves of range 3 must not remain"
        await dashboard.look_up()
        assert "n2 does not answer" in dashboard.text
        await dashboard.press("left")
        await dashboard.look_up()
        await dashboard.press("enter", "enter")
        assert dashboard.app.query_one("#leaf-keys").has_focus
        await dashboard.press(*["backspace"] * 5)
        assert dashboard.app.query_one("#pairs").has_focus

    run_dashboard(scenario, *all_up(), reader=reader, size=(80, 24))


@pytest.mark.ci
def test_running_exchange_shows_its_progress_until_its_initiator_dies() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("5")
        counts = {"level": "keys", "keys_differing": 300, "keys_repaired": 300}
        for at_ms, estimates, bar, line in (
            (1, {}, "keys", "300 keys, comparing"),  # as from release 0.7.0
            (2, {"keys_left": 700, "keys_per_s": 100}, "███░░░░░░░ 30%", LINE),
        ):
            exchange = exchange_status("comparing", trigger="command", **counts, **estimates)
            await dashboard.observe(node_response("n1", NOW_MS + at_ms, repair=[exchange]))
            assert pair_cells(dashboard, "n1 n2") == ["comparing", bar]
            [shown] = [row for row in dashboard.rows if row.startswith("repair of n1-n2")]
            assert shown.endswith(line)
        for observation in (no_response("n1", NOW_MS + 3), node_response("n1", NOW_MS + 4)):
            await dashboard.observe(observation)
            assert pair_cells(dashboard, "n1 n2")[1] == "interrupted"

    run_dashboard(scenario, *all_up(), reader=merkle_lookups())


@pytest.mark.parametrize("width", [20, 40, 80, 118, 198])
@pytest.mark.parametrize("chosen", [0, 250, 499])
def test_level_that_is_too_wide_keeps_the_expanded_subtree_visible(width: int, chosen: int) -> None:
    groups = tuple(SubtreeDiff(n, ("a", "b" if n == chosen else "a")) for n in range(500))
    levels = (
        LevelDiff(TreePosition(PAIR), (SubtreeDiff(0, ("a", "b")),)),
        LevelDiff(TreePosition(PAIR, TreeLevel.GROUPS), groups),
    )
    lines = [line.plain for line in tree_lines(levels, [0, chosen], TreeMarks(), width)]
    assert "1/500" in lines[-1] and "✗" in lines[-1] and "…" in lines[-1]
    assert lines[1][lines[0].index("✗")] in "┼├┤", "the root is connected to its children"
    assert max(map(len, lines)) <= width


@pytest.mark.ci
def test_tree_follows_a_repair_and_its_undo_in_the_lab() -> None:
    run = Run()

    async def scenario(lab: Dashboard) -> None:
        async def states_after(*steps: str) -> list[str]:
            for step in steps:
                lab.app.interpreter.run(step)
            await lab.settle()
            await lab.look_up()
            return [pair_cells(lab, pair)[0] for pair in ("n1 n2", "n1 n3", "n2 n3")]

        await lab.press("5")
        assert await states_after("put cart apples --via n1") == ["differs", "differs", "equal"]
        [key] = lab.app.query_one("#leaf-keys", FixedTable).rows
        assert [cell.text for cell in key.cells] == ["cart", "✗ differs", "n1:1", "missing"]
        assert await states_after("settle") == ["equal"] * 3
        assert "✗" not in "".join(tree_marks(lab).values())
        await lab.press("left")
        assert await states_after() == ["differs", "differs", "equal"]

    run_app(scenario, LabApp(run, paints_per_s=0))


@pytest.mark.ci
def test_differing_pairs_sort_first_and_can_be_compared_repaired_and_explained() -> None:
    different = exchange_status("different", a="n3", b="n4")

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("5")
        pairs = dashboard.app.query_one("#pairs", FixedTable)
        assert pairs.rows[0].key == "n3 n4"
        await dashboard.play(
            ("m", ("begin_comparison", "n3", "n4"), "kvctl merkle n3 n4"),
            ("R", ("begin_repair", "n3"), "kvctl repair n3"),
        )
        await dashboard.press("slash")
        await dashboard.type("n3")
        dashboard.app.interpreter.run("nodes")
        await dashboard.settle()
        dashboard.app.interpreter.run("merkle n2 n1")
        await dashboard.look_up()
        assert pairs.cursor_key == "n1 n2"
        await dashboard.press("question_mark")
        text = dashboard.app.screen.query_one("#help").plain
        assert "How do n1 and n2 find the keys that differ?" in text
        assert "Key user:1 (" in text and ") has vector clock " in text

    behind = node_response("n3", BEGAN_MS + 2500, repair=[different], roots={"n4": "other"})
    report = DivergenceReport(NOW_MS, ("n3", "n4"), (PairDifference(("n3", "n4"), (7,)),))
    run_dashboard(scenario, *busy_cluster(), behind, report, reader=merkle_lookups())


@pytest.mark.ci
def test_a_pair_shows_its_last_repair_and_a_failed_lookup_replaces_its_tree() -> None:
    exchange = exchange_status("repaired", keys_differing=17, keys_repaired=17)
    repaired = event("n2", 1, "keys_repaired", peer="n1", count=17, keys=["user:1"])
    reader, error = merkle_lookups(), UnavailableError("the tree is unavailable")
    reader.merkle_trees = Mock(side_effect=error)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("5")
        await dashboard.look_up()
        last_repairs = {row.key: row.cells[-1].text for row in dashboard.app.page.table.rows}
        assert [pair for pair, text in last_repairs.items() if "17" in text] == ["n1 n2"]
        assert error.message in dashboard.text
        assert not tree_marks(dashboard)

    observations = [*all_up(), node_response("n1", BEGAN_MS + 2000, repair=[exchange]), repaired]
    run_dashboard(scenario, *observations, reader=reader)


@pytest.mark.slow
def test_a_short_page_keeps_the_differing_key() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.query_one("#bottom").styles.height = 12  # as below a demo's narration
        await dashboard.press("5")
        await dashboard.look_up()
        assert "user:1" in dashboard.text and len(tree_marks(dashboard)) == 4

    run_dashboard(scenario, *all_up(), reader=merkle_lookups(), size=(80, 24))
