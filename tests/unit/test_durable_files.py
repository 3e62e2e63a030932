"""Tests that kvctl's own files and directories would survive a power failure."""

import errno
import os
import stat
import sys
from collections.abc import Callable
from pathlib import Path
from unittest.mock import MagicMock, Mock

import pytest

from kvctl.cluster.state.process_registry import Registry
from kvctl.engine.operator_events import ClusterStopped
from kvctl.errors import HomeError
from kvctl.gateway.settings import save_settings
from kvctl.paths import cluster_directory, make_private_directory, write_private_file
from kvctl.processes.operator_log import append_events
from kvctl.transfer.backup import write_backup
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.runtime.curve_keys import create_keys

pytestmark = pytest.mark.skipif(sys.platform == "darwin", reason="macOS does not use os.fsync")

CONFIG = ClusterConfig(nodes=(NodeSpec(name="n1"),), quorum=QuorumConfig(n=1, r=1, w=1), name="a")


def state_of(file: int | Path) -> object:
    """Return a file's size, or the entries of a directory other than those being deleted."""
    status = os.stat(file)  # noqa: PTH116 - it may be a descriptor
    if not stat.S_ISDIR(status.st_mode):
        return status.st_size
    return {entry.name: entry.inode() for entry in os.scandir(file) if entry.name[0] != "."}


def save_cluster(home: Path) -> None:
    directory = cluster_directory("a", home)
    make_private_directory(directory.path)
    directory.save(CONFIG)


CHANGES: dict[str, Callable[[Path], object]] = {
    "replace the configuration": save_cluster,
    "create nested directories": lambda home: make_private_directory(home / "b/c/d"),
    "create keys": lambda home: create_keys(home / "keys", ["n1"]),
    "delete settings": lambda home: save_settings(home / "clusters/a/version", None),
    "delete a cluster": lambda home: cluster_directory("a", home).remove(),
    "log an event": lambda home: append_events(home / "log.jsonl", [ClusterStopped()], at_ms=1),
    "back up": lambda home: write_backup(MagicMock(), "a", home / "backups/today", r=1),
}


@pytest.mark.parametrize("change", CHANGES)
def test_everything_that_changed_is_synced(
    change: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: dict[int, object] = {}
    monkeypatch.setattr(os, "fsync", lambda fd: synced.update({os.fstat(fd).st_ino: state_of(fd)}))
    save_cluster(tmp_path)
    CHANGES[change](tmp_path)
    for path in (tmp_path, *tmp_path.rglob("*")):
        assert synced.get(path.stat().st_ino, {}) == state_of(path), path


def test_only_an_unsupported_directory_sync_is_ignored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    results = [None, OSError(errno.EINVAL, "unsupported"), None, OSError(errno.EIO, "I/O error")]
    monkeypatch.setattr(os, "fsync", Mock(side_effect=results))
    write_private_file(tmp_path / "file", b"")
    with pytest.raises(HomeError, match="I/O error"):
        write_private_file(tmp_path / "file", b"")


def test_registry_transactions_are_synced(tmp_path: Path) -> None:
    with Registry(tmp_path)._open() as table:
        assert table.conn.select_one("PRAGMA synchronous") != (0,)
