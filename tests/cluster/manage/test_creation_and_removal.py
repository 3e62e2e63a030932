"""Tests for creating and removing clusters: port conflicts, TTLs and owner process exit."""

import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest
from msgspec.structs import replace

from kvctl.api import Cluster
from kvctl.cluster.home import Home
from kvctl.cluster.lifecycle import nodes as single_nodes
from kvctl.cluster.lifecycle import up_down
from kvctl.cluster.state.process_registry import Registry
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ClusterNotFoundError, PortTakenError, WaitTimeoutError
from kvctl.processes.discovery import find_background_processes, find_nodes
from kvctl.processes.ports import choose_ports
from kvctl.processes.supervisor import ScheduledAction
from kvctl_node.config import NodeSpec
from kvctl_node.runtime.curve_keys import key_path, load_key
from kvctl_node.runtime.transport.unix_sockets import UnixSockets
from tests.support.waiting import wait_until


def process_count(directory: Path) -> int:
    """Return the number of a cluster's processes, including background helpers."""
    nodes = [node for node in find_nodes() if node.directory == directory]
    return len(nodes) + len(find_background_processes(directory))


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Cluster]:
    """A cluster that has not been created yet. It is removed after the test."""
    cluster = Cluster(name="shop", home=tmp_path / "home")
    yield cluster
    cluster.remove()


def test_down_stops_all_processes_and_purge_removes_all_files(shop: Cluster) -> None:
    directory = shop.directory
    shop.up(UpOptions(nodes=1))
    shop.pause("n1", for_s=60)
    assert process_count(directory.path) == 2
    # Finding the processes must not depend on the registry or the configuration.
    Registry(shop.home).delete("shop")
    config = directory.config_path.read_bytes()
    directory.config_path.write_bytes(b"{")
    report = shop.down()
    assert (report.stopped, report.killed) == (["n1"], [])
    directory.config_path.write_bytes(config)
    assert process_count(directory.path) == 0
    assert shop.down().stopped == []
    assert [node.state for node in shop.status().nodes] == ["stopped"]
    shop.down(purge=True)
    assert not directory.path.exists()
    assert Home(shop.home).clusters() == []
    with pytest.raises(ClusterNotFoundError):
        shop.status()


@pytest.mark.ci
def test_deleted_socket_is_bound_again_and_purge_removes_the_sockets(
    shop: Cluster,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delenv("KVCTL_TRANSPORT", raising=False)
    shop.up(UpOptions(nodes=1))
    sockets, key = UnixSockets(shop.directory.keys), load_key(key_path(shop.directory.keys, "n1"))
    [spec] = shop.directory.load().nodes
    client, peer = (
        Path(sockets.path(key, at)) for at in (spec.client_endpoint, spec.peer_endpoint)
    )
    assert shop.status().node("n1").transport == "unix"
    client.unlink()
    assert shop.status().healthy
    wait_until(lambda: shop.status().node("n1").transport == "unix")
    assert peer.is_socket()
    shop.down(purge=True)
    assert not peer.exists()


def test_ephemeral_cluster_is_removed_when_its_ttl_expires(shop: Cluster) -> None:
    report = shop.up(UpOptions(nodes=1, ephemeral=True, ttl_s=0.2))
    assert "N=1 R=1 W=1" in report.announcements[0]
    directory = shop.directory
    wait_until(lambda: not directory.path.exists())
    wait_until(lambda: process_count(directory.path) == 0)


@pytest.mark.ci
def test_ttl_is_scheduled_even_if_startup_times_out(shop: Cluster) -> None:
    late = mock.patch.object(up_down, "start_all", side_effect=WaitTimeoutError("not ready."))
    with late, pytest.raises(WaitTimeoutError):
        shop.up(UpOptions(nodes=1, ttl_s=600))
    assert Home(shop.home).clusters()[0].expires_ms


@pytest.mark.ci
@pytest.mark.parametrize("left_s", [600, -1])
def test_up_after_a_reboot_reschedules_a_future_expiry_and_drops_a_past_one(
    shop: Cluster, left_s: int
) -> None:
    shop.up(UpOptions(nodes=1), wait=False)
    orphaned = ScheduledAction("its process is gone", "down", round((time.time() + left_s) * 1000))
    Registry(shop.home).update("shop", lambda run: replace(run, expiry=orphaned))
    ends_in_s = shop.up(wait=False).ends_in_s
    expiry = Registry(shop.home).read("shop").expiry
    assert expiry != orphaned
    assert ends_in_s == (pytest.approx(left_s, abs=120) if left_s > 0 else None)


@pytest.mark.long
def test_conflict_on_a_user_chosen_port_names_the_port_and_process(shop: Cluster) -> None:
    [free] = choose_ports((NodeSpec(name="n1"),))
    shop.up(UpOptions(nodes=1, base_port=free.client_port))
    shop.down()
    with socket.create_server(("127.0.0.1", free.peer_port)):
        with pytest.raises(PortTakenError) as caught:
            shop.up()
        assert f"port {free.peer_port}" in caught.value.message
        assert f"process {os.getpid()}" in caught.value.message
    assert shop.up().started == ("n1",)


@pytest.mark.ci
def test_conflict_on_an_assigned_port_causes_new_ports_to_be_assigned(
    shop: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    config = shop.up(UpOptions(nodes=1)).config
    with shop.client() as client:
        client.put("k", "v")
    shop.down()
    taken = config.nodes[0].peer_port
    # The port check before startup can miss a conflict, which the node's own bind then detects.
    monkeypatch.setattr(single_nodes, "check_ports", lambda nodes: None)
    with socket.create_server(("127.0.0.1", taken)):
        [announcement] = shop.up().announcements
        assert f"port {taken}" in announcement
        assert "assigned new ports" in announcement
        with shop.client() as client:
            assert client.get("k").value == b"v"


OWNER_SCRIPT = """
import os, signal, sys, kvctl
with kvctl.Cluster(nodes=1) as cluster:
    client = cluster.client()
    client.put("k", "v")
    if os.fork() == 0:
        client.put("k", "child")
        sys.exit()  # Exits the with block in the child.
    os.wait()
    second = kvctl.Cluster(nodes=1, name="second", home=cluster.home)
    second.start_all()
    second.pause()  # Otherwise, the node would exit when its directory is removed.
    print(cluster.home, client.get("k").value.decode(), flush=True)
    if os.fork() == 0:
        os.read(0, 1)  # Outlive the parent.
        os._exit(0)
    os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.mark.ci
def test_cluster_stops_with_its_owner_process_but_not_with_forked_children() -> None:
    with subprocess.Popen(
        [sys.executable, "-c", OWNER_SCRIPT],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as owner:
        assert owner.stdout is not None
        path, value = owner.stdout.readline().split()
        home, names = Path(path), ("local", "second")
        try:
            assert (value, owner.wait()) == ("child", -signal.SIGKILL)
            assert home.name.startswith("kvctl-")
            wait_until(lambda: not home.exists())
            assert [process_count(home / "clusters" / name) for name in names] == [0, 0]
        finally:
            for name in names:
                if process_count(home / "clusters" / name):
                    Cluster(name=name, home=home).down(purge=True)


@pytest.mark.long
def test_removing_a_temporary_home_stops_all_of_its_clusters() -> None:
    with Cluster(nodes=1) as first:
        second = Cluster(nodes=1, name="second", home=first.home)
        second.start_all()
        second.pause()
    try:
        assert process_count(second.directory.path) == 0
    finally:
        second.remove()
