"""Tests for the key browser and the background traffic, on real nodes."""

import re
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any

import pytest

from kvctl.api import Cluster
from kvctl.client import Client
from kvctl.client.cluster_time import ClusterTime
from kvctl.cluster.env_vars import cluster_environment
from kvctl.dashboard.app import KvctlApp, wall_clock_ms
from kvctl.dashboard.key_browser import requests
from kvctl.dashboard.key_browser.requests import PAGE_KEYS, KeyEntry, KeyListing
from kvctl.dashboard.traffic import generator
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_app
from tests.dashboard.scripted_feed import ScriptedFeed

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3) as running:
        yield running


@pytest.fixture
def client(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """Connect to the cluster, and let the dashboard's engine find it by name."""
    monkeypatch.setenv("KVCTL_HOME", cluster_environment(cluster.directory)["KVCTL_HOME"])
    with cluster.client() as connected:
        yield connected


def run_on(
    cluster: Cluster, scenario: Callable[[Dashboard], Awaitable[None]], **options: Any
) -> KvctlApp:
    app = KvctlApp(
        ScriptedFeed(*busy_cluster()),
        clock=wall_clock_ms,
        cluster_option="",
        open_engine=partial(open_engine, EngineOptions(cluster.name)),
        paints_per_s=0,
        **options,
    )
    run_app(scenario, app, (80, 24))
    return app


async def press_until(dashboard: Dashboard, keys: str, expected: str) -> None:
    await dashboard.press(*keys.split())
    await dashboard.until(lambda: expected in dashboard.text, expected)


# ---------------------------------------------------------------- key browser


def test_a_listing_is_sorted_across_its_pages(client: Client) -> None:
    keys = [f"sorted/{number}" for number in range(2 * PAGE_KEYS)]
    with client.batch() as batch:
        for key in keys:
            batch.put(key, "v")
    listing = KeyListing("sorted/", client.scan("sorted/"), None)
    assert (listing.page(9).number, listing.page(-1).number) == (1, 0)
    for key, versions in (("sorted/5", 0), ("sorted/5x", 1), ("sorted/absent", 0)):
        listing.update(KeyEntry(key, versions, 0, "", None))
    listed = [entry.key for number in range(3) for entry in listing.page(number).entries]
    assert listed == sorted([*keys, "sorted/5x"])
    assert all(key in [entry.key for entry in listing.page_of(key).entries] for key in listed)


@pytest.mark.parametrize(
    ("keys_max", "bytes_max", "listed"), [(150, 1500, 150), (149, 1500, 149), (150, 0, PAGE_KEYS)]
)
def test_a_listing_stops_at_its_limits_and_says_so(
    client: Client, monkeypatch: pytest.MonkeyPatch, keys_max: int, bytes_max: int, listed: int
) -> None:
    monkeypatch.setattr(requests, "LISTED_KEYS_MAX", keys_max)
    monkeypatch.setattr(requests, "LISTED_BYTES_MAX", bytes_max)
    client.put("limits", "ten bytes.")
    listing = KeyListing("", [client.get("limits")] * 150, None)
    assert (len(listing), listing.is_truncated) == (listed, listed < 150)


def test_keys_are_listed_by_prefix_and_paged(cluster: Cluster, client: Client) -> None:
    with client.batch() as batch:
        for number in range(PAGE_KEYS + 7):
            batch.put(f"u/{number}", "[b]\x1b")
        batch.put("other", "value")

    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "b slash u slash enter", "'u/'  page 1 of 2, 107 keys")
        assert r"[b]\x1b" in dashboard.text
        await press_until(dashboard, "right right", "page 2 of 2")
        await dashboard.press("down", "down")
        selected = dashboard.app.screen.query_one(FixedTable).cursor_key
        await dashboard.press("I")
        await dashboard.until(lambda: dashboard.app.page.NAME == "key")
        assert dashboard.app.page.key == selected
        await press_until(dashboard, "escape", "'u/'  page 2 of 2")
        assert dashboard.app.screen.query_one(FixedTable).cursor_key == selected
        await press_until(dashboard, "left", "page 1 of 2")
        for key in ("p", "e", "D"):
            await press_until(dashboard, key, "this dashboard is read-only")
            assert len(dashboard.app.screen_stack) == 2
        await press_until(dashboard, "slash z enter", "no keys found")
        await press_until(dashboard, "escape T", "this dashboard is read-only")
        assert "unknown" not in dashboard.text, "a read-only dashboard sends no traffic"

    run_on(cluster, scenario, read_only=True)


