"""After a load into another store, what differs there is named."""

from __future__ import annotations

from typing import cast

import pytest

from kvctl.cli.commands.load_verify import INSERT_BATCH_SIZE, LoadVerifier
from kvctl.client import Client
from kvctl.stores import client_adapter
from kvctl.stores.client_adapter import StoreClient
from kvctl_node.errors import UnavailableError
from tests.cli.cli_run import Command
from tests.unit.harness.memory_target import MemoryStore, MemoryTarget


def test_keys_that_are_missing_or_have_another_value_are_told_from_those_as_sent() -> None:
    sent = LoadVerifier()
    client = cast(Client, StoreClient(MemoryTarget()))
    with client, client.batch() as batch:
        for number in range(INSERT_BATCH_SIZE + 5):
            key = b"k%d" % number
            sent.record(key, b"an older line of the same key")
            sent.record(key, b"")
            batch.put(key, b"")
        sent.record(b"deleted", None)
        sent.record(b"k1", b"never stored")
        sent.record(b"missing", b"v")
        sent.record(b"refused", b"v")
        sent.discard(b"refused")
    with client:
        sent.verify(client, in_flight=4)
    assert sent.matched == INSERT_BATCH_SIZE + 5
    assert sent.mismatched_keys == ["k1", "missing"]
    assert (sent.mismatched, sent.unreadable) == (2, 0)


@pytest.mark.parametrize(
    ("dies_at", "code", "told"),
    [
        (10, 5, "stopped acknowledging writes"),
        (1000, 1, "verified 0 keys in the target store; 1,000 could not be read back"),
    ],
)
def test_a_store_that_dies_is_not_asked_for_every_other_record(
    dies_at: int, code: int, told: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[str] = []

    def ask(store: MemoryStore, key: str, value: bytes | None = None) -> None:
        asked.append(key)
        if len(asked) > dies_at:
            raise UnavailableError("connection refused.")

    monkeypatch.setattr(MemoryStore, "write", ask)
    monkeypatch.setattr(MemoryStore, "read", ask)
    monkeypatch.setattr(client_adapter, "open_target", lambda *_: MemoryTarget())
    records = b"".join(b'{"key":"k%d","value":"v"}\n' % number for number in range(1000))
    done = Command(monkeypatch)("load", "--target", "redis://", "--in-flight", "1", stdin=records)
    assert (done.code, told in done.stderr) == (code, True)
    assert ("read back" in done.stderr) == (dies_at == 1000)
    assert len(asked) < dies_at + 20
