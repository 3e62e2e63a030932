"""Tests that a file that the user cannot reach is not taken for a missing one."""

import os
from pathlib import Path

import pytest

from kvctl.cluster.home import Home
from kvctl.cluster.state.process_registry import Registry
from kvctl.errors import HomeError
from kvctl.paths import ClusterDirectory, open_cluster
from kvctl.processes.presence import has_open
from kvctl_node.storage.offline_identity import read_offline_identity
from tests.support.unprivileged import inaccessible
from tests.unit.cluster.doctor.findings import CONFIG


def test_inaccessible_log_does_not_hide_the_other_open_files(home: Path, tmp_path: Path) -> None:
    lock = tmp_path / "lock"
    with (home / "log").open("w"), lock.open("w"), inaccessible(home):
        assert has_open(os.getpid(), lock)
        assert not has_open(os.getpid(), tmp_path / "other", if_denied=True)


def test_inaccessible_cluster_is_listed_with_its_problem(
    home: Path, shop: ClusterDirectory
) -> None:
    with inaccessible(shop.path):
        [summary] = Home(home).clusters()
        with pytest.raises(HomeError) as caught:
            open_cluster(home=home)
    assert "Permission denied" in summary.problem
    assert "chmod" in caught.value.hint


def test_inaccessible_home_is_not_healthy(home: Path, shop: ClusterDirectory) -> None:
    with inaccessible(home.parent), pytest.raises(HomeError, match="Permission denied"):
        Home(home).doctor()


def test_registry_entry_of_an_inaccessible_cluster_is_kept(
    home: Path, shop: ClusterDirectory
) -> None:
    with inaccessible(shop.path.parent), pytest.raises(HomeError):
        Home(home).doctor(fix=True)
    assert Registry(home).read("shop").cluster_id == CONFIG.cluster_id


def test_inaccessible_disk_is_not_empty(shop: ClusterDirectory) -> None:
    with inaccessible(shop.node("n1")):
        assert read_offline_identity(shop.node("n1")) is None
