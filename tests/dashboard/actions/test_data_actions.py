"""Tests of what the dashboard's actions and its key browser write, on simulated nodes."""

import math
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import KeyConflict, SiblingVersion
from kvctl.client import Client
from kvctl.dashboard.actions import example_conflict, resolve
from kvctl.dashboard.actions.commands import resolve_command
from kvctl.dashboard.actions.key_requests import ChangedMeanwhileError
from kvctl.dashboard.key_browser.requests import KeyStore
from kvctl.dashboard.key_browser.typed_edits import editable_content
from kvctl.errors import KvctlError
from kvctl_node.errors import IndeterminateError, InvalidRequestError, UnavailableError
from tests.support.simulated_store import CONFIG, SimulatedStore, simulated_store
from tests.unit.analysis.cluster_view.scripted_cluster import cluster_observation, view_after

VIEW = view_after(cluster_observation(CONFIG.names))


@pytest.fixture
def store(tmp_path: Path) -> Iterator[SimulatedStore]:
    with simulated_store(tmp_path) as store:
        yield store


@pytest.fixture
def browser(store: SimulatedStore) -> Iterator[KeyStore]:
    with closing(KeyStore(lambda: store.engine)) as keys:
        yield keys


def shown_conflict(store: SimulatedStore, key: str) -> KeyConflict:
    """Return the key's siblings as the conflicts page would show them now."""
    versions = tuple(
        SiblingVersion(version.dot, version.value and version.value.decode(), type=version.type)
        for version in store.client.get(key).siblings
    )
    return KeyConflict(key, (), versions)


def expiry_by_value(store: SimulatedStore, key: str) -> dict[bytes | None, int | None]:
    return {version.value: version.expires_ms for version in store.client.get(key).siblings}


def test_prompt_reports_what_it_read_and_wrote(store: SimulatedStore) -> None:
    def run(line: str) -> str:
        return resolve_command(VIEW, *line.split()).perform(store.engine).message

    assert "n1" in run("put k hello -w all")
    assert store.values("k") == [b"hello"]
    assert "hello" in run("get k")
    assert "41" in run("incr hits 41")
    assert "42" in run("incr hits")
    assert "2" in run("set add tags a b").partition(",")[0]
    run("set rm tags a")
    assert store.client.get("tags").elements == (b"b",)
    assert "{b}" in run("get tags")
    store.write_siblings("cart", b"eggs", b"milk")
    assert "eggs" not in run("get cart"), "one sibling must not stand for the key"
    store.client.put("binary", b"\xff")
    assert "\\xff" in run("get binary")
    run("del k")
    assert store.values("k") == []
    assert "hello" not in run("get k")


@pytest.mark.parametrize("allow_stale", [False, True])
def test_prompt_reads_a_stale_value_only_if_the_flag_or_the_cluster_allows_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, allow_stale: bool
) -> None:
    config = replace(CONFIG, allow_stale=allow_stale)
    monkeypatch.setattr("tests.support.simulated_store.CONFIG", config)
    with simulated_store(tmp_path) as store:

        def get(*flags: str) -> str:
            return resolve_command(VIEW, "get", "k", *flags).perform(store.engine).message

        store.client.put("k", "alice", w="all")
        assert get() == "k: alice"
        store.stop("n1", "n2")
        if not allow_stale:
            with pytest.raises(UnavailableError) as refused:
                get()
            assert "--allow-stale" in refused.value.hint.split()
        message = get() if allow_stale else get("--allow-stale")
        assert "alice" in message and "may be stale" in message and "n1, n2" in message


def test_prompt_stores_an_empty_value_instead_of_deleting_the_key(store: SimulatedStore) -> None:
    store.client.put("k", "old")
    action = resolve_command(VIEW, "put", "k", "")
    action.perform(store.engine)
    assert store.values("k") == [b""]
    assert tuple(action.words) == ("put", "k", "")


@pytest.mark.parametrize(
    "line", ["get k", "put k v -w 3", "del k", "incr k 2", "incr k", "set add k a b"]
)
def test_prompt_action_names_its_command_and_whether_it_writes(line: str) -> None:
    action = resolve_command(VIEW, *line.split())
    assert " ".join(action.words) == line
    assert action.is_read_only == line.startswith("get")


