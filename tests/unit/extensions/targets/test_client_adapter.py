"""Tests for the adapter that gives an external store the interface of kvctl's client."""

import threading
from unittest.mock import Mock

import pytest

from kvctl.extensions.targets.base import Store
from kvctl.extensions.targets.client_adapter import StoreClient
from kvctl_node.errors import InvalidRequestError
from tests.support.waiting import DEADLINE_S
from tests.unit.extensions.check_runner.memory_target import MemoryStore, MemoryTarget


class CountedTarget(MemoryTarget):
    """A target that tracks connections. Opening blocks until `in_flight` of them are in use."""

    def __init__(self, in_flight: int) -> None:
        super().__init__()
        self.all_in_use = threading.Barrier(in_flight, timeout=DEADLINE_S)
        self.opened: list[Store] = []
        self.closed: list[Store] = []

    def open_store(self) -> Store:
        target = self

        class Counted(MemoryStore):
            def close(self) -> None:
                target.closed.append(self)

        store = Counted(target)
        self.opened.append(store)
        self.all_in_use.wait()
        return store


def test_next_batch_reuses_the_connections() -> None:
    target = CountedTarget(in_flight=3)
    with StoreClient(target) as client:
        for _ in range(2):
            with client.batch(3) as batch:
                written = [batch.put(f"k{number}", b"v") for number in range(20)]
            for pending in written:
                assert pending.error is None
        scanned = {result.text for result in client.scan("k1")}
        assert scanned == {"k1", *(f"k{number}" for number in range(10, 20))}
        assert (len(target.opened), target.closed) == (3, [])
    assert sorted(map(id, target.closed)) == sorted(map(id, target.opened))


def test_a_batch_raises_the_error_of_a_connection_that_cannot_be_opened() -> None:
    target = MemoryTarget()
    target.open_store = Mock(side_effect=InvalidRequestError("no table"))
    raises = pytest.raises(InvalidRequestError, match="no table")
    with StoreClient(target) as client, raises, client.batch(2) as batch:
        batch.put("key", b"v")
