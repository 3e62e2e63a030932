"""The `lost+found` directory: what enters it, and what `kvctl load` reads back."""

import errno
import json
from contextlib import closing
from pathlib import Path

import pytest
from msgspec.structs import replace

from kvctl.transfer.formats.jsonl import parse_record
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.crdt import Updater
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    StoredObject,
    ValueType,
    compute_digest,
    encode_object,
    put_version,
)
from kvctl_node.errors import StorageError
from kvctl_node.ports import Record, StoredEntry
from kvctl_node.storage import lost_found
from kvctl_node.storage.load_format import encode_line
from kvctl_node.storage.lost_found import REMOVED_REASON, LostFound, write_note
from tests.unit.node.storage.stores import open_engine

LATER_MS = 4_000_000_000_000


def siblings(*values: bytes | None, expires_ms: int | None = None) -> StoredObject:
    stored = EMPTY_OBJECT
    for value in values:
        stored, _ = put_version(
            stored, value, actor="n1#1", seen=EMPTY_CONTEXT, stamp_ms=1, expires_ms=expires_ms
        )
    return stored


def entry_of(stored: StoredObject, key: bytes = b"k") -> StoredEntry:
    content = encode_object(stored)
    return StoredEntry(0, key, Record(content, compute_digest(content)))


def updater(stored: StoredObject = EMPTY_OBJECT, actor: str = "n1#1") -> Updater:
    return Updater(stored, actor, 1, None)


@pytest.mark.parametrize(
    ("stored", "values", "expiry", "types"),
    [
        (siblings(b'a "b"\n'), (b'a "b"\n',), (), ()),
        (siblings(b""), (b"",), (), ()),
        (siblings(b"\xff", None, b"b"), (b"\xff", None, b"b"), (), ()),
        (siblings(b"a", expires_ms=LATER_MS), (b"a",), (LATER_MS,), ()),
        (siblings(b"a", b"b", expires_ms=LATER_MS), (b"a", b"b"), (LATER_MS,) * 2, ()),
        (
            updater(updater().increment(7).stored, "n2#1").increment(-2).stored,
            (b"5",),
            (),
            (ValueType.COUNTER,),
        ),
        (
            updater().add([b"\xff", b"a"], bytes_max=9).stored,
            (b"a", b"\xff"),
            (),
            (ValueType.SET,) * 2,
        ),
    ],
)
def test_load_reads_every_kind_of_record(
    stored: StoredObject, values: object, expiry: object, types: object
) -> None:
    unknown_fields: set[str] = set()
    record = parse_record(encode_line("é".encode(), stored), unknown_fields)
    assert record[:2] == ("é", values)
    assert (record.expires_ms, record.types, unknown_fields) == (expiry, types, set())


def test_preserved_records_of_one_incident_share_an_entry(tmp_path: Path) -> None:
    found = LostFound(tmp_path)
    store = open_engine(tmp_path / "n1", lost_found=found)
    for key, value in ((b"deleted", None), (b"a", b"1"), (b"b", b"2")):
        store.preserve([entry_of(siblings(value), key)], "why", may_be_last_copy=True)
        store.commit()
    store.close()
    [(path, note)] = found.entries()
    assert (note.node, note.reason, note.may_be_last_copy) == ("n1", "why", True)
    lines = (path / "saved.jsonl").read_bytes().splitlines()
    assert [json.loads(line)["key"] for line in lines] == ["a", "b"]


def test_a_record_is_not_dropped_if_it_cannot_be_preserved(tmp_path: Path) -> None:
    entry = entry_of(siblings(b"v"))
    store = open_engine(tmp_path / "n1", lost_found=LostFound(tmp_path))
    store.put(*entry)
    store.commit()
    LostFound(tmp_path).path.write_text("not a directory")
    store.drop(0, b"k")
    store.preserve([entry], "why", may_be_last_copy=False)
    with pytest.raises(StorageError, match=r"lost\+found"):
        store.commit()
    store.close()
    store = open_engine(tmp_path / "n1")
    assert store.get(0, b"k") == entry.record
    store.close()


@pytest.mark.parametrize(
    ("name", "note", "reason"),
    [
        ("n1.1", None, REMOVED_REASON),
        ("n1.1", "{", "note.json is unreadable"),
        ("20260131T120000Z-n1-12345678", None, "note.json is missing"),
    ],
)
def test_an_absent_note_differs_from_an_unreadable_one(
    tmp_path: Path, name: str, note: str | None, reason: str
) -> None:
    found = LostFound(tmp_path)
    (found.path / name).mkdir(parents=True)
    (found.path / name / "data.sqlite").touch()
    if note:
        (found.path / name / "note.json").write_text(note)
    [entry] = found.entries()
    assert (entry.note.reason, entry.note.is_problem) == (reason, True)


@pytest.mark.parametrize("is_other_disk", [False, True])
def test_a_directory_is_moved_with_its_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_other_disk: bool
) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.EXDEV, "Invalid cross-device link")

    (tmp_path / "n4").mkdir()
    (tmp_path / "n4" / "file").write_text("data")
    if is_other_disk:
        monkeypatch.setattr("os.rename", refuse)
        monkeypatch.setattr("kvctl_node.storage.disk.durable_file.rename", refuse)
    entry = LostFound(tmp_path).move([tmp_path / "n4"], "n4", "why", may_be_last_copy=True)
    assert (entry / "n4" / "file").read_text() == "data"
    assert not (tmp_path / "n4").exists()


def test_a_node_deletes_no_entry(tmp_path: Path) -> None:
    found = LostFound(tmp_path)
    old = found.add("n1", "why", may_be_last_copy=False)
    write_note(old, replace(found.entries()[0].note, at_ms=1))
    with closing(open_engine(tmp_path / "n1", lost_found=found)) as store:
        store.preserve([entry_of(siblings(b"v"))], "another incident", may_be_last_copy=False)
        store.commit()
    assert old.exists()


def test_a_stray_file_is_not_an_entry(tmp_path: Path) -> None:
    found = LostFound(tmp_path)
    entry = found.add("n1", "why", may_be_last_copy=False)
    (found.path / ".DS_Store").write_text("x")
    assert [path for path, _ in found.entries()] == [entry]


@pytest.mark.parametrize(("missing", "is_kept"), [(0, False), (1, True)])
def test_a_clean_check_does_not_cover_later_files(
    tmp_path: Path, missing: int, is_kept: bool
) -> None:
    found = LostFound(tmp_path)
    path = found.add_loss("n1", "why")
    lost_found.write_check(found.entries()[0], lost_found.Check(missing=missing))
    assert found.entries()[0].note.check
    (path / "00000001.sqlite").write_text("records")
    assert bool(found.entries()[0].note.check) is is_kept


@pytest.mark.ci
def test_a_file_is_copied_if_it_cannot_be_linked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.EXDEV, "Invalid cross-device link")

    (tmp_path / "table").write_text("data")
    entry = LostFound(tmp_path).add_loss("n1", "why")
    monkeypatch.setattr(Path, "hardlink_to", refuse)
    lost_found.link_into(entry, tmp_path / "table")
    assert (entry / "table").read_text() == "data"
