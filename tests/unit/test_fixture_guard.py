"""Tests of the guard that keeps a test with a cluster fixture away from the everyday home."""

import os
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import psutil
import pytest

import kvctl
from kvctl.extensions.pytest_plugin import guard
from kvctl.paths import cluster_directory, fixture_guard
from kvctl.paths.guard_files import guard_file, read_ancestor_guard
from kvctl_node.errors import InvalidRequestError

URL = "cassandra://app:secret@127.0.0.1:1/shop"


@pytest.fixture
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory of the guards' files, in which this process counts as its own ancestor."""
    directory = tmp_path / "guards"
    monkeypatch.setattr(guard, "guard_directory", lambda: directory)
    monkeypatch.setattr(psutil.Process, "parents", lambda _: [SimpleNamespace(pid=os.getpid())])
    return directory


@pytest.mark.usefixtures("files")
def test_each_home_that_fewer_variables_would_select_is_guarded(tmp_path: Path) -> None:
    variables = {name: str(tmp_path / name) for name in ("KVCTL_HOME", "XDG_STATE_HOME", "HOME")}
    (tmp_path / "link").symlink_to(tmp_path / "KVCTL_HOME")
    with guard.enforce(guard.everyday_guard([variables]), [(tmp_path / "KVCTL_HOME", "own")]):
        for kept in (
            variables,
            {"KVCTL_HOME": str(tmp_path / "link")},
            {name: variables[name] for name in ("XDG_STATE_HOME", "HOME")},
            {"HOME": variables["HOME"]},
        ):
            with (
                mock.patch.dict(os.environ, kept, clear=True),
                pytest.raises(InvalidRequestError, match="everyday home"),
            ):
                cluster_directory("shop")
        with mock.patch.dict(os.environ, variables):
            assert cluster_directory("own").home == tmp_path / "KVCTL_HOME"
    assert fixture_guard.active is None


def test_an_inherited_url_is_guarded_without_revealing_its_password(files: Path) -> None:
    with (
        guard.enforce(guard.everyday_guard([{"KVCTL_CLUSTER": URL}]), []),
        mock.patch.dict(os.environ, KVCTL_CLUSTER=URL),
    ):
        with pytest.raises(InvalidRequestError, match="everyday cluster") as raised:
            kvctl.connect()
        [file] = files.iterdir()
        assert "secret" not in f"{raised.value} {file.read_text()}"
        assert not fixture_guard.active.forbids(fixture_guard.Location(f"{URL}_test", ""))


def test_only_the_file_of_a_running_test_counts(files: Path) -> None:
    files.mkdir(0o700)
    (files / f"{os.getpid()}-killed").write_text("stale")
    (files / f"{2**30}-killed").write_text("stale")
    assert read_ancestor_guard(files) is None
    with guard_file(files, "current"), guard_file(files, "current"):
        assert read_ancestor_guard(files) == "current"
    assert [path.name for path in files.iterdir()] == [f"{os.getpid()}-killed"]


def test_a_directory_that_others_can_write_is_not_used(files: Path) -> None:
    files.mkdir()
    files.chmod(0o777)
    with pytest.warns(pytest.PytestWarning), guard.enforce(guard.everyday_guard([]), []):
        assert (fixture_guard.active is not None, [*files.iterdir()]) == (True, [])
