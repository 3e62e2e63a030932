"""Tests of which durability a cluster gets when it is created, opened by `up` and started."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from kvctl.cluster.config.apply import change_settings
from kvctl.cluster.lifecycle.up_down import bring_up
from kvctl.cluster.processes import version_skew
from kvctl.cluster.state.create import create_cluster, open_existing
from kvctl.cluster.state.durability import upgrade_durability
from kvctl.cluster.state.locked_state import LockedState
from kvctl.cluster.state.process_registry import ClusterRun
from kvctl.engine.caller import Caller
from kvctl.engine.config_diff import DURABILITY
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ClusterUnreachableError, ContradictionError
from kvctl.paths import ClusterDirectory, make_private_directory
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, StorageConfig
from kvctl_node.errors import ConfigError

PLAIN, EPHEMERAL = UpOptions(), UpOptions(ephemeral=True)


def flag(durability: str) -> UpOptions:
    return UpOptions(durability=durability)


def file(**storage: str) -> UpOptions:
    quorum = QuorumConfig(1, 1, 1)
    config = ClusterConfig((NodeSpec("n1"),), quorum, storage=StorageConfig(**storage))
    return UpOptions(config=config)


@pytest.fixture
def directory(tmp_path: Path) -> ClusterDirectory:
    directory = ClusterDirectory(tmp_path / "clusters" / "shop")
    make_private_directory(directory.path)
    return directory


def create(directory: ClusterDirectory, options: UpOptions) -> None:
    config, _ = create_cluster(directory, replace(options, nodes=1))
    run = ClusterRun(cluster_id=config.cluster_id, ephemeral=bool(options.ephemeral))
    LockedState(directory, config).record_cluster(run)


def create_with_old_default(directory: ClusterDirectory) -> None:
    create(directory, flag("os"))
    directory.durability_chosen_path.unlink()


def up(directory: ClusterDirectory, options: UpOptions = PLAIN) -> tuple[str, int]:
    """Return the durability with which the nodes would start, and the number of messages."""
    warnings: list[str] = []
    state, announcements = open_existing(directory, options, Caller(warn=warnings.append))
    upgrade_durability(state)
    return directory.load().storage.durability, len(warnings) + len(announcements)


@pytest.mark.parametrize(
    ("options", "durability"),
    [
        (PLAIN, "fsync"),
        (file(), "fsync"),
        (flag("os"), "os"),
        (file(durability="os"), "os"),
        (EPHEMERAL, "os"),
        (replace(file(), ephemeral=True), "os"),
        (replace(flag("fsync"), ephemeral=True), "fsync"),
        (replace(file(durability="fsync"), ephemeral=True), "fsync"),
    ],
)
def test_new_cluster_syncs_unless_it_is_ephemeral_or_the_user_chooses(
    directory: ClusterDirectory, options: UpOptions, durability: str
) -> None:
    create(directory, options)
    assert up(directory) == up(directory, options) == (durability, 0)


@pytest.mark.parametrize("options", [PLAIN, file(), flag("fsync"), file(durability="fsync")])
def test_old_default_is_switched_with_one_message(
    directory: ClusterDirectory, options: UpOptions
) -> None:
    create_with_old_default(directory)
    assert up(directory, options) == ("fsync", 1)
    assert up(directory, options) == ("fsync", 0)
    assert directory.durability_chosen_path.exists()


@pytest.mark.parametrize("options", [flag("os"), file(durability="os")])
def test_old_default_stays_once_up_asks_for_it(
    directory: ClusterDirectory, options: UpOptions
) -> None:
    create_with_old_default(directory)
    assert up(directory, options) == up(directory) == ("os", 0)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [({DURABILITY: "os"}, ("os", 0)), ({"timing.gossip_interval_ms": 500}, ("fsync", 1))],
)
def test_only_setting_the_durability_keeps_the_old_default(
    directory: ClusterDirectory, changes: dict[str, object], expected: tuple[str, int]
) -> None:
    create_with_old_default(directory)
    change_settings(LockedState(directory, directory.load()), changes)
    assert up(directory) == expected


def test_ephemeral_cluster_is_switched_if_it_becomes_persistent(
    directory: ClusterDirectory,
) -> None:
    create(directory, EPHEMERAL)
    state = LockedState(directory, directory.load())
    state.record_cluster(ClusterRun(cluster_id=state.config.cluster_id))
    assert up(directory) == ("fsync", 1)


def test_up_changes_a_stopped_cluster(directory: ClusterDirectory) -> None:
    create(directory, PLAIN)
    assert up(directory, flag("os")) == ("os", 1)
    assert up(directory, flag("fsync")) == ("fsync", 1)
    assert up(directory, file(durability="os")) == ("os", 1)
    assert up(directory, file()) == ("fsync", 1), "an omitted setting returns to its default"


def test_up_does_not_change_a_running_cluster(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    create(directory, flag("os"))
    monkeypatch.setattr(LockedState, "processes", Mock(return_value={"n1": Mock()}))
    monkeypatch.setattr(version_skew, "other_releases", Mock(return_value={}))
    for options in (flag("fsync"), file(durability="fsync")):
        with pytest.raises(ContradictionError, match="running"):
            up(directory, options)
    assert up(directory, file()) == up(directory, flag("os")) == ("os", 0)


@pytest.mark.parametrize("options", [flag("os"), file(durability="os"), flag("fsync")])
def test_up_that_another_release_prevents_chooses_nothing(
    directory: ClusterDirectory, options: UpOptions
) -> None:
    create_with_old_default(directory)
    with (
        patch.object(LockedState, "processes", return_value={"n1": Mock()}),
        patch.object(version_skew, "other_releases", return_value={"n1": "0.1.0"}),
        pytest.raises(ClusterUnreachableError, match="nothing was changed"),
    ):
        bring_up(directory, options, Caller(), timeout_s=None)
    assert up(directory) == ("fsync", 1)


@pytest.mark.parametrize("value", ["", "ram"])
def test_invalid_value_changes_nothing(directory: ClusterDirectory, value: str) -> None:
    create(directory, PLAIN)
    with pytest.raises(ConfigError, match="must be os or fsync"):
        change_settings(LockedState(directory, directory.load()), {DURABILITY: value})
    assert up(directory) == ("fsync", 0)
