"""Tests that the commit marker detects a stale data directory but not a normal restart."""

import os
import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.errors import DataDirectoryError, DirectoryGoneError
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.storage.disk import commit_marker
from kvctl_node.storage.disk.commit_marker import MARKER_FILE, CommitMarker
from kvctl_node.storage.offline_identity import read_offline_identity
from tests.unit.node.storage.stores import fill, open_engine

WAL = DATABASE_FILE + "-wal"
FRAME_HEAD_BYTES = 24
TOLERANCE_NS = 20_000_000
HOUR_NS = 3_600_000_000_000


@pytest.fixture(autouse=True)
def _small_tolerance(monkeypatch: pytest.MonkeyPatch) -> None:
    """Scale the tolerance down, because tests act in milliseconds where a person takes seconds."""
    monkeypatch.setattr(commit_marker, "_TOLERANCE_NS", TOLERANCE_NS)


def wait_past_tolerance(directory: Path) -> None:
    """Wait until the file system's clock has advanced by more than the tolerance."""
    probe = directory / "clock"
    probe.touch()
    began_ns = probe.stat().st_ctime_ns
    while probe.stat().st_ctime_ns < began_ns + 2 * TOLERANCE_NS:
        probe.touch()
    probe.unlink()


def stale_reason(directory: Path, *, commits: bool = True) -> RebuildReason | None:
    """Open and cleanly close the store; return why the disk is stale, or None."""
    with closing(open_engine(directory)) as engine:
        if commits:
            engine.set_metadata("generation", os.urandom(4))
            engine.commit()
        return engine.stale_disk_reason


def fits_power_failure(directory: Path) -> bool:
    with closing(open_engine(directory)) as engine:
        assert engine.stale_disk_reason
        return engine.fits_power_failure


def simulate_kill(directory: Path, *, checkpointed: bool = False) -> Path:
    """Commit ten turns, leave the directory as `kill -9` would, and return it."""
    engine = open_engine(directory)
    fill(engine, range(10))
    if checkpointed:
        engine.database.checkpoint()
    image = directory.with_name("image")
    image.mkdir()
    for name in (DATABASE_FILE, WAL):
        shutil.copy2(directory / name, image)
    engine.close()
    for path in image.iterdir():
        path.replace(directory / path.name)
    return directory


def flip_bit(path: Path, offset: int) -> None:
    data = bytearray(path.read_bytes())
    data[offset] ^= 4
    with path.open("r+b") as file:
        file.write(data)


def test_stopped_or_killed_directory_is_not_stale(tmp_path: Path) -> None:
    assert [stale_reason(tmp_path / "n1") for _ in range(3)] == [None] * 3
    assert stale_reason(simulate_kill(tmp_path / "n1")) is None
    (tmp_path / "n1").rename(tmp_path / "elsewhere")
    assert stale_reason(tmp_path / "elsewhere") is None, "moving the directory is harmless"


