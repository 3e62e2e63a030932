"""Tests for homes that were copied, moved or restored, with real processes."""

import json
import shutil
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import kvctl
from kvctl.errors import CopiedClusterError
from kvctl.gateway.gateway_types import REDIS
from kvctl.gateway.settings import GatewaySettings
from kvctl.paths import open_cluster
from kvctl_node.config.loader import load_config
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.lost_found import LostFound
from tests.cluster.manage.homes import ShopHome

KEYS = [f"k{number}" for number in range(20)]


@pytest.fixture
def homes(tmp_path: Path) -> Iterator[tuple[ShopHome, ShopHome]]:
    """A home with a stopped cluster that stores `KEYS`, and a copy of that home."""
    first, copy = (ShopHome(tmp_path / name, nodes=2) for name in ("first", "copy"))
    try:
        first.up()
        with first.connect() as client:
            for key in KEYS:
                client.put(key, "first")
        first.shop.down()
        shutil.copytree(first.path, copy.path, copy_function=shutil.copy2)
        yield first, copy
    finally:
        for home in (first, copy):
            if home.cluster.exists():
                home.shop.down(purge=True)


def test_copied_home_becomes_an_independent_cluster(homes: tuple[ShopHome, ShopHome]) -> None:
    first, copy = homes
    with pytest.raises(CopiedClusterError, match="copied from"):
        open_cluster("shop", copy.path)
    secret = REDIS.access(copy.shop.directory, GatewaySettings()).secret
    [announcement] = copy.up()
    assert "new encryption keys and ports" in announcement
    assert REDIS.access(copy.shop.directory, GatewaySettings()).secret != secret
    copy.shop.kill("n2")  # n1 alone has all of the copied data.
    with copy.connect() as client:
        assert [client.get(key, r=1).value for key in KEYS] == [b"first"] * len(KEYS)
    with first.connect() as client, pytest.raises(kvctl.ClusterUnreachableError):
        client.put("k0", "nowhere")
    first.up()
    with first.connect() as first_client, copy.connect() as copy_client:
        token = first_client.get("k0").context
        first_client.put("k0", "one")
        assert copy_client.get("k0", r=1).value == b"first"
        with pytest.raises(kvctl.InvalidRequestError):
            copy_client.put("k0", "other", context=token)
    assert copy.rebuilds() == 0

    copy.shop.down()
    shutil.rmtree(copy.path)
    shutil.copytree(first.path, copy.path, copy_function=shutil.copy2)
    for change in (copy.shop.down, copy.up):  # This copy's registry lists the original's processes.
        change()
        assert {node.state for node in first.shop.status().nodes} == {"up"}


@pytest.mark.ci
def test_moved_home_keeps_its_identity_and_restored_files_trigger_a_rebuild(
    homes: tuple[ShopHome, ShopHome], tmp_path: Path
) -> None:
    first, backup = homes
    moved = ShopHome(first.path.rename(tmp_path / "moved"), nodes=2)
    try:
        assert moved.up() == ()
        with moved.connect() as client:
            assert client.get("k0").value == b"first"
            client.put("later", "lost with all disks")
        moved.shop.down()
        for path in backup.cluster.glob("nodes/*/*"):
            if path.is_file():
                shutil.copy2(path, moved.cluster / path.relative_to(backup.cluster))
        moved.up()
        assert moved.rebuilds() == 2, "both disks are stale"
        with moved.connect() as client:
            assert [client.get(key).value for key in KEYS] == [b"first"] * len(KEYS)
    finally:
        moved.shop.down(purge=True)


@pytest.mark.ci
def test_older_disk_in_a_copied_home_resurrects_no_key(homes: tuple[ShopHome, ShopHome]) -> None:
    _, copy = homes
    config = load_config(copy.cluster / "cluster.json")
    n1 = SqliteStorageEngine.open(
        copy.cluster / "nodes/n1", config.storage, partitions=config.partitions
    )
    with closing(n1):  # n1 was copied after k0 had been deleted and reaped, and n2 before.
        n1.drop(partition_of(b"k0", config.partitions), b"k0")
        for mark in ("reaped_through", "reap_consented_through"):
            n1.set_metadata(mark, b"%d" % (time.time() * 1000))
        n1.commit()
    copy.up()
    with copy.connect() as client:
        assert [key for key in KEYS if not client.get(key, r="all").found] == ["k0"]
    assert copy.rebuilds() == 1
    [saved] = copy.cluster.glob("lost+found/*/saved.jsonl")
    assert json.loads(saved.read_text())["value"] == "first"


@pytest.mark.ci
def test_home_restored_over_a_later_crash_has_the_saved_keys_and_can_grow(tmp_path: Path) -> None:
    """The later state leaves behind a write-ahead log for n1, and the directory of n2."""
    home, saved = ShopHome(tmp_path / "home", nodes=1), tmp_path / "saved"
    try:
        home.up()
        with home.connect() as client:
            for key in KEYS:
                client.put(key, "saved")
        home.shop.down()
        shutil.copytree(home.path, saved)
        home.up()
        home.shop.add_node()
        with home.connect() as client:
            for key in KEYS:
                client.delete(key, w="all")
        home.shop.kill("n1", "n2")
        shutil.copytree(saved / "clusters/shop", home.cluster, dirs_exist_ok=True)
        home.up()
        home.shop.add_node()
        with home.connect() as client:
            assert [client.get(key, r="all").value for key in KEYS] == [b"saved"] * len(KEYS)
        assert len(list(home.cluster.glob("lost+found/*/n2/data.sqlite"))) == 1
        notes = [note for _, note in LostFound(home.cluster).entries()]
        assert [note.node for note in notes].count("n2") == 1
    finally:
        home.shop.down(purge=True)
