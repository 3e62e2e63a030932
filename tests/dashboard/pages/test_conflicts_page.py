"""Tests for the conflicts page, which shows siblings side by side and resolves them."""

import re

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import ConflictScan, KeyConflict, SiblingVersion
from kvctl.dashboard.actions import resolve
from kvctl.dashboard.pages.conflicts import RETRY_AFTER_MS
from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import (
    NOW_MS,
    Dashboard,
    FakeCluster,
    FakeLookups,
    busy_cluster,
    run_dashboard,
)
from tests.dashboard.pages.readers import CART, CART_SIBLINGS, DELETED_USER
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS, node_response

MILK = ("put", "cart:7", b"apple\nmilk\n")


def with_write_times(conflict: KeyConflict, *at_ms: int) -> KeyConflict:
    versions = [
        replace(version, written_ms=written_ms)
        for version, written_ms in zip(conflict.versions, at_ms, strict=True)
    ]
    return replace(conflict, versions=tuple(versions))


def test_resolve_previews_detects_concurrent_changes_and_keeps_edits() -> None:
    reader = FakeLookups(CART, DELETED_USER)

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.cluster.stored = dict(CART_SIBLINGS)
        await dashboard.press("3")
        await dashboard.look_up()
        await dashboard.press("t")
        assert "keep  n1:4" in dashboard.text and "drop  n2:2" in dashboard.text
        await dashboard.play(("escape", None, "canceled"))
        await dashboard.press("m")
        assert re.search(r"Merged value:.*\n.*   apple.*\n.*   bread", dashboard.text)
        joined = ("put", "cart:7", b"apple\nbread\nmilk\n")
        restores = [("put", "cart:7", value) for value in CART_SIBLINGS.values()]
        await dashboard.play(
            ("enter", joined, "resolved the siblings of cart:7 (acknowledged by n1, n2)"),
            ("right t enter", MILK, "kvctl resolve cart:7 --pick n2:2"),
            ("U", restores, "restored 2 siblings of cart:7"),
        )

        await dashboard.press("e")
        assert "bread" in dashboard.text and "milk" in dashboard.text
        await dashboard.play(("escape", None, "cart:7 is unchanged"))
        dashboard.cluster.stored = {**CART_SIBLINGS, ("n5", 1): b"a third one"}
        changed = "has changed since"
        await dashboard.play(("t enter", None, changed), ("e q ctrl+s", None, changed))
        await dashboard.press("e")
        assert "qapple" in dashboard.text, "the edit must be preserved"
        dashboard.cluster.stored = dict(CART_SIBLINGS)
        edited = ("put", "cart:7", b"qapple\nbread\nmilk\n")
        await dashboard.play(("ctrl+s y", edited, "resolved the siblings of cart:7"))
        dashboard.cluster.stored = {("n3", 2): None, ("n5", 1): b"Ada"}
        await dashboard.press("down", "t")
        assert "keep  n5:1" in dashboard.text, "the tombstone must not be the default"
        await dashboard.press("escape", "left", "t")
        assert "This deletes the key." in dashboard.text
        await dashboard.play(("enter", ("put", "user:1", None), "resolved the siblings of user:1"))

        reader.queries.clear()
        for conflicts, scans in ((0, 1), (0, 1), (1, 2)):
            await dashboard.observe(
                node_response("n1", BEGAN_MS + 4000 + conflicts, conflicts=conflicts)
            )
            await dashboard.look_up()
            assert len(reader.queries) == scans, "rescan when the conflict count changes"

    run_dashboard(scenario, *busy_cluster(), reader=reader)


