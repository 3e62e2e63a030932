"""Which entries of `lost+found` expire, and how one is deleted."""

from __future__ import annotations

import shutil
import time
from pathlib import Path

import pytest
from msgspec.structs import replace

from kvctl.cluster.lost_found import expiry
from kvctl.cluster.lost_found.restored_keys import add_restored_key, read_restored_keys
from kvctl_node.errors import StorageError
from kvctl_node.storage.lost_found import (
    NOTE_FILE,
    SAVED_FILE,
    Check,
    LostFound,
    Note,
    write_check,
    write_note,
)

AGE_MAX_MS = expiry.AGE_MAX_DAYS * 24 * 3600 * 1000


def expired(found: LostFound) -> list[Path]:
    entries = found.entries()
    redundant = [entry for entry in entries if entry.note.state == "redundant"]
    return [path for path, _ in expiry.expired_entries(entries, redundant, time.time() * 1000)]


def test_entries_expire_by_age_and_size_unless_they_may_be_the_last_copy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    found = LostFound(tmp_path)
    names = ("old last copy", "old", "bad note", "too much", "large last copy", "newest")
    paths = {name: found.add("n1", name, may_be_last_copy="last" in name) for name in names}
    for path, note in found.entries():
        age_ms = AGE_MAX_MS + 1 if "old" in note.reason else 0
        write_note(path, replace(note, at_ms=note.at_ms - age_ms + names.index(note.reason) - 9))
        (path / "file").write_bytes(bytes(1000))
    (paths["bad note"] / NOTE_FILE).write_text("{")
    write_note(paths["large last copy"], Note("n1", "", True, at_ms=1))
    assert expired(found) == [paths["old"]]
    monkeypatch.setattr(expiry, "BYTES_MAX", 500)
    assert expired(found) == [paths["too much"], paths["old"]]


def test_an_entry_does_not_expire_while_a_later_loss_may_need_it(tmp_path: Path) -> None:
    found = LostFound(tmp_path)
    old = found.add("n3", "why", may_be_last_copy=False)
    write_note(old, replace(found.entries()[0].note, at_ms=1))
    loss = found.add_loss("n1", "why")
    assert expired(found) == []
    shutil.rmtree(loss)
    assert expired(found) == [old]


def test_an_entry_that_has_grown_since_its_check_is_not_deleted(tmp_path: Path) -> None:
    found = LostFound(tmp_path)
    path = found.add("n1", "why", may_be_last_copy=False)
    write_check(found.entries()[0], Check())
    [entry] = found.entries()
    (path / SAVED_FILE).write_text("a record")
    with pytest.raises(StorageError, match="not checked"):
        expiry.delete_entry(entry)
    assert list(found.path.iterdir()) == [path]
    assert (path / SAVED_FILE).read_text() == "a record"


def test_an_interrupted_deletion_leaves_no_entry(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    found = LostFound(tmp_path)
    found.add("n1", "why", may_be_last_copy=False)
    write_check(found.entries()[0], Check())
    monkeypatch.setattr(shutil, "rmtree", lambda _: None)
    expiry.delete_entry(found.entries()[0])
    assert len(list(found.path.glob(f"{expiry.DELETED_PREFIX}*"))) == 1
    assert found.entries() == []


def test_restored_keys_of_0_10_0_date_from_just_after_their_entry(tmp_path: Path) -> None:
    found = LostFound(tmp_path)
    path = found.add("n1", "why", may_be_last_copy=True)
    (path / "restored-keys").write_bytes(b"61\n\xff torn\n")
    add_restored_key([path], b"b", 5)
    [entry] = found.entries()
    assert read_restored_keys(entry) == {b"a": entry.note.at_ms + 1, b"b": 5}
