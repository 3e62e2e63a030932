"""Tests that the send marker vouches only for a killed process whose commits are all on disk."""

import errno
import os
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl_node.errors import StorageError
from kvctl_node.runtime import send_marker
from kvctl_node.runtime.send_marker import SendMarker, marker_directory, remove_orphaned_markers
from kvctl_node.runtime.transport import unix_sockets


@pytest.fixture(params=["Linux", "macOS"])
def node_dir(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Path:
    memory = tmp_path / "shm"
    monkeypatch.setattr(send_marker, "MEMORY_DIRECTORY", memory)
    monkeypatch.setattr(unix_sockets, "PARENT_DIRECTORY", tmp_path)
    if request.param == "Linux":
        memory.mkdir()
    assert marker_directory().parent == (memory if memory.exists() else tmp_path)
    (tmp_path / "n1").mkdir()
    return tmp_path / "n1"


@pytest.fixture
def marker(node_dir: Path) -> Iterator[SendMarker]:
    """The marker of a process that has sent the writes of commit 5."""
    marker = SendMarker(node_dir)
    marker.create("5eed")
    marker.write(5)
    yield marker
    marker.remove()


@pytest.mark.usefixtures("marker")
def test_a_kill_is_proved_only_if_the_log_has_the_last_sent_commit(node_dir: Path) -> None:
    found = [SendMarker(node_dir).find_killed_process(sequence) for sequence in (4, 5, 6)]
    assert found == [None, "5eed", "5eed"]
    assert SendMarker(node_dir.with_name("n2")).find_killed_process(5) is None


@pytest.mark.usefixtures("marker")
def test_the_next_process_replaces_the_marker(node_dir: Path) -> None:
    successor = SendMarker(node_dir)
    successor.create("b")
    assert SendMarker(node_dir).find_killed_process(0) == "b"
    successor.remove()
    assert SendMarker(node_dir).find_killed_process(5) is None


def test_a_node_runs_without_a_marker_that_it_cannot_create(
    node_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    marker = SendMarker(node_dir)
    with monkeypatch.context() as patch:
        patch.setattr(os, "write", Mock(side_effect=OSError(errno.ENOSPC, "full")))
        marker.create("5eed")
    marker.write(5)
    assert not any(marker_directory().iterdir())


def test_a_marker_that_cannot_be_updated_stops_the_node(
    marker: SendMarker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "pwrite", Mock(side_effect=OSError(errno.ENOSPC, "full")))
    with pytest.raises(StorageError, match="full"):
        marker.write(6)


@pytest.mark.usefixtures("marker")
def test_a_directory_that_others_can_write_is_not_used(node_dir: Path) -> None:
    marker_directory().chmod(0o777)
    assert SendMarker(node_dir).find_killed_process(5) is None
    other = SendMarker(node_dir.with_name("n2"))
    other.create("b")
    other.write(1)
    assert len(list(marker_directory().iterdir())) == 1


@pytest.mark.usefixtures("marker")
def test_a_marker_is_cleaned_up_once_its_data_directory_is_gone(node_dir: Path) -> None:
    remove_orphaned_markers()
    assert SendMarker(node_dir).find_killed_process(5) == "5eed"
    node_dir.rmdir()
    remove_orphaned_markers()
    assert not any(marker_directory().iterdir())
