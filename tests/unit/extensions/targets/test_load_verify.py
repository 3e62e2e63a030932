"""Tests for verifying a load into an external store by reading the keys back."""

import pytest

from kvctl.cli.commands.load_verify import INSERT_BATCH_SIZE, LoadVerifier
from kvctl.extensions.targets import client_adapter
from kvctl.extensions.targets.client_adapter import StoreClient
from kvctl_node.errors import UnavailableError
from tests.cli.cli_run import Command
from tests.unit.extensions.check_runner.memory_target import MemoryStore, MemoryTarget


def test_verifier_reports_missing_and_mismatched_keys() -> None:
    verifier = LoadVerifier()
    client = StoreClient(MemoryTarget())
    with client, client.batch() as batch:
        for number in range(INSERT_BATCH_SIZE + 5):
            key = b"k%d" % number
            verifier.record(key, b"an older line of the same key")
            verifier.record(key, b"")
            batch.put(key, b"")
        verifier.record(b"deleted", None)
        verifier.record(b"k1", b"never stored")
        verifier.record(b"missing", b"v")
        verifier.record(b"refused", b"v")
        verifier.discard(b"refused")
    with client:
        verifier.verify(client, in_flight=4)
    assert verifier.matched == INSERT_BATCH_SIZE + 5
    assert verifier.mismatched_keys == ["k1", "missing"]
    assert (verifier.mismatched, verifier.unreadable) == (2, 0)


@pytest.mark.parametrize(
    ("dies_at", "code", "told"),
    [
        (10, 5, "stopped acknowledging writes"),
        (1000, 1, "verified 0 keys in the target store; 1,000 could not be read back"),
    ],
)
def test_load_stops_early_when_the_store_dies(
    dies_at: int, code: int, told: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    requests: list[str] = []

    def handle(store: MemoryStore, key: str, value: bytes | None = None) -> None:
        requests.append(key)
        if len(requests) > dies_at:
            raise UnavailableError("connection refused.")

    monkeypatch.setattr(MemoryStore, "write", handle)
    monkeypatch.setattr(MemoryStore, "read", handle)
    monkeypatch.setattr(client_adapter, "open_target", lambda *_: MemoryTarget())
    records = b"".join(b'{"key":"k%d","value":"v"}\n' % number for number in range(1000))
    result = Command(monkeypatch)("load", "--target", "redis://", "--in-flight", "1", stdin=records)
    assert (result.code, told in result.stderr) == (code, True)
    assert ("read back" in result.stderr) == (dies_at == 1000)
    assert len(requests) < dies_at + 20


def test_counters_and_sets_are_rejected_and_the_rest_is_verified(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(client_adapter, "open_target", lambda *_: MemoryTarget())
    records = b"""{"key":"a","value":"v"}
        {"key":"a","type":"counter","total":1}
        {"key":"b","type":"set","elements":["x","y"]}"""
    result = Command(monkeypatch)("load", "--target", "redis://", "--merge", "cat", stdin=records)
    assert result.code == 1
    for part in ("holds a counter", "holds a set", "2 rejected; verified 1 key"):
        assert part in result.stderr


@pytest.mark.parametrize(
    ("merge", "is_loaded"),
    [("true", False), ("false | printf null", False), ("echo note >&2; printf null", True)],
)
def test_a_merge_whose_first_stage_failed_is_not_loaded(
    merge: str, is_loaded: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client_adapter, "open_target", lambda *_: MemoryTarget())
    record = b'{"key":"k%d","siblings":[{"value":"a"},{"value":"b"}]}\n'
    records = record % 1 + record % 2
    result = Command(monkeypatch)("load", "--target", "redis://", "--merge", merge, stdin=records)
    assert (result.code == 0, "verified 2 keys" in result.stderr) == (is_loaded, is_loaded)