def test_keeping_a_sibling_keeps_its_expiry_and_undo_restores_the_others(
    store: SimulatedStore,
) -> None:
    for value, ttl_s in (("eggs", 100), ("milk", 200), ("tea", None), ("rice", 300)):
        store.client.put("cart", value, blind=True, via="n1", ttl_s=ttl_s)
    before = expiry_by_value(store, "cart")
    result = resolve.keep_sibling(shown_conflict(store, "cart"), ("n1", 2)).perform(store.engine)
    assert expiry_by_value(store, "cart") == {b"milk": before[b"milk"]}
    result.undo.perform(store.engine)
    assert expiry_by_value(store, "cart") == before


def test_keeping_a_tombstone_deletes_the_key(store: SimulatedStore) -> None:
    store.write_siblings("cart", b"eggs", None)
    result = resolve.keep_sibling(shown_conflict(store, "cart"), ("n1", 2)).perform(store.engine)
    assert not store.client.get("cart").found
    result.undo.perform(store.engine)
    assert set(store.client.get("cart").values) == {b"eggs", None}


def test_merged_and_typed_values_replace_the_siblings_and_expire_with_the_last(
    store: SimulatedStore,
) -> None:
    for key in ("merged", "typed"):
        for value, ttl_s in ("eggs", 200), ("milk", 100):
            store.client.put(key, value, blind=True, via="n1", ttl_s=ttl_s)
    merged_ms, typed_ms = (expiry_by_value(store, key)[b"eggs"] for key in ("merged", "typed"))
    assert merged_ms and typed_ms
    resolve.merge_siblings(shown_conflict(store, "merged")).perform(store.engine)
    resolve.replace_siblings(shown_conflict(store, "typed"), "é").perform(store.engine)
    assert expiry_by_value(store, "merged") == {b"eggs\nmilk": merged_ms}
    assert expiry_by_value(store, "typed") == {"é".encode(): typed_ms}


def test_a_preview_announces_every_key_that_it_deletes(store: SimulatedStore) -> None:
    store.write_siblings("cart", None, b"milk")
    conflict = shown_conflict(store, "cart")
    deletes, keeps = (resolve.keep_sibling(conflict, ("n1", counter)) for counter in (1, 2))
    assert "This deletes the key." in deletes.preview
    listed = {f"k{number}": keeps for number in range(resolve.PREVIEW_LINES_MAX)}
    assert "deletes" not in " ".join((*keeps.preview, *resolve.resolve_all(listed).preview))
    assert "deletes 1 key" in resolve.resolve_all(listed | {"unlisted": deletes}).preview[0]


def test_resolving_skips_a_key_that_changed_after_it_was_shown(store: SimulatedStore) -> None:
    for key in ("a", "b"):
        store.write_siblings(key, b"eggs", b"milk")
    actions = {key: resolve.keep_sibling(shown_conflict(store, key), ("n1", 1)) for key in "ab"}
    store.write_siblings("a", b"unseen")
    with pytest.raises(ChangedMeanwhileError):
        actions["a"].perform(store.engine)
    result = resolve.resolve_all(actions).perform(store.engine)
    assert (store.values("a"), store.values("b")) == ([b"eggs", b"milk", b"unseen"], [b"eggs"])
    assert "skipped 1" in result.message

    store.client.put("b", "later")
    result.undo.perform(store.engine)
    assert store.values("b") == [b"later"]


def test_resolving_and_undoing_keep_a_write_that_races_with_them(store: SimulatedStore) -> None:
    store.write_siblings("cart", b"eggs", b"milk")
    action = resolve.keep_sibling(shown_conflict(store, "cart"), ("n1", 1))
    with store.racing("get", lambda: store.write_siblings("cart", b"racer")):
        action.perform(store.engine)
    assert store.values("cart") == [b"eggs", b"racer"]

    result = resolve.replace_siblings(shown_conflict(store, "cart"), "one").perform(store.engine)
    with store.racing("get", lambda: store.write_siblings("cart", b"second")):
        result.undo.perform(store.engine)
    assert store.values("cart") == [b"eggs", b"racer", b"second"]


def test_a_counter_in_a_conflict_can_be_kept_but_not_merged(store: SimulatedStore) -> None:
    store.write_mixed_siblings("mixed", total=7, value=b"text")
    conflict = shown_conflict(store, "mixed")
    with pytest.raises(KvctlError):
        resolve.replace_siblings(conflict, "new").perform(store.engine)
    [counter] = [version for version in conflict.versions if version.type == "counter"]
    result = resolve.keep_sibling(conflict, counter.dot).perform(store.engine)
    assert (store.client.get("mixed").total, result.undo) == (7, None)


