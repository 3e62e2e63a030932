"""The cluster's `lost+found` directory, which receives everything that recovery discards.

Only the normal storage cycle (flush, compaction, GC, expiry and handoff) and an explicit request to
erase may destroy data. Recovery acts on a diagnosis, and a diagnosis can be wrong, so it sets data
aside instead. Each incident is an *entry*:

    CLUSTER_DIR/lost+found/20260131T120000Z-n1-XXXXXXXX/
        note.json       the node, the reason, and whether this may be the last copy
        check.json      what kvctl found when it last compared the records with the cluster
        saved.jsonl     the records that a node dropped, with their vector clocks
        records.jsonl   in an old entry, records without clocks, in the format of `kvctl load`
        ...             files and directories under their original names

The note is durable before anything else enters. It holds the node's inference, which a check of the
records overrides (`Note.state`). Both can be wrong, so an entry never expires, and only the user
deletes it. The nodes share the directory without a lock, because each writes only to its own
entries, and only kvctl writes a check.

Functions that write raise `OSError`.
"""

import errno
import os
import re
import shutil
import tempfile
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec
from msgspec.structs import replace

from kvctl_node.causality.dvvset import decode_object
from kvctl_node.config.node_layout import LOST_FOUND_FOLDER, LOST_FOUND_RECORDS
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.ports import StoredEntry
from kvctl_node.storage.disk import durable_file
from kvctl_node.storage.load_format import encode_line

NOTE_FILE = "note.json"
CHECK_FILE = "check.json"
SAVED_FILE = "saved.jsonl"
SPLIT_REASON = "it was removed while the cluster was split"
"""The stored reason that identifies a disk from the losing side of a split."""
REMOVED_REASON = "the disk of a force-removed node was moved to lost+found"
"""The reason for a directory that the user has moved from `removed`, and that has no note."""
_REMOVED_DISK_NAME = re.compile(r".+\.\d+")


class Check(msgspec.Struct, frozen=True):
    """The content of `check.json`."""

    missing: int = 0
    """The number of records that can be restored."""
    skipped: int = 0
    """The number of records that need a decision by the user."""
    unchecked: int = 0
    """The number of records whose replicas could not all be reached."""
    error: str = ""
    """Why the entry could not be checked in full."""
    is_complete: bool = False
    """Whether the entry's records are all that the node lost in this incident."""
    at_ms: int = 0
    saved_bytes: int = 0
    """The size of the entry's records. A clean check does not cover those that were added later."""
    proven: int | None = None
    """The number of unrestored records that this check or an earlier one found to be missing or in
    conflict, or absent after a later loss. Any other skipped record may simply have been deleted.
    None if the check did not record it."""

    @property
    def is_clean(self) -> bool:
        """Whether the cluster had every record, or had superseded it."""
        return not (self.missing or self.skipped or self.unchecked or self.error)

    @property
    def is_only_unverified(self) -> bool:
        """Whether the cluster lacks some records, but ordinary deletes can explain all of them."""
        return self.skipped > 0 and self.proven == 0 and not (self.unchecked or self.error)


