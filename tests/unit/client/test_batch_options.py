"""Tests that every method of a batch passes on its arguments, against simulated nodes."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from kvctl.client import batch as batch_module
from kvctl.client.batch_protocols import ReadWriteBatch, WriteBatch
from kvctl.transfer.formats.reader_types import LoadedRecord, with_new_dots
from kvctl_node.causality import backup_restore
from kvctl_node.errors import InvalidRequestError, TooLargeError
from tests.support.simulated_store import CONFIG, SimulatedStore, simulated_store

WRITES = {
    "put": ("v",),
    "delete": (),
    "increment": (3,),
    "set_add": ("a",),
    "set_remove": ("a",),
}


@pytest.fixture
def store(tmp_path: Path) -> Iterator[SimulatedStore]:
    with simulated_store(tmp_path) as store:
        yield store


def test_each_request_has_its_options_and_calls_its_own_callback(store: SimulatedStore) -> None:
    own, others = [], []
    with store.client.batch(on_done=others.append) as batch:
        for method, arguments in WRITES.items():
            getattr(batch, method)(method, *arguments, w=3, via="n2", on_done=own.append)
        batch.put_all([("put_all", "v")], w=3, via="n2", on_done=own.append)
        batch.get("get", r=3, via="n2", on_done=own.append)
        batch.get_all(["get_all"], r=3, via="n2", on_done=own.append)
        plain = batch.increment("plain")
    assert sorted(pending.key.decode() for pending in own) == sorted(
        [*WRITES, "put_all", "get", "get_all"]
    )
    for pending in own:
        quorum = pending.request.w if pending.writes else pending.request.r
        assert (quorum, pending.result().coordinator) == (3, "n2"), pending.key
    assert (others, plain.result().total, batch.failed) == ([plain], 1, 0)
    assert store.client.get("increment").total == 3
    assert store.client.get("set_add").elements == (b"a",)
    assert not store.client.get("set_remove").found


def test_only_a_joined_write_fails_with_its_predecessor(store: SimulatedStore) -> None:
    store.stop("n3")
    with store.client.batch(ordered=True, raise_errors=False) as batch:
        joined, separate = [], []
        for method, arguments in WRITES.items():
            batch.put(method, "rejected", w=3, mode="strict")
            joined.append(getattr(batch, method)(method, *arguments, joins=True))
            separate.append(getattr(batch, method)(method, *arguments))
    assert all(pending.error for pending in joined)
    assert not any(pending.error for pending in separate)
    assert batch.failed == 2 * len(WRITES)


def test_restoring_a_value_replaces_what_its_context_covers(store: SimulatedStore) -> None:
    client, done = store.client, []
    client.increment("hits", 100)
    client.set_add("tags", "old")
    hits, tags = client.get("hits").context, client.get("tags").context
    expires_ms = store.nodes.wall_ms + 60_000
    with client.batch() as batch:
        batch.restore_value("hits", 7, context=hits, expires_ms=expires_ms, on_done=done.append)
        batch.restore_value("tags", ["a", "b"], context=tags, on_done=done.append)
        for wrong in ("text", b"text", True, 1.5):
            with pytest.raises(InvalidRequestError):
                batch.restore_value("k", wrong, context=hits)
    [counter] = client.get("hits").siblings
    assert (len(done), counter.expires_ms, client.increment("hits").total) == (2, expires_ms, 8)
    assert sorted(client.get("tags").elements) == [b"a", b"b"]


def test_scan_reads_one_page_of_a_prefix(store: SimulatedStore) -> None:
    pages: list[Any] = []
    with store.client.batch() as batch:
        batch.put_all((key, "v") for key in ("a1", "a2", "a3", *"bcdefgh"))
        batch.wait()
        place = (0, b"")
        while place is not None:
            batch.scan(place, b"a", limit=1, on_done=pages.append)
            batch.wait()
            place = pages[-1].result().following
    entries = [[key for key, _ in page.result().entries] for page in pages]
    assert sorted(filter(None, entries)) == [[b"a1"], [b"a2"], [b"a3"]]


def test_room_and_wait_follow_the_outstanding_requests(
    store: SimulatedStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(batch_module, "WINDOW_BYTES", 1000)
    with store.client.batch(5) as batch:
        store.nodes.pause("n1")
        batch.put("a", "v", via="n1")
        assert batch.room == 4
        batch.put("b", "v" * 1000, via="n1")
        began_s = store.wall()
        batch.wait(0.5)
        assert (batch.outstanding, batch.room) == (2, 0)
        assert store.wall() - began_s == pytest.approx(0.5, abs=0.1)
        store.nodes.resume("n1")
        batch.wait(100)
        assert (batch.outstanding, batch.room) == (0, 5)
        assert store.wall() - began_s < 5


class Row(NamedTuple):
    key: str
    value: str


# The batches of Cassandra, the lab and the external stores inherit the methods of the protocols.
PUT_ALL = pytest.mark.parametrize("owner", [batch_module.Batch, ReadWriteBatch, WriteBatch])


@PUT_ALL
def test_put_all_accepts_a_mapping_and_any_ordered_pair(store: SimulatedStore, owner: Any) -> None:
    with store.client.batch() as batch:
        owner.put_all(batch, {"US": "United States", b"FR": b"France"})
        owner.put_all(batch, [["list", "1"], iter(("iterator", "2"))])
        owner.put_all(batch, dict.fromkeys([("unique", "3"), Row("named", "4")]))
    assert {key: store.values(key) for key in store.stored_keys()} == {
        "US": [b"United States"],
        "FR": [b"France"],
        "list": [b"1"],
        "iterator": [b"2"],
        "unique": [b"3"],
        "named": [b"4"],
    }


@PUT_ALL
def test_put_all_rejects_a_mapping_key_that_is_no_string(store: SimulatedStore, owner: Any) -> None:
    with store.client.batch() as batch:
        for key, value in [(("user", "7"), "alice"), (("user", "7"), ""), (7, "v"), (7, None)]:
            with pytest.raises(InvalidRequestError, match="key must be bytes or str") as raised:
                owner.put_all(batch, {key: value})
            assert type(key).__name__ in raised.value.message
    assert store.stored_keys() == []


@PUT_ALL
def test_put_all_does_not_unpack_a_string_or_a_record(store: SimulatedStore, owner: Any) -> None:
    with store.client.batch() as batch:
        for pairs in (("US", "CA"), "US", [b"US"], [{"key": "a", "value": "b"}], [{"a", "b"}], [7]):
            with pytest.raises(InvalidRequestError, match="pair"):
                owner.put_all(batch, pairs)
    assert store.stored_keys() == []


@pytest.mark.parametrize("owner", [batch_module.Batch, ReadWriteBatch])
def test_get_all_does_not_split_a_string(store: SimulatedStore, owner: Any) -> None:
    done: list[Any] = []
    with store.client.batch(on_done=done.append) as batch:
        for keys in ("user:1", b"user:1", "ab"):
            with pytest.raises(InvalidRequestError, match="iterable of keys"):
                owner.get_all(batch, keys)
        owner.get_all(batch, "k")
    assert [request.key for request in done] == [b"k"]


def test_invalid_arguments_are_rejected_without_a_request(store: SimulatedStore) -> None:
    context = store.client.get("k").context
    with store.client.batch() as batch:
        batch.check("k", "v", context=context)
        batch.check("k", None)
        with pytest.raises(TooLargeError):
            batch.check("k", "v" * (CONFIG.limits.value_bytes_max + 1))
        for invalid in (
            lambda: batch.check("", "v"),
            lambda: batch.check("other", "v", context=context),
            lambda: batch.put_all(7),
            lambda: batch.put_all([7]),
            lambda: batch.get_all(7),
            lambda: batch.get("k", on_done=7),
            lambda: batch.wait("7"),
            lambda: batch.get("k", r=1, level="each"),
            lambda: batch.put("k", "v", w=1, level="each"),
            lambda: store.client.remember(-1),
        ):
            with pytest.raises(InvalidRequestError) as raised:
                invalid()
            assert "None" not in raised.value.message
        assert batch.outstanding == 0


@pytest.mark.ci
@pytest.mark.parametrize("limit", ["count", "size"])
def test_a_restore_over_a_limit_is_rejected_without_a_request(
    store: SimulatedStore, limit: str
) -> None:
    limits, context = CONFIG.limits, store.client.get("k").context
    if limit == "count":
        values = (b"v",) * (backup_restore.restored_siblings_max(limits) + 1)
    else:
        count = backup_restore.restored_bytes_max(limits) // limits.value_bytes_max + 1
        values = (bytes(limits.value_bytes_max),) * count
    with store.client.batch() as batch:
        with pytest.raises(TooLargeError):
            batch.restore("k", with_new_dots(LoadedRecord("k", values)), context=context)
        assert batch.outstanding == 0
