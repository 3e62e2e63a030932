"""Tests for concurrent backups, and restores while replicas are lagging."""

import os
from pathlib import Path
from unittest.mock import MagicMock, Mock

import pytest

from kvctl.transfer.backup import MANIFEST_FILE, RECORDS_FILE, read_manifest, write_backup
from kvctl.transfer.formats.jsonl import parse_backup_line
from kvctl.transfer.restore import Restorer
from kvctl_node.errors import InvalidRequestError


def client_with(*keys: str) -> MagicMock:
    """Return a mock client whose scans yield `keys`."""
    version = Mock(to_json=lambda: {"value": "v"}, type="value")
    fields = {"siblings": [version], "context": "seen", "type": "value", "revision": None}
    entries = [Mock(key=key.encode(), text=key, **fields) for key in keys]
    return MagicMock(scan=lambda **_: iter(entries))


def test_first_of_two_concurrent_backups_to_finish_is_kept_intact(tmp_path: Path) -> None:
    def overtake() -> None:
        write_backup(client_with("b", "c"), "shop", tmp_path, r=2)

    (tmp_path / f"{RECORDS_FILE}.0123abcd").write_bytes(b"of one that was killed")
    with pytest.raises(InvalidRequestError, match="already contains a backup"):
        write_backup(client_with("a"), "shop", tmp_path, r=2, on_key=overtake)
    assert read_manifest(tmp_path).keys == 2
    assert {path.name for path in tmp_path.iterdir()} == {RECORDS_FILE, MANIFEST_FILE}


def test_backup_syncs_its_records_then_its_manifest_then_its_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced = []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append(os.fstat(descriptor).st_ino))
    write_backup(client_with("a"), "shop", tmp_path, r=2)
    paths = (tmp_path / RECORDS_FILE, tmp_path / MANIFEST_FILE, tmp_path)
    assert synced[-3:] == [path.stat().st_ino for path in paths]


def test_a_backup_is_private_whatever_the_umask(tmp_path: Path) -> None:
    directory, umask = tmp_path / "monday", os.umask(0)
    try:
        write_backup(client_with("a"), "shop", directory, r=2)
    finally:
        os.umask(umask)
    modes = [path.stat().st_mode & 0o777 for path in (directory, *directory.iterdir())]
    assert modes == [0o700, 0o600, 0o600]


def test_existing_backup_is_rejected_before_the_cluster_is_read(tmp_path: Path) -> None:
    write_backup(client_with("a"), "shop", tmp_path, r=2)
    with pytest.raises(InvalidRequestError, match="already contains a backup"):
        write_backup(client_with("b"), "shop", tmp_path, r=2, on_key=pytest.fail)


def test_restore_deletes_with_the_context_from_its_scan(
    tmp_path: Path,
) -> None:
    write_backup(client_with(), "shop", tmp_path, r=2)
    client = client_with("later")
    delete = client.batch.return_value.__enter__.return_value.delete
    delete.return_value.error = None
    assert Restorer(client, Mock()).restore(tmp_path, replace=True) == 1
    assert delete.call_args.kwargs.get("context") == "seen"


@pytest.mark.parametrize(
    "fields", ['"value":"v"', '"siblings":[{"value":"a","dot":["n1",1]},{"value":"b"}]']
)
def test_backup_record_without_dots_is_rejected(fields: str) -> None:
    with pytest.raises(InvalidRequestError) as raised:
        parse_backup_line(f'{{"key":"k",{fields}}}'.encode())
    assert raised.value.key == "k"
