"""Tests for choosing free, distinct ports for nodes, and reporting port conflicts."""

import os
import random
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from unittest.mock import Mock

import psutil
import pytest

from kvctl.engine.up_config import number_ports
from kvctl.errors import PortTakenError
from kvctl.gateway.gateway_types import REDIS
from kvctl.gateway.settings import GatewaySettings
from kvctl.paths import cluster_directory
from kvctl.processes import ports
from kvctl.processes.ports import (
    assigned_ports,
    check_port,
    check_ports,
    choose_ports,
    find_ports,
    is_free,
    process_listening_at,
    process_using_port,
    reserve_port,
)
from kvctl_node.config import ClusterConfig, NodeSpec
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

THREE_NODES = tuple(NodeSpec(name=name) for name in ("n1", "n2", "n3"))
EXITING_SERVER = """
import ctypes, os, socket, sys, threading
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
threading.Thread(target=lambda: (os.read(0, 1), os._exit(0))).start()
ctypes.CDLL(None).pthread_exit(None)
"""
"""A server that mimics a killed process: it is a zombie, but its last thread holds the port."""


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        yield taken


@pytest.fixture
def home(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))


def test_chosen_ports_are_free_distinct_and_below_the_ephemeral_range() -> None:
    chosen = choose_ports(THREE_NODES, rng=random.Random(1))
    assert len(assigned_ports(chosen)) == 9
    assert all(is_free("127.0.0.1", port) and port < 32_768 for port in assigned_ports(chosen))


def test_existing_ports_are_kept_and_not_reused() -> None:
    chosen = choose_ports(THREE_NODES, rng=random.Random(1))
    grown = choose_ports((*chosen, NodeSpec(name="n4")), rng=random.Random(1))
    assert grown[:3] == chosen
    assert len(assigned_ports(grown)) == 12


def test_ports_of_stopped_clusters_are_not_chosen() -> None:
    first = choose_ports(THREE_NODES, rng=random.Random(7))
    second = choose_ports(THREE_NODES, reserved=assigned_ports(first), rng=random.Random(7))
    assert assigned_ports(first).isdisjoint(assigned_ports(second))


def test_gateway_port_is_below_the_ephemeral_range_and_held_for_its_server(home) -> None:
    directory = cluster_directory("shop")
    with reserve_port(directory, "127.0.0.1") as port, pytest.MonkeyPatch.context() as patch:
        assert port < 32_768
        if sys.platform == "linux":
            patch.setattr(random.Random, "sample", lambda *_: [port])
            with pytest.raises(PortTakenError), reserve_port(directory, "127.0.0.1"):
                pass
        socket.create_server(("127.0.0.1", port)).close()


def test_ports_of_stopped_gateways_and_nodes_are_not_chosen(home, monkeypatch) -> None:
    stopped, new = cluster_directory("stopped"), cluster_directory("new")
    stopped.path.mkdir(parents=True)
    stopped.save(ClusterConfig(number_ports(THREE_NODES, 15_200), name="stopped"))
    REDIS.write_settings(stopped, GatewaySettings(port=15_220))
    monkeypatch.setattr(random.Random, "sample", lambda *_: [15_200, 15_220, 15_221])
    with reserve_port(new, "127.0.0.1") as port:
        assert port == 15_221
    monkeypatch.setattr(random.Random, "randrange", Mock(side_effect=[15_200, 15_220, 15_230]))
    assert min(assigned_ports(find_ports(new, THREE_NODES))) == 15_230


def test_a_port_with_a_listener_is_not_chosen(listener: socket.socket) -> None:
    taken = listener.getsockname()[1]
    rng = Mock(randrange=Mock(side_effect=[taken - 4, 15_100]))
    assert assigned_ports(choose_ports(THREE_NODES, rng=rng)) == set(range(15_100, 15_109))


def test_port_conflict_names_the_node_and_the_holding_process(listener: socket.socket) -> None:
    port = listener.getsockname()[1]
    spec = NodeSpec(name="n2", client_port=15_000, peer_port=port, event_port=15_002)
    with pytest.raises(PortTakenError) as caught:
        check_ports([spec])
    assert f"port {port} (peer port of n2) is already in use" in caught.value.message
    assert f"process {os.getpid()}" in caught.value.message


@pytest.mark.skipif(sys.platform != "linux", reason="needs a zombie that still has a thread")
def test_a_port_is_not_reported_as_taken_while_its_holder_exits(monkeypatch) -> None:
    [port] = free_ports(1)
    command = [sys.executable, "-c", EXITING_SERVER, str(port)]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as server:
        status = psutil.Process(server.pid).status
        wait_until(lambda: status() == psutil.STATUS_ZOMBIE)
        assert not is_free("127.0.0.1", port)
        monkeypatch.setattr(time, "sleep", lambda _: server.communicate())
        check_port("127.0.0.1", port, "gateway")
        assert is_free("127.0.0.1", port)


def test_a_holder_without_a_command_line_is_given_time_to_exit(listener, monkeypatch) -> None:
    address = listener.getsockname()
    monkeypatch.setattr(psutil.Process, "cmdline", lambda self: [])
    monkeypatch.setattr(time, "sleep", lambda _: listener.close())
    check_port(*address, "gateway")
    assert listener.fileno() == -1


def test_a_port_that_an_unidentified_process_keeps_is_reported(listener, monkeypatch) -> None:
    monkeypatch.setattr(ports, "process_using_port", lambda port: None)  # another user's process
    monkeypatch.setattr(ports, "_RELEASE_TIMEOUT_S", 0.02)
    with pytest.raises(PortTakenError, match=r"already in use$"):
        check_port(*listener.getsockname(), "gateway")


def test_no_free_port_block_suggests_base_port(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ports, "is_free", lambda host, port: False)
    with pytest.raises(PortTakenError) as caught:
        choose_ports(THREE_NODES, rng=random.Random(1))
    assert "--base-port" in caught.value.hint


def test_explicit_ports_are_kept_when_others_are_chosen() -> None:
    [spec] = choose_ports((NodeSpec(name="n1", client_port=7000),), rng=random.Random(5))
    assert spec.client_port == 7000
    assert 0 not in (spec.peer_port, spec.event_port)
    assert len({spec.client_port, spec.peer_port, spec.event_port}) == 3


@pytest.mark.slow
def test_own_processes_are_found_when_listing_sockets_is_denied(
    listener: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(psutil, "net_connections", Mock(side_effect=psutil.AccessDenied))  # macOS
    port = listener.getsockname()[1]
    with socket.create_connection(listener.getsockname()) as client:
        for process, pid in (
            (process_listening_at("127.0.0.1", port), os.getpid()),
            (process_using_port(client.getsockname()[1]), os.getpid()),
            (process_listening_at("127.0.0.1", client.getsockname()[1]), None),
        ):
            assert (process and process.pid) == pid


def test_listeners_on_the_same_port_are_distinguished_by_address(
    listener: socket.socket,
) -> None:
    """Some external stores give each server on a host its own address and the same port."""
    port = listener.getsockname()[1]
    here = process_listening_at("localhost", port)
    assert here is not None
    assert here.pid == os.getpid()
    assert process_listening_at("127.0.0.2", port) is None
    assert process_listening_at("no such host.", port) is None