@pytest.mark.ci
def test_available_resolutions_depend_on_the_listed_siblings() -> None:
    known = (
        with_write_times(CART, NOW_MS - 2000, NOW_MS - 1000),
        with_write_times(DELETED_USER, NOW_MS - 1, NOW_MS - 2),
    )
    versions = (SiblingVersion(("n1", 1), "/w==", "base64"), SiblingVersion(("n2", 1), "text"))
    binary = KeyConflict("blob", (("n1", 1), ("n2", 1)), versions)

    async def scenario(dashboard: Dashboard) -> None:
        at_ms = iter(range(NOW_MS, NOW_MS + 9))

        async def show(*keys: KeyConflict) -> None:
            await dashboard.observe(ConflictScan(next(at_ms), keys))

        dashboard.cluster.stored = dict(CART_SIBLINGS)
        await dashboard.press("3")
        await show(*known)
        assert "via n1, 2.0s ago, 12B" in dashboard.text
        await dashboard.press("V", "t")
        assert r"cart:7  keep  n2:2  apple\nmilk\n" in dashboard.text
        assert "user:1  keep  n3:2  (deleted)" in dashboard.text
        await dashboard.play(
            ("enter", MILK, "resolved the siblings of 1 of 2 keys; skipped 1 that changed")
        )
        await dashboard.press("escape")

        await show(with_write_times(CART, NOW_MS - 2000, 0), DELETED_USER)
        rows = [line.split() for line in dashboard.text.splitlines() if "apple" in line]
        assert rows[0][1:4] == ["cart:7", "2", "-"], "n2:2 may be newer"
        await dashboard.play(("v t", None, "skipped 1 key"))
        await dashboard.press("escape", "t")
        assert "keep " in dashboard.text, "Escape should clear the mark"
        await dashboard.press("escape")

        await show(binary)
        dashboard.cluster.stored = {("n1", 1): b"\xff", ("n2", 1): b"text"}
        await dashboard.play(
            ("m", None, "only text values can be merged"),
            ("e", None, "a sibling is too long or is not text"),
            ("t enter", ("put", "blob", b"\xff"), "resolved the siblings of blob"),
        )

        await show(*(replace(CART, key=f"k{number:02}") for number in range(99)))
        await dashboard.press("slash", *"k77", "enter")
        assert "  k77 " in dashboard.text and "  k00 " not in dashboard.text
        await dashboard.press("escape")
        await dashboard.until(lambda: "  k76 " in dashboard.text)
        assert "  k77 " in dashboard.text, "the selected key stays visible"
        await show()
        assert "no keys have siblings" in dashboard.text

    run_dashboard(scenario, *busy_cluster())


def test_bulk_resolve_is_undone_in_one_step() -> None:
    cluster = FakeCluster()
    cluster.stored = dict(CART_SIBLINGS)
    parts = {key: resolve.replace_siblings(CART, "milk") for key in "ab"}
    result = resolve.resolve_all(parts).perform(cluster)
    assert result.undo is not None
    assert result.undo.perform(cluster).message == "restored the siblings of 2 of 2 keys"
    assert [key for _, key, _ in cluster.calls] == [CART.key] * 6, "2 resolves and 4 restores"


@pytest.mark.ci
def test_failed_and_partial_scans_are_shown_on_this_page_only_until_they_recover() -> None:
    class FaultyReader(FakeLookups):
        fails, gaps = True, "no read quorum for 3 of 8 ranges"

        def conflicts(self) -> ConflictScan:
            if self.fails:
                raise UnavailableError("n3 timed out")
            return replace(super().conflicts(), gaps=self.gaps)

    reader = FaultyReader(CART)

    async def scenario(dashboard: Dashboard) -> None:
        async def retry() -> None:
            await dashboard.observe(node_response("n1", dashboard.app.view.at_ms + RETRY_AFTER_MS))
            await dashboard.look_up()

        await dashboard.press("3")
        await retry()
        assert "n3 timed out" in dashboard.text and "scanning for keys" not in dashboard.text
        await dashboard.press("1")
        assert "n3 timed out" not in dashboard.text
        await dashboard.press("3")

        reader.fails = False
        await retry()
        assert reader.gaps in dashboard.text and "cart:7" in dashboard.text
        assert "n3 timed out" not in dashboard.text
        reader.gaps = ""
        await retry()
        assert "no read quorum for" not in dashboard.text and "cart:7" in dashboard.text

    run_dashboard(scenario, *busy_cluster(), reader=reader)


def test_the_ages_of_siblings_advance_between_scans() -> None:
    now_ms = [NOW_MS]
    versions = tuple(
        replace(version, written_ms=NOW_MS - age_ms)
        for version, age_ms in zip(CART.versions, (20_000, 30_000), strict=True)
    )

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("3")
        await dashboard.look_up()
        now_ms[0] += 3000
        await dashboard.settle()
        assert dashboard.text.count("23s") == 2 and "33s" in dashboard.text

    reader = FakeLookups(replace(CART, versions=versions))
    run_dashboard(scenario, *busy_cluster(), reader=reader, clock=lambda: now_ms[0])
