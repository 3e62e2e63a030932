"""After a load into another store, what differs there is named."""

from __future__ import annotations

from typing import cast

from kvctl.cli.commands.data.records.comparison import KEPT_AT_ONCE, Comparison
from kvctl.client import Client
from kvctl.experiments.check.targets.store_client import StoreClient
from tests.unit.experiments.check.memory_target import MemoryTarget


def test_keys_that_are_missing_or_have_another_value_are_told_from_those_as_sent() -> None:
    sent = Comparison()
    client = cast(Client, StoreClient(MemoryTarget()))
    with client, client.batch() as batch:
        for number in range(KEPT_AT_ONCE + 5):
            key = b"k%d" % number
            sent.note(key, b"an older line of the same key")
            sent.note(key, b"")
            batch.put(key, b"")
        sent.note(b"deleted", None)
        sent.note(b"k1", b"never stored")
        sent.note(b"missing", b"v")
        sent.note(b"refused", b"v")
        sent.forget(b"refused")
    with client:
        sent.compare(client, in_flight=4)
    assert sent.equal == KEPT_AT_ONCE + 5
    assert sent.differing == ["k1", "missing"]
    assert (sent.differ, sent.unread) == (2, 0)


def test_keys_of_a_store_that_is_down_are_neither_equal_nor_different() -> None:
    sent, target = Comparison(), MemoryTarget()
    sent.note(b"k", b"v")
    target.is_down = True
    client = cast(Client, StoreClient(target))
    with client:
        sent.compare(client, in_flight=1)
    assert (sent.equal, sent.differ, sent.unread) == (0, 0, 1)
