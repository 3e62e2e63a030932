"""Tests that `dump`, `load`, `backup` and `restore` preserve expiry."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.api import Cluster
from kvctl.client import Client
from kvctl.transfer.formats.reader_types import LoadedRecord
from tests.cli.cli_run import Command

SOON_MS, LATER_MS = 4_000_000_000_123, 5_000_000_000_456
ORIGINAL = {
    "forever": {b"f": None},
    "soon": {b"\xff": SOON_MS},
    "mixed": {b"a": LATER_MS, b"b": SOON_MS, b"c": None},
}
AFTER_SOON = {"forever": {b"f": None}, "mixed": {b"a": LATER_MS, b"c": None}}


@pytest.fixture
def client(two_nodes: Cluster) -> Iterator[Client]:
    with two_nodes.client() as opened:
        clear(opened)
        for key, versions in ORIGINAL.items():
            for value, expires_ms in versions.items():
                opened.put(key, value, blind=opened.get(key).found, expires_ms=expires_ms)
        yield opened


@pytest.fixture
def command(two_nodes: Cluster, monkeypatch: pytest.MonkeyPatch) -> Command:
    command = Command(monkeypatch)
    monkeypatch.setenv("KVCTL_HOME", str(two_nodes.home))
    monkeypatch.setenv("KVCTL_CLUSTER", two_nodes.name)
    return command


def clear(client: Client) -> None:
    for key in contents(client):
        client.delete(key)


def contents(client: Client) -> dict[str, dict[bytes | None, int | None]]:
    return {
        result.text: {version.value: version.expires_ms for version in result.siblings}
        for result in client.scan()
    }


def advance_to_soon(monkeypatch: pytest.MonkeyPatch) -> None:
    """Advance the time by which `load` and `restore` skip records.

    The nodes keep the real time, so they do not hide the records as expired.
    """
    unexpired = LoadedRecord.unexpired
    monkeypatch.setattr(LoadedRecord, "unexpired", lambda record, _: unexpired(record, SOON_MS))


@pytest.mark.sample(every=2)
@pytest.mark.parametrize("format", ["jsonl", "csv"])
def test_load_preserves_the_expiry_in_a_dump(
    client: Client, command: Command, monkeypatch: pytest.MonkeyPatch, format: str
) -> None:
    dump = command("dump", "--format", format).stdout
    clear(client)
    assert command("load", stdin=dump).code == 0
    assert contents(client) == ORIGINAL

    clear(client)
    advance_to_soon(monkeypatch)
    loaded = command("load", "-o", "json", stdin=dump)
    assert loaded.document.items() >= {"loaded": 2, "expired": 1, "indeterminate": 0}.items()
    assert (loaded.code, contents(client)) == (0, AFTER_SOON)


def test_restore_preserves_expiry_and_deletes_expired_keys(
    client: Client, command: Command, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    assert command("backup", str(tmp_path)).code == 0
    client.put("soon", "permanent")
    client.delete("mixed")
    assert command("restore", str(tmp_path), "--replace").code == 0
    assert contents(client) == ORIGINAL

    advance_to_soon(monkeypatch)
    restored = command("restore", str(tmp_path), "--replace", "-o", "json")
    assert restored.document.items() >= {"loaded": 2, "expired": 1}.items()
    assert contents(client) == AFTER_SOON


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize(
    "fields",
    [
        b'"value":"v","expires_ms":0',
        b'"value":"v","expires_ms":"tomorrow"',
        b'"siblings":[{"value":"v"}],"expires_ms":4000000000000',
        b'"siblings":[{"value":"v"},{"deleted":true,"expires_ms":4000000000000}]',
    ],
)
def test_a_record_with_an_invalid_expiry_is_rejected(command: Command, fields: bytes) -> None:
    loaded = command("load", "-o", "json", stdin=b'{"key":"invalid",%b}' % fields)
    assert (loaded.code, loaded.document["refused"]) == (1, 1)