class Note(msgspec.Struct, frozen=True, omit_defaults=True):
    """The content of `note.json`."""

    node: str
    reason: str
    """What happened, as a clause such as "data.sqlite was missing"."""
    may_be_last_copy: bool
    at_ms: int
    awaits_rebuild: bool = False
    """Whether the node's rebuild can still show that the other replicas have the data."""
    check: Check | None = None
    """The latest comparison with the cluster, which is stored in a file of its own."""

    @property
    def state(self) -> Literal["missing", "redundant", "unknown"]:
        """Whether the cluster lacks data because of this incident."""
        check = self.check or Check()
        if check.missing:
            return "missing"
        may_have_lost_unsaved_data = self.may_be_last_copy and not check.is_complete
        return "redundant" if check.is_clean and not may_have_lost_unsaved_data else "unknown"

    @property
    def is_loss(self) -> bool:
        """Whether there is evidence that the cluster lacks data that no rebuild will bring back."""
        is_beyond_rebuild = self.may_be_last_copy and not self.awaits_rebuild
        return self.state == "missing" or (is_beyond_rebuild and self.state == "unknown")

    @property
    def is_problem(self) -> bool:
        """Whether the user has to act. After a complete rebuild, a delete explains an absence."""
        if self.check and self.check.is_only_unverified:
            return self.may_be_last_copy
        return self.state != "redundant"

    @property
    def summary(self) -> str:
        """A clause that says whether data is missing."""
        if not self.is_problem:
            return "no data is known to be missing"
        if self.state == "missing":
            return "data is missing"
        if self.awaits_rebuild:
            return "data may be missing unless other replicas have it"
        return "data may be missing"


class Entry(NamedTuple):
    """A directory in `lost+found`."""

    path: Path
    note: Note

    @property
    def size_bytes(self) -> int:
        """The total size of the files that can be listed."""
        total = 0
        for folder, _, names in os.walk(self.path):
            for name in names:
                with suppress(OSError):
                    total += Path(folder, name).lstat().st_size
        return total

    def has_store(self) -> bool:
        """Return True if the entry holds database files or SSTables."""
        return any(self.path.rglob("*.sqlite*"))

    def dropped_records_file(self) -> Path | None:
        """Return the file in which a node saved the records that it dropped, if there is one."""
        if self.has_store():
            return None
        files = (self.path / SAVED_FILE, self.path / LOST_FOUND_RECORDS)
        # Unlike `Path.exists`, this does not raise an error if the entry is unreadable.
        return next((path for path in files if os.path.exists(path)), None)  # noqa: PTH110


class LostFound:
    """The `lost+found` directory of one cluster, which is created on first use."""

    def __init__(self, cluster_directory: Path) -> None:
        self.path = cluster_directory / LOST_FOUND_FOLDER
        self._record_entries: dict[tuple[str, str, bool], Path] = {}

    def add(
        self, node: str, reason: str, *, may_be_last_copy: bool, awaits_rebuild: bool = False
    ) -> Path:
        """Create an entry that holds only its note, and return its directory."""
        durable_file.make_directory(self.path)
        now = time.time()
        prefix = f"{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime(now))}-{node}-"
        entry = Path(tempfile.mkdtemp(prefix=prefix, dir=self.path))
        try:
            write_note(entry, Note(node, reason, may_be_last_copy, int(now * 1000), awaits_rebuild))
        except OSError:
            shutil.rmtree(entry, ignore_errors=True)
            raise
        durable_file.sync_directory(self.path)
        return entry

    def add_loss(self, node: str, reason: str) -> Path:
        """Create an entry for data that the node has lost, and will try to rebuild."""
        return self.add(node, reason, may_be_last_copy=True, awaits_rebuild=True)

    def move(
        self, paths: Iterable[Path], node: str, reason: str, *, may_be_last_copy: bool
    ) -> Path:
        """Move files or directories into a new entry, and return its directory."""
        entry = self.add(node, reason, may_be_last_copy=may_be_last_copy)
        for path in paths:
            move_into(entry, path)
        return entry

    def save_records(
        self, records: Iterable[StoredEntry], node: str, reason: str, *, may_be_last_copy: bool
    ) -> None:
        """Write and sync the records that have a value. Calls with one reason share an entry."""
        objects = [(key, decode_object(record.content)) for _, key, record in records]
        if all(stored.deleted for _, stored in objects):
            return
        incident = (node, reason, may_be_last_copy)
        entry = self._record_entries.get(incident)
        if entry is None or not entry.exists():
            entry = self.add(node, reason, may_be_last_copy=may_be_last_copy)
            self._record_entries[incident] = entry
        with (entry / SAVED_FILE).open("ab") as file:
            for key, stored in objects:
                file.write(encode_line(key, stored, with_object=True))
        durable_file.sync_file(entry / SAVED_FILE)
        durable_file.sync_directory(entry)

    def entries(self) -> list[Entry]:
        """Return the entries, oldest first. Raises `OSError` if they cannot be listed."""
        try:
            paths = sorted(self.path.iterdir())
        except FileNotFoundError:
            return []
        entries = [Entry(path, note) for path in paths if (note := _read_note(path))]
        return sorted(entries, key=lambda entry: entry.note.at_ms)

    def may_await_rebuild(self, node: str) -> bool:
        """Return True if the node has a loss that it has yet to rebuild, or if that is unknown."""
        try:
            return any(note.node == node and note.awaits_rebuild for _, note in self.entries())
        except OSError:
            return True


