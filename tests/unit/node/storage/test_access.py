"""Tests of the permissions that a node needs before it starts."""

import os
from pathlib import Path

import pytest

from kvctl_node.errors import DataDirectoryError
from kvctl_node.storage.disk.access import check_access


def test_the_parent_must_be_writable_only_to_create_the_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "n1").mkdir()
    monkeypatch.setattr(os, "access", lambda path, mode: path != tmp_path or not mode & os.W_OK)
    check_access(tmp_path / "n1")
    with pytest.raises(DataDirectoryError):
        check_access(tmp_path / "n2")
