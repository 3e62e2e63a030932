"""Tests for cluster creation that races with other commands or fails."""

import socket
from contextlib import AbstractContextManager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from kvctl.api import Cluster
from kvctl.cluster.lifecycle.up_down import _open_or_create
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ClusterNotFoundError, HomeError, PortTakenError
from kvctl.paths import cluster_directory
from kvctl.paths.lock import hold_lock
from kvctl_node.errors import ConfigError


def test_cluster_purged_while_waiting_for_the_lock_is_recreated(tmp_path: Path) -> None:
    directory = cluster_directory("shop", tmp_path)
    lock_attempts: list[Path] = []

    def lock(path: Path) -> AbstractContextManager[None]:
        lock_attempts.append(path)
        if len(lock_attempts) == 1:
            directory.remove()  # simulates `down --purge` holding the lock
            raise ClusterNotFoundError("there is no cluster 'shop'.")
        return hold_lock(path, wait_s=10)

    caller: Any = SimpleNamespace(lock=lock, warn=pytest.fail)
    with _open_or_create(directory, UpOptions(nodes=1), caller) as (state, is_new, _):
        assert is_new and state.config.names == ("n1",)
    assert len(lock_attempts) == 2 and directory.exists()


def test_failed_creation_leaves_no_directory(tmp_path: Path) -> None:
    shop = Cluster(name="shop", home=tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        for options, error in (
            (UpOptions(nodes=2, replicas=3), ConfigError),
            (UpOptions(nodes=1, base_port=port), PortTakenError),
        ):
            with pytest.raises(error):
                shop.up(options)
            assert not shop.directory.path.exists()


def test_up_rejects_existing_data_without_a_configuration(tmp_path: Path) -> None:
    shop = Cluster(name="shop", home=tmp_path)
    data = shop.directory.node("n1")
    data.mkdir(parents=True)
    (data / "data.sqlite").write_bytes(b"precious")
    with pytest.raises(HomeError, match=r"cluster\.json is missing"):
        shop.up(UpOptions(nodes=1))
    assert (data / "data.sqlite").read_bytes() == b"precious"
    assert not shop.directory.exists()
