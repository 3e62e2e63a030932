"""Tests that nodes acknowledge no writes after their directory is removed or moved."""

import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

import kvctl
from kvctl.processes.discovery import terminate_processes
from tests.cluster.manage.homes import ShopHome
from tests.support.waiting import wait_until

NOT_ACKNOWLEDGED = (kvctl.IndeterminateError, kvctl.ClusterUnreachableError)


@pytest.fixture
def home(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ShopHome]:
    """A home with a running cluster of one node, or of the parametrized size."""
    home = ShopHome(tmp_path / "home", getattr(request, "param", 1))
    try:
        home.up()
        yield home
    finally:
        terminate_processes([node.identity for node in home.processes()], grace_s=5)


@pytest.mark.long
@pytest.mark.parametrize("home", [2], indirect=True)
def test_up_after_home_removal_is_not_disturbed_by_the_old_nodes(home: ShopHome) -> None:
    before = home.processes()
    os.kill(before[0].identity.pid, signal.SIGSTOP)  # The other node exits on its own shortly.
    shutil.rmtree(home.path)
    home.up()
    with home.connect() as client:
        client.put("k", "v")
        assert client.get("k").value == b"v"
    assert len(home.processes()) == 2
    assert {node.identity for node in home.processes()}.isdisjoint(node.identity for node in before)


def test_nodes_exit_when_their_home_is_removed(home: ShopHome) -> None:
    shutil.rmtree(home.path)
    wait_until(lambda: home.processes() == [])
    assert not home.path.exists()


@pytest.mark.ci
def test_write_to_a_removed_directory_is_not_acknowledged_and_node_can_restart(
    two_nodes: kvctl.Cluster,
) -> None:
    def states() -> list[str]:
        return [node.state for node in two_nodes.status().nodes]

    node_dir = two_nodes.directory.node("n1")
    with two_nodes.client() as client:
        client.put("before", "v", via="n1")
        shutil.rmtree(node_dir)
        with pytest.raises(NOT_ACKNOWLEDGED):
            client.put("after", "v", via="n1", w=1, blind=True, timeout_s=1.0)
        wait_until(lambda: states() == ["dead", "up"])
        assert "data directory is missing" in two_nodes.status().node("n1").reason
        two_nodes.start("n1")
        assert states() == ["up"] * 2
        assert client.get("before", via="n1", r=1).value == b"v"

    before = two_nodes.running_pids()
    shutil.rmtree(node_dir)
    assert two_nodes.start("n1") == ("n1",), "must not wait for n1 to notice"
    assert two_nodes.running_pids()["n1"] != before["n1"]
    assert (node_dir / "data.sqlite").exists()


@pytest.mark.ci
def test_cluster_moved_while_running_continues_at_its_new_path(
    home: ShopHome, tmp_path: Path
) -> None:
    with home.connect() as client:
        client.put("k", "v")
    moved = ShopHome(tmp_path / "moved", home.nodes)
    home.path.rename(moved.path)
    try:
        moved.up()
        assert moved.states() == ["up"]
        assert len(moved.processes()) == 1
        assert home.processes() == []
        with moved.connect() as client:
            assert client.get("k").value == b"v"
    finally:
        moved.shop.down(purge=True)


@pytest.mark.long
def test_moved_cluster_does_not_disturb_a_new_cluster_at_its_old_path(
    home: ShopHome, tmp_path: Path
) -> None:
    moved = ShopHome(tmp_path / "moved", home.nodes)
    home.path.rename(moved.path)
    try:
        home.up()
        with home.connect() as client:
            client.put("k", "new")
            moved.up()
            moved.shop.down()
            assert home.states() == ["up"]
            assert (home.cluster / "nodes" / "n1" / "data.sqlite-wal").exists()
            assert client.get("k").value == b"new"
    finally:
        moved.shop.down(purge=True)