@pytest.mark.parametrize(
    "damage",
    [
        lambda wal: flip_bit(wal, wal.stat().st_size // 2),
        lambda wal: flip_bit(wal, -100),
        lambda wal: os.truncate(wal, wal.stat().st_size - 4096 - FRAME_HEAD_BYTES),
        lambda wal: os.truncate(wal, 0),
        Path.unlink,
        lambda wal: flip_bit(wal, 18),
    ],
    ids=["bit", "bit of the last frame", "frame", "all", "file", "header"],
)
def test_truncated_commit_log_is_detected(tmp_path: Path, damage: Callable[[Path], None]) -> None:
    directory = simulate_kill(tmp_path / "n1")
    damage(directory / WAL)
    assert stale_reason(directory, commits=False) == RebuildReason.LOG_TRUNCATED
    assert stale_reason(directory) == RebuildReason.LOG_TRUNCATED
    wait_past_tolerance(tmp_path)
    assert stale_reason(directory) is None


@pytest.mark.parametrize("page_bytes", [0, 2000, 4096])
def test_kill_during_commit_does_not_mark_disk_stale(tmp_path: Path, page_bytes: int) -> None:
    """The last WAL frame has its header, but its page is missing, partial or outdated."""
    wal = simulate_kill(tmp_path / "n1") / WAL
    last_frame = wal.read_bytes()[-FRAME_HEAD_BYTES - 4096 :]
    with wal.open("ab") as file:
        file.write(last_frame[: FRAME_HEAD_BYTES + page_bytes])
    assert stale_reason(tmp_path / "n1") is None


def test_corruption_in_checkpointed_frames_is_detected(tmp_path: Path) -> None:
    """Corruption in WAL frames that were already checkpointed must be detected.

    Replaying the frames before the corruption would overwrite newer pages with older ones.
    """
    directory = simulate_kill(tmp_path / "n1", checkpointed=True)
    flip_bit(directory / WAL, -100)
    assert stale_reason(directory) == RebuildReason.LOG_TRUNCATED


def test_offline_identity_read_does_not_hide_corruption(tmp_path: Path) -> None:
    directory = simulate_kill(tmp_path / "n1", checkpointed=True)
    flip_bit(directory / WAL, -3 * (FRAME_HEAD_BYTES + 4096) - 100)
    files = set(directory.iterdir())
    assert read_offline_identity(directory) is not None
    assert set(directory.iterdir()) == files
    assert stale_reason(directory) == RebuildReason.LOG_TRUNCATED


def test_lost_metadata_only_commit_is_detected(tmp_path: Path) -> None:
    directory = tmp_path / "n1"
    stale_reason(directory)
    shutil.copy2(directory / DATABASE_FILE, tmp_path)
    stale_reason(directory)
    (tmp_path / DATABASE_FILE).replace(directory / DATABASE_FILE)
    assert stale_reason(directory) == RebuildReason.LOG_TRUNCATED


def test_marker_that_is_older_than_its_ctime_fits_a_power_failure(tmp_path: Path) -> None:
    stale_reason(tmp_path)
    content = (tmp_path / MARKER_FILE).read_bytes()
    wait_past_tolerance(tmp_path)
    stale_reason(tmp_path)
    (tmp_path / MARKER_FILE).write_bytes(content)
    assert fits_power_failure(tmp_path)


def test_marker_from_before_a_clean_stop_does_not_fit_a_power_failure(tmp_path: Path) -> None:
    with closing(open_engine(tmp_path)) as engine:
        fill(engine, range(1))
        content = (tmp_path / MARKER_FILE).read_bytes()
        wait_past_tolerance(tmp_path)
        engine.commit_marker.seal()
    (tmp_path / MARKER_FILE).write_bytes(content)
    assert not fits_power_failure(tmp_path)


@pytest.mark.parametrize("is_synced", [False, True])
def test_power_failure_explains_only_the_loss_of_unsynced_commits(tmp_path, is_synced) -> None:
    directory = tmp_path / "n1"
    stale_reason(directory)
    shutil.copy2(directory / DATABASE_FILE, tmp_path)
    with closing(open_engine(directory)) as engine:
        if is_synced:
            engine.sync()
        fill(engine, range(3))
    (tmp_path / DATABASE_FILE).replace(directory / DATABASE_FILE)
    assert fits_power_failure(directory) is not is_synced


def copy_back(node: Path, backup: Path) -> None:
    shutil.copytree(node, backup, copy_function=shutil.copy2)
    shutil.rmtree(node)
    shutil.copytree(backup, node, copy_function=shutil.copy2)


def move_into_place(node: Path, backup: Path) -> None:
    shutil.copytree(node, backup, copy_function=shutil.copy2)
    node.rename(node.with_name("aside"))
    backup.rename(node)


def overwrite(node: Path, backup: Path) -> None:
    shutil.copytree(node, backup)
    shutil.copytree(backup, node, copy_function=shutil.copyfile, dirs_exist_ok=True)


def unpack(node: Path, backup: Path) -> None:
    archive = shutil.make_archive(str(backup), "tar", node.parent, node.name)
    shutil.rmtree(node)
    shutil.unpack_archive(archive, node.parent)


@pytest.mark.parametrize("put_back", [copy_back, move_into_place, overwrite, unpack])
def test_restored_backup_is_reported_as_copy_until_next_commit(
    tmp_path: Path, put_back: Callable[[Path, Path], None]
) -> None:
    node = tmp_path / "n1"
    stale_reason(node)
    wait_past_tolerance(tmp_path)
    put_back(node, tmp_path / "backup")
    assert not fits_power_failure(node)
    assert stale_reason(node, commits=False) == RebuildReason.OLD_COPY
    assert stale_reason(node) == RebuildReason.OLD_COPY
    assert stale_reason(node) is None


@pytest.mark.parametrize("in_place", [False, True], ids=["renamed into place", "in place"])
def test_backup_restored_without_unchanged_files_is_detected_as_copy(
    tmp_path: Path, in_place: bool
) -> None:
    """A restored backup must be detected even if the restore skipped unchanged files.

    By default, rsync skips files whose size and modification time are equal.
    """
    node, backup = tmp_path / "n1", tmp_path / "backup"
    stale_reason(node)
    shutil.copytree(node, backup, copy_function=shutil.copy2)
    stale_reason(node)
    wait_past_tolerance(tmp_path)
    for path in (path for path in backup.rglob("*") if path.is_file()):
        target = node / path.relative_to(backup)
        before, after = path.stat(), target.stat()
        if (before.st_size, before.st_mtime_ns) != (after.st_size, after.st_mtime_ns):
            if not in_place:
                target.unlink()
            shutil.copy2(path, target)
    assert not fits_power_failure(node)
    assert stale_reason(node) == RebuildReason.OLD_COPY


@pytest.mark.parametrize(
    ("name", "damage", "why"),
    [
        (MARKER_FILE, Path.unlink, RebuildReason.MARKER_MISSING),
        (MARKER_FILE, lambda mark: flip_bit(mark, 9), RebuildReason.MARKER_MISSING),
        (MARKER_FILE, lambda mark: os.truncate(mark, 0), RebuildReason.MARKER_MISSING),
        (DATABASE_FILE, Path.unlink, RebuildReason.LOG_TRUNCATED),
    ],
)
def test_missing_marker_or_database_marks_disk_stale(
    tmp_path: Path, name: str, damage: Callable[[Path], None], why: str
) -> None:
    stale_reason(tmp_path)
    damage(tmp_path / name)
    assert stale_reason(tmp_path) == why
    wait_past_tolerance(tmp_path)
    assert stale_reason(tmp_path) is None


def test_clock_behind_file_system_does_not_mark_disk_stale(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_ns = commit_marker.time.time_ns
    marker = CommitMarker.open(tmp_path)
    marker.write(1)
    monkeypatch.setattr(commit_marker.time, "time_ns", lambda: now_ns() - HOUR_NS)
    marker.write(2)
    marker.write(3)
    marker.close()
    for _ in range(2):
        marker = CommitMarker.open(tmp_path)
        assert marker.stale_reason(marker.inode, 3) is None
        marker.write(3)
        marker.close()


def test_unwritable_marker_raises_data_directory_error(tmp_path: Path) -> None:
    (tmp_path / MARKER_FILE).mkdir()
    with pytest.raises(DataDirectoryError, match=MARKER_FILE):
        stale_reason(tmp_path)


def test_moved_replaced_or_removed_directory_is_detected(tmp_path: Path) -> None:
    directory = tmp_path / "n1"
    directory.mkdir()
    marker = CommitMarker.open(directory)
    marker.check_in_place()
    directory.rename(tmp_path / "elsewhere")
    with pytest.raises(DirectoryGoneError, match=r"n1 was moved"):
        marker.check_in_place()
    marker.write(1)  # A write still succeeds, because the moved files keep their data.
    shutil.copytree(tmp_path / "elsewhere", directory)
    with pytest.raises(DirectoryGoneError, match=r"n1 was replaced"):
        marker.check_in_place()
    shutil.rmtree(directory)
    shutil.rmtree(tmp_path / "elsewhere")
    for operation in (lambda: marker.write(2), marker.check_in_place):
        with pytest.raises(DirectoryGoneError, match=r"n1 was removed"):
            operation()
    marker.close()


def test_a_moved_directory_is_not_taken_for_a_full_disk(tmp_path: Path) -> None:
    engine = open_engine(tmp_path / "n1")
    (tmp_path / "n1").rename(tmp_path / "moved")
    with pytest.raises(DirectoryGoneError, match="moved"):
        engine.maintain()
    engine.close()
