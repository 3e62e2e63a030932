"""Tests for locating the kvctl home, selecting a cluster, and reading cluster directories."""

import pwd
import re
import stat
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import msgspec
import pytest

from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.caller import Caller
from kvctl.errors import ClusterNotFoundError, HomeError, NewerFormatError
from kvctl.paths import (
    FORMAT_VERSION,
    ClusterDirectory,
    choose_cluster,
    cluster_directory,
    cluster_names,
    home_directory,
    open_cluster,
)
from kvctl_node import VERSION
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import ConfigError
from kvctl_node.storage import migrations
from tests.support.unprivileged import file_permissions_enforced

CONFIG = ClusterConfig(nodes=(NodeSpec(name="n1"),), quorum=QuorumConfig(n=1, r=1, w=1), name="a")


def make_cluster(home: Path, name: str) -> ClusterDirectory:
    directory = cluster_directory(name, home)
    directory.path.mkdir(parents=True)
    directory.write_format()
    directory.save(CONFIG)
    return directory


@pytest.fixture(autouse=True)
def no_cluster_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KVCTL_CLUSTER", raising=False)


def test_kvctl_home_overrides_the_default_home(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KVCTL_HOME", "/somewhere/else")
    assert home_directory() == Path("/somewhere/else")
    monkeypatch.delenv("KVCTL_HOME")
    assert home_directory().name == "kvctl"


@pytest.mark.parametrize(
    ("environment", "named"),
    [
        ({}, "no home directory"),
        ({"HOME": "relative"}, "no home directory"),
        ({"HOME": "/somewhere", "XDG_STATE_HOME": "relative/state"}, "relative/state"),
        ({"KVCTL_HOME": "~nobody-of-this-name/kvctl"}, "nobody-of-this-name"),
    ],
)
def test_unresolvable_home_is_rejected_with_a_hint(
    monkeypatch: pytest.MonkeyPatch, environment: dict[str, str], named: str
) -> None:
    for name in ("KVCTL_HOME", "XDG_STATE_HOME", "HOME"):
        monkeypatch.delenv(name, raising=False)
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(pwd, "getpwuid", Mock(side_effect=KeyError))
    with pytest.raises(HomeError, match=named) as caught:
        home_directory()
    assert "KVCTL_HOME" in caught.value.message + caught.value.hint


def test_xdg_state_home_works_for_a_user_without_a_home(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KVCTL_HOME", raising=False)
    monkeypatch.delenv("HOME", raising=False)
    monkeypatch.setattr(pwd, "getpwuid", Mock(side_effect=KeyError))
    monkeypatch.setenv("XDG_STATE_HOME", "/somewhere")
    assert home_directory().is_absolute()


@pytest.mark.parametrize(
    ("there", "environment", "asked", "meant"),
    [
        ([], "", None, "default"),
        (["shop"], "", None, "shop"),
        (["shop", "lab", "default"], "", None, "default"),
        (["shop"], "lab", None, "lab"),
        (["shop"], "lab", "mine", "mine"),
    ],
)
def test_cluster_precedence_is_name_environment_only_cluster_default(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    there: list[str],
    environment: str,
    asked: str | None,
    meant: str,
) -> None:
    for name in there:
        make_cluster(tmp_path, name)
    if environment:
        monkeypatch.setenv("KVCTL_CLUSTER", environment)
    assert choose_cluster(asked, tmp_path) == meant


def test_ambiguous_or_empty_cluster_name_is_rejected(tmp_path: Path) -> None:
    make_cluster(tmp_path, "shop")
    with pytest.raises(ConfigError, match="cluster name is empty"):
        choose_cluster("", tmp_path)
    make_cluster(tmp_path, "lab")
    with pytest.raises(ClusterNotFoundError, match="lab, shop"):
        choose_cluster(None, tmp_path)


def test_directory_without_cluster_json_is_not_a_cluster(tmp_path: Path) -> None:
    make_cluster(tmp_path, "shop").config_path.unlink()
    assert cluster_names(tmp_path) == []
    with pytest.raises(ClusterNotFoundError):
        open_cluster("shop", tmp_path)


def test_saved_configuration_round_trips_and_is_private(tmp_path: Path) -> None:
    directory = make_cluster(tmp_path, "a")
    assert directory.load() == CONFIG
    assert stat.S_IMODE(directory.config_path.stat().st_mode) == 0o600
    assert [path.name for path in directory.path.iterdir() if path.name.startswith(".")] == []


@pytest.mark.parametrize("name", ["", "..", "../x", "A", "-a", "a/b", "a" * 33, "a\n"])
def test_name_that_could_escape_the_home_is_rejected(tmp_path: Path, name: str) -> None:
    with pytest.raises(ConfigError, match="invalid cluster name"):
        cluster_directory(name, tmp_path)


@pytest.mark.parametrize("is_other_format", [True, False])
def test_cluster_from_a_newer_release_is_rejected_with_its_version(
    tmp_path: Path, is_other_format: bool
) -> None:
    directory = make_cluster(tmp_path, "a")
    directory.version_path.write_text("99.1.0\n")
    directory.config_path.write_text('{"from": "the future"}')
    if is_other_format:
        directory.format_path.write_text(f"{FORMAT_VERSION + 1}\n")
    with pytest.raises(NewerFormatError) as caught:
        directory.load()
    assert caught.value.message == (
        f"cluster 'a' was written by kvctl 99.1.0 and cannot be opened by {VERSION}"
    )
    assert caught.value.hint.startswith("upgrade to kvctl 99.1.0 or later")


@pytest.mark.parametrize(
    ("file", "content", "error", "words"),
    [
        ("cluster.json", '{"from": "the future"}', ConfigError, "from"),
        ("cluster.json", "{", ConfigError, r"cluster\.json"),
        ("format", "one", HomeError, "valid format version"),
    ],
)
def test_corruption_is_not_mistaken_for_a_newer_release_or_a_missing_cluster(
    tmp_path: Path, file: str, content: str, error: type[Exception], words: str
) -> None:
    directory = make_cluster(tmp_path, "a")
    (directory.path / file).write_text(content)
    with pytest.raises(error, match=words):
        directory.load()
    assert cluster_names(tmp_path) == ["a"]


def test_new_cluster_is_marked_with_the_data_format(tmp_path: Path) -> None:
    """kvctl 0.4.0 and earlier open a cluster unless its format is higher than 2."""
    assert int(make_cluster(tmp_path, "a").format_path.read_text()) == migrations.FORMAT_VERSION > 3


def test_cluster_without_a_recorded_origin_is_marked_too(tmp_path: Path) -> None:
    directory = make_cluster(tmp_path, "a")
    directory.format_path.write_text("1\n")
    assert directory.save(CONFIG).made_at == ""
    assert directory.format_path.read_text() == f"{FORMAT_VERSION}\n"


def test_saving_never_lowers_the_format(tmp_path: Path) -> None:
    directory = make_cluster(tmp_path, "a")
    directory.format_path.write_text("99\n")
    directory.save(CONFIG)
    assert directory.format_path.read_text() == "99\n"


@pytest.mark.parametrize(
    ("number", "writer"), [(1, ""), (2, "0.3.0"), (FORMAT_VERSION - 1, VERSION)]
)
def test_older_format_is_upgraded_in_place(tmp_path: Path, number: int, writer: str) -> None:
    directory = make_cluster(tmp_path, "a")
    directory.version_path.write_text(writer)
    directory.format_path.write_text(f"{number}\n")
    warnings: list[str] = []
    state = LockedState(directory, CONFIG, Caller(warn=warnings.append))
    state.save(msgspec.structs.replace(CONFIG, made_at=str(directory.current_origin())))
    saved = state.config
    state.save(saved)
    (warning,) = warnings
    assert f"to data format {FORMAT_VERSION}: kvctl releases with an older format" in warning
    assert directory.format_path.read_text() == f"{FORMAT_VERSION}\n"
    assert directory.written_by() == VERSION
    moved = ClusterDirectory(directory.path.rename(tmp_path / "moved"))
    assert not moved.is_copy(saved), "it is the same file, with its new time"


@pytest.mark.ci
@pytest.mark.parametrize(
    ("file", "mode", "action"),
    [
        pytest.param("..", 0, lambda directory: cluster_names(directory.home), id="list"),
        pytest.param("..", 0o500, ClusterDirectory.remove, id="remove"),
        pytest.param(".", 0, ClusterDirectory.recorded_engine, id="engine"),
        pytest.param(".", 0, ClusterDirectory.foreign_entries, id="entries"),
        pytest.param("format", 0, ClusterDirectory.load, id="load"),
        pytest.param("format", 0o400, lambda directory: directory.save(CONFIG), id="upgrade"),
    ],
)
def test_missing_permission_is_a_home_error_and_changes_nothing(
    tmp_path: Path, file: str, mode: int, action: Callable[[ClusterDirectory], object]
) -> None:
    directory = make_cluster(tmp_path, "a")
    directory.format_path.write_text("1\n")
    path = (directory.path / file).resolve()
    path.chmod(mode)
    with file_permissions_enforced(), pytest.raises(HomeError, match=re.escape(str(path))):
        action(directory)
    path.chmod(0o700)
    assert (directory.load(), directory.format_path.read_text()) == (CONFIG, "1\n")