def test_example_conflict_uses_a_new_key_and_undo_deletes_it_only_if_unchanged(
    store: SimulatedStore,
) -> None:
    mine, first, second = (f"{example_conflict.KEY_PREFIX}{number}" for number in (1, 2, 3))
    store.client.put(mine, "mine")
    results = [example_conflict.create_conflict(VIEW).perform(store.engine) for _ in range(2)]
    assert store.values(first) == store.values(second) == sorted(example_conflict.UPDATES)
    store.client.put(second, "edited")
    results[0].undo.perform(store.engine)
    with pytest.raises(ChangedMeanwhileError):
        results[1].undo.perform(store.engine)
    assert store.stored_keys() == [mine, second]


@pytest.mark.parametrize(("value", "ttl_s"), [(b"edited", None), (b"edited", 60), (None, None)])
def test_browser_overwrites_only_the_version_that_it_showed(
    store: SimulatedStore, browser: KeyStore, value: bytes | None, ttl_s: float | None
) -> None:
    for key in ("k", "lock"):
        store.client.put(key, "shown")
    seen, seen_lock = browser.read("k"), browser.read("lock")
    for key in ("k", "lock"):
        store.client.put(key, "unseen")
    browser.write(seen, value, ttl_s)
    assert set(store.client.get("k").values) == {value, b"unseen"}
    with pytest.raises(KvctlError):
        browser.write(seen_lock, value, ttl_s)
    assert store.values("lock") == [b"unseen"]


def test_browser_keeps_replaces_or_removes_the_expiry(
    store: SimulatedStore, browser: KeyStore
) -> None:
    store.client.put("k", "a", ttl_s=100)
    expires_ms = expiry_by_value(store, "k")[b"a"]
    browser.write(browser.read("k"), b"b")
    assert expiry_by_value(store, "k") == {b"b": expires_ms}
    browser.write(browser.read("k"), b"c", 500)
    assert expiry_by_value(store, "k") == {b"c": pytest.approx(expires_ms + 400_000, abs=1000)}
    browser.write(browser.read("k"), b"d", math.inf)
    assert expiry_by_value(store, "k") == {b"d": None}


def test_browser_edits_a_counter_by_the_difference(
    store: SimulatedStore, browser: KeyStore
) -> None:
    store.client.increment("hits", 10)
    seen = browser.read("hits")
    store.client.increment("hits", 100)
    assert browser.write(seen, editable_content(seen)) is None
    with pytest.raises(InvalidRequestError):
        browser.write(seen, b"seven")
    assert browser.write(seen, b" 7\n").total == 107


def test_browser_edits_a_set_by_the_difference(
    store: SimulatedStore, browser: KeyStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    store.client.set_add("tags", "a", "b")
    seen = browser.read("tags")
    store.client.set_add("tags", "unseen")
    assert browser.write(seen, editable_content(seen)) is None
    assert browser.write(seen, b"a\nb\nc") is not None
    browser.write(seen, b"b\n\nd\n")
    assert sorted(store.client.get("tags").elements) == [b"b", b"c", b"d", b"unseen"]

    monkeypatch.setattr(Client, "set_remove", Mock(side_effect=UnavailableError("no quorum")))
    with pytest.raises(UnavailableError):
        browser.write(seen, b"a")
    with pytest.raises(IndeterminateError):
        browser.write(seen, b"a\nadded")


@pytest.mark.parametrize("element", ["", "two\nlines"])
def test_a_set_that_lines_cannot_represent_is_not_editable(
    store: SimulatedStore, element: str
) -> None:
    store.client.set_add("tags", "a", element)
    with pytest.raises(InvalidRequestError):
        editable_content(store.client.get("tags"))


def test_a_failure_stops_a_batch_and_the_keys_before_it_can_be_restored(
    store: SimulatedStore,
) -> None:
    for key in "abc":
        store.write_siblings(key, b"eggs", b"milk")
    actions = {key: resolve.keep_sibling(shown_conflict(store, key), ("n1", 1)) for key in "abc"}
    error = UnavailableError("no quorum")
    actions["b"] = actions["b"]._replace(perform=Mock(side_effect=error))
    result = resolve.resolve_all(actions).perform(store.engine)
    assert error.message in result.message
    assert (store.values("a"), store.values("c")) == ([b"eggs"], [b"eggs", b"milk"])
    result.undo.perform(store.engine)
    assert store.values("a") == [b"eggs", b"milk"]

    del actions["a"]
    with pytest.raises(UnavailableError):
        resolve.resolve_all(actions).perform(store.engine)