@pytest.mark.ci
def test_a_key_is_inspected_written_and_deleted(cluster: Cluster, client: Client) -> None:
    client.put("cart", "apples", blind=True, via="n1")
    client.put("cart", "pears", blind=True, via="n2")

    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "b slash c a enter", "2 siblings")
        await press_until(dashboard, "enter", "2 concurrent versions")
        for part in ("Replicas", "{n1:1, n2:1}", "apples", "pears", "History"):
            assert part in dashboard.text

        client.put("cart", "plums", blind=True)
        await press_until(dashboard, "e", "Edit the value of cart")
        await press_until(dashboard, "x ctrl+s", "replaces all 2 siblings")
        await press_until(dashboard, "y", "wrote cart")
        assert set(client.get("cart").values) == {b"xapples", b"plums"}, "unseen writes survive"

        await press_until(dashboard, "escape p t enter", "Edit the value of cat")
        await press_until(dashboard, "h i ctrl+s", "wrote cat")
        await press_until(dashboard, "D", "kvctl del cat")
        await dashboard.press("n")
        assert client.get("cat").value == b"hi"
        await press_until(dashboard, "D", "kvctl del cat")
        await press_until(dashboard, "y", "deleted cat")
        assert not client.get("cat").found

    run_on(cluster, scenario)


@pytest.mark.ci
def test_a_delete_keeps_a_write_that_the_browser_has_not_seen(
    cluster: Cluster, client: Client
) -> None:
    client.put("order", "draft")

    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "b slash o r enter", "1 key")
        await press_until(dashboard, "D", "kvctl del order")
        client.put("order", "paid", w=3)
        await press_until(dashboard, "y", "deleted order")
        assert b"paid" in client.get("order").values
        assert "a concurrent write was kept as a sibling" in dashboard.text

    run_on(cluster, scenario)


@pytest.mark.ci
def test_text_typed_ahead_of_the_editor_becomes_the_value(cluster: Cluster, client: Client) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.burst(*"bpfast", "enter", *"Dyex", "backspace", *"d", "ctrl+s")
        await dashboard.until(lambda: "wrote fast" in dashboard.text)
        assert client.get("fast").value == b"Dyed"

    run_on(cluster, scenario)


@pytest.mark.ci
def test_a_wildcard_is_explained_and_a_long_value_is_copied_whole(
    cluster: Cluster, client: Client
) -> None:
    value = "x" * 500 + "end"
    client.put("long:1", value)

    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "b", "page 1 of")
        await press_until(dashboard, "slash l o n g asterisk enter", "wildcards are not supported")
        await press_until(dashboard, "slash l o n g enter", "long:1")
        table = dashboard.app.screen.query_one(FixedTable)
        table.mark_rows(table.rows)
        await press_until(dashboard, "ctrl+c", "sent 1 row")
        assert dashboard.app.clipboard.split("\t")[-1] == value

    run_on(cluster, scenario)


@pytest.mark.ci
def test_an_edit_keeps_the_expiry(
    cluster: Cluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    expires_ms = 4_000_000_000_000
    client.put("session", "v", expires_ms=expires_ms)

    def stored() -> list[tuple[bytes | None, int | None]]:
        return [(version.value, version.expires_ms) for version in client.get("session").siblings]

    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "b slash s e enter", "1 key")
        await press_until(dashboard, "e", "Edit the value of session")
        await press_until(dashboard, "x ctrl+s", "wrote session")
        assert stored() == [(b"xv", expires_ms)]

        await press_until(dashboard, "e", "Edit the value of session")
        monkeypatch.setattr(ClusterTime, "now_ms", lambda _: expires_ms)
        await press_until(dashboard, "y ctrl+s", "the value has expired")
        assert stored() == [(b"xv", expires_ms)]
        await press_until(dashboard, "r e", "yxv")

    run_on(cluster, scenario)