def write_note(entry: Path, note: Note) -> None:
    """Create or replace the note of an entry."""
    content = msgspec.json.encode(replace(note, check=None))
    durable_file.write_file(entry / NOTE_FILE, content + b"\n")


def write_check(entry: Entry, check: Check) -> None:
    """Record a comparison with the cluster, unless the entry has been deleted."""
    with suppress(FileNotFoundError):
        durable_file.write_file(entry.path / CHECK_FILE, msgspec.json.encode(check) + b"\n")


def saved_bytes(entry: Path) -> int:
    """Return the size of the files that hold an entry's records, or 0 if that is unknown."""
    try:
        files = (*entry.glob(SAVED_FILE), *entry.rglob("*.sqlite*"))
        return sum(path.stat().st_size for path in files)
    except OSError:
        return 0


def move_into(entry: Path, path: Path) -> None:
    """Rename a file or directory into an entry, or copy it first if it is on another disk."""
    try:
        durable_file.rename(path, entry / path.name)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        shutil.move(path, entry / path.name, copy_function=copy_durably)


def link_into(entry: Path, path: Path) -> None:
    """Add an immutable file to an entry before it is unlinked, unless it is missing."""
    target = entry / path.name
    target.unlink(missing_ok=True)
    try:
        target.hardlink_to(path)
    except FileNotFoundError:
        return
    except OSError:  # The entry is on another disk, or on one without hard links.
        copy_durably(path, target)
    durable_file.sync_directory(entry)


def copy_durably(source: Path | str, target: Path | str) -> None:
    """Copy a file and sync the copy. SQLite must not have `source` locked in this process."""
    shutil.copyfile(source, target)
    durable_file.sync_file(Path(target))
    durable_file.sync_directory(Path(target).parent)


def _read_note(entry: Path) -> Note | None:
    """Return an entry's note or a cautious substitute, or None if there is nothing in the entry."""
    try:
        note = msgspec.json.decode((entry / NOTE_FILE).read_bytes(), type=Note)
    except NotADirectoryError:
        return None  # This is a stray file, such as `.DS_Store`.
    except (OSError, *DECODE_ERRORS) as error:
        with suppress(OSError):  # It may be in the middle of being created or deleted.
            if not entry.exists() or all(path.name.startswith(".") for path in entry.iterdir()):
                return None
        if not isinstance(error, FileNotFoundError):
            reason = f"{NOTE_FILE} is unreadable"
        elif _REMOVED_DISK_NAME.fullmatch(entry.name):
            reason = REMOVED_REASON
        else:
            reason = f"{NOTE_FILE} is missing"
        note = Note(node="", reason=reason, may_be_last_copy=True, at_ms=0)
    return replace(note, check=_read_check(entry))


def _read_check(entry: Path) -> Check | None:
    try:
        check = msgspec.json.decode((entry / CHECK_FILE).read_bytes(), type=Check)
        return None if check.is_clean and check.saved_bytes != saved_bytes(entry) else check
    except FileNotFoundError:
        return None
    except (OSError, *DECODE_ERRORS):
        return Check(error=f"{CHECK_FILE} is unreadable")
