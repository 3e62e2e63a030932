"""Tests for upgrading an earlier release's data before the nodes start. No processes run here."""

import sqlite3
from pathlib import Path

import pytest

from kvctl.cluster.lifecycle import upgrade
from kvctl.cluster.lifecycle.upgrade import upgrade_data, with_origin
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.caller import Caller
from kvctl.errors import CopiedClusterError, NodeStartError
from kvctl.paths import ClusterDirectory
from kvctl_node.storage.metadata import metadata_checksum
from kvctl_node.storage.migrations import FORMAT_VERSION
from kvctl_node.storage.migrations.runner import read_format_version
from tests.old_formats.stores import unpack

NODES = ("n1", "n2", "n3", "n4")


@pytest.fixture
def directory(tmp_path: Path) -> ClusterDirectory:
    """A 0.1.0 cluster. Unpacking gave its files new timestamps, so it looks like a copy."""
    return ClusterDirectory(unpack(4, tmp_path) / "clusters" / "shop")


def mark_as_original(directory: ClusterDirectory) -> None:
    """Record the current disk markers in each database, so the nodes do not look copied."""
    for name in NODES:
        node_directory = directory.node(name)
        marker = str((node_directory / "disk.mark").stat().st_ctime_ns).encode()
        with sqlite3.connect(node_directory / "data.sqlite") as database:
            row = (marker, metadata_checksum("disk_mark", marker))
            database.execute(
                "UPDATE metadata SET (value, checksum) = (?, ?) WHERE name = 'disk_mark'", row
            )
        database.close()


def locked_state(directory: ClusterDirectory, messages: list[str]) -> LockedState:
    return LockedState(directory, directory.load_copy(), Caller(notify=messages.append))


def test_long_upgrade_reports_progress(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    mark_as_original(directory)
    monkeypatch.setattr(upgrade, "PROGRESS_INTERVAL_S", 0.0)
    messages: list[str] = []
    upgrade_data(locked_state(directory, messages), NODES)
    *progress, last = messages
    percentages = [int(line.split()[-1].removesuffix("%")) for line in progress]
    assert progress[0].startswith(f"upgrading data to storage format {FORMAT_VERSION}: ")
    assert percentages == sorted(percentages)
    assert percentages[0] < 10
    assert percentages[-1] > 50
    assert last == f"upgraded the data on n1, n2, n3, n4 from storage format 4 to {FORMAT_VERSION}"
    assert not list(directory.path.rglob("*-shm"))


def test_copied_cluster_is_distinguished_from_the_original(directory: ClusterDirectory) -> None:
    config = directory.load()
    assert directory.is_copy(with_origin(directory, config))
    with pytest.raises(CopiedClusterError):
        upgrade_data(locked_state(directory, []), NODES)
    mark_as_original(directory)
    assert not directory.is_copy(with_origin(directory, config))


def test_origin_is_recorded_even_if_the_configuration_was_saved_first(
    directory: ClusterDirectory,
) -> None:
    mark_as_original(directory)
    directory.save(directory.load())
    assert not directory.load().made_at
    upgrade_data(locked_state(directory, []), NODES)
    assert directory.load().made_at == str(directory.current_origin())


def test_corrupt_node_is_reported_with_a_recovery_hint(directory: ClusterDirectory) -> None:
    mark_as_original(directory)
    with sqlite3.connect(directory.node("n1") / "data.sqlite") as database:
        database.execute("UPDATE log SET checksum = checksum + 1")
    database.close()
    with pytest.raises(NodeStartError, match="cannot upgrade the data on n1") as caught:
        upgrade_data(locked_state(directory, []), NODES)
    assert "kvctl -c shop salvage n1" in caught.value.hint
    assert read_format_version(directory.node("n1")) == 4