@pytest.mark.ci
def test_a_ttl_is_shown_set_and_removed(cluster: Cluster, client: Client) -> None:
    client.put("token", "v", ttl_s=30.5 * 86_400 - 60)

    def hours_left() -> int | None:
        [version] = client.get("token").siblings
        return version.expires_ms and round((version.expires_ms - wall_clock_ms()) / 3_600_000)

    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "b slash t o enter", "1 key")
        assert re.search(r"token +1 +30d11h +v", dashboard.text)
        await press_until(dashboard, "enter", "TTL 30d11h")
        await press_until(dashboard, "e", "empty keeps it")
        await press_until(dashboard, "tab x ctrl+s", "the TTL must be a duration, not 'x'")
        await press_until(dashboard, "ctrl+u 2 h enter", "wrote token")
        assert hours_left() == 2
        await press_until(dashboard, "e", "empty keeps it")
        await dashboard.press("tab", *"none", "ctrl+s")
        await dashboard.until(lambda: hours_left() is None and "TTL" not in dashboard.text)
        assert client.get("token").value == b"v"

    run_on(cluster, scenario)


@pytest.mark.ci
def test_an_abandoned_edit_and_a_binary_value_are_not_written(
    cluster: Cluster, client: Client
) -> None:
    client.put("binary", b"\xff", w=3)
    for value in ("a", "b"):
        client.put("pair", value, blind=True, via="n1", w=3)

    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "b slash p a enter", "2 siblings")
        await press_until(dashboard, "e", "Edit the value of pair")
        await dashboard.press("escape")
        await press_until(dashboard, "e", "Edit the value of pair")
        await press_until(dashboard, "x ctrl+s", "replaces all 2 siblings")
        await dashboard.press("n")
        # The browser runs its requests in order, so any write would precede this scan.
        await press_until(dashboard, "slash b i enter", r"\xff")
        await press_until(dashboard, "e", "kvctl put KEY -")
        assert len(dashboard.app.screen_stack) == 2

    run_on(cluster, scenario)
    assert set(client.get("pair").values) == {b"a", b"b"}


# ---------------------------------------------------------------- background traffic


@pytest.mark.ci
def test_traffic_counts_failures_and_deletes_only_its_own_keys(
    cluster: Cluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(generator, "CLEANUP_RETRY_S", 0.05)
    monkeypatch.setattr(generator, "KEY_COUNT", 4)
    client.put("kvctl-traffic:mine", "kept")

    def keys() -> list[str]:
        return [result.text for result in client.scan("kvctl-traffic:", keys_only=True)]

    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "t", "press T (uppercase)")
        assert "T stop" not in dashboard.text
        await press_until(dashboard, "T", "T stop")
        await dashboard.until(lambda: len(keys()) > 1 and "traffic: get ✓" in dashboard.text)
        cluster.kill("n2", "n3")
        await dashboard.until(lambda: re.search("traffic: get ✓*✗", dashboard.text))
        await press_until(dashboard, "T", "waiting for replicas")
        assert dashboard.app.traffic.leftover_prefix is not None
        cluster.start("n2", "n3")
        await dashboard.until(lambda: "deleted its keys" in dashboard.notice)
        assert keys() == ["kvctl-traffic:mine"]

        await press_until(dashboard, "T", "T stop")
        await dashboard.until(lambda: len(keys()) > 1)

    app = run_on(cluster, scenario)
    assert keys() == ["kvctl-traffic:mine"], "quitting also deletes the keys"
    assert app.traffic.leftover_prefix is None
