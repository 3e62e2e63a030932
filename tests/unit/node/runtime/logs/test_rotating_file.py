"""Tests that rotating files stay bounded, keep lines intact and drop only the oldest file."""

import errno
import os
from pathlib import Path
from unittest import mock

import pytest

from kvctl_node.runtime.logs.rotating_file import RotatingFile


def test_files_rotate_at_size_limit_and_oldest_are_deleted(tmp_path: Path) -> None:
    path = tmp_path / "log"
    file = RotatingFile(path, bytes_max=30, files_kept=2)
    for number in range(10):
        file.append(b"line %04d\n" % number)  # Each line has ten bytes, so three fit in a file.
    file.close()
    assert sorted(entry.name for entry in tmp_path.iterdir()) == ["log", "log.1", "log.2"]
    assert path.read_bytes() == b"line 0009\n"
    assert (tmp_path / "log.1").read_bytes() == b"line 0006\nline 0007\nline 0008\n"
    assert (tmp_path / "log.2").read_bytes() == b"line 0003\nline 0004\nline 0005\n"


def test_reopened_file_appends_and_counts_existing_bytes(tmp_path: Path) -> None:
    path = tmp_path / "log"
    for text in (b"one\n", b"two\n", b"much too long\n", b"three\n"):
        file = RotatingFile(path, bytes_max=8, files_kept=2)
        file.append(text)
        file.close()
    assert path.read_bytes() == b"three\n"
    assert (tmp_path / "log.1").read_bytes() == b"much too long\n"
    assert (tmp_path / "log.2").read_bytes() == b"one\ntwo\n"


@pytest.mark.parametrize("reopened", [False, True])
def test_line_after_torn_write_starts_on_new_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, reopened: bool
) -> None:
    path = tmp_path / "log"
    file = RotatingFile(path, bytes_max=1000, files_kept=1)
    write = os.write
    room = [3]

    def full_disk(descriptor: int, data: bytes) -> int:
        if not room[0]:
            raise OSError(errno.ENOSPC, "No space left on device")
        written = write(descriptor, bytes(data)[: room[0]])
        room[0] -= written
        return written

    monkeypatch.setattr(os, "write", full_disk)
    with pytest.raises(OSError, match="No space"):
        file.append(b"torn line\n")
    assert path.read_bytes() == b"tor"
    room[0] = 1000
    if reopened:
        file.close()
        file = RotatingFile(path, bytes_max=1000, files_kept=1)
    file.append(b"whole line\n")
    file.close()
    assert path.read_bytes() == b"tor\nwhole line\n"


@pytest.mark.parametrize("was_removed", [False, True])
def test_rotation_resumes_after_disk_full(tmp_path: Path, was_removed: bool) -> None:
    """The disk is too full to create a file, and the operator may delete the log to free space."""
    path = tmp_path / "log"
    file = RotatingFile(path, bytes_max=4, files_kept=2)
    file.append(b"one\n")
    if was_removed:
        path.unlink()
    with mock.patch("os.open", side_effect=OSError(errno.ENOSPC, "No space left on device")):
        for _ in range(3):
            file.append_if_possible(b"two\n")
    file.append(b"six\n")
    file.close()
    kept = {} if was_removed else {"log.1": b"one\n"}
    assert {entry.name: entry.read_bytes() for entry in tmp_path.iterdir()} == {
        "log": b"six\n",
        **kept,
    }
