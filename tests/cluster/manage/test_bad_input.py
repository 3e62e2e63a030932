"""Tests that malformed input, full disks and closed streams cause clear errors and no data loss."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress

import pytest
import zmq

from kvctl.api import Cluster
from kvctl.client import Client
from kvctl.cluster.home import Home
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, StorageConfig
from kvctl_node.errors import OverloadedError
from kvctl_node.protocol.status import TransportSnapshot
from kvctl_node.runtime.curve_keys import (
    CLIENT_KEY_NAME,
    CurveKey,
    key_path,
    load_key,
    load_public_key,
)
from tests.cluster.command_process import start_kvctl
from tests.support.waiting import wait_until

TIMEOUT_S = 10


@pytest.fixture
def client(two_nodes: Cluster) -> Client:
    return two_nodes.client()


# ------------------------------------------------------------ Malformed network input


@pytest.fixture
def dealer() -> Iterator[Callable[[str, CurveKey | None, CurveKey | None], zmq.Socket[bytes]]]:
    """A function that connects a DEALER socket, with both CURVE keys or with neither."""
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()

    def connect(
        endpoint: str, server: CurveKey | None = None, own: CurveKey | None = None
    ) -> zmq.Socket[bytes]:
        sock = context.socket(zmq.DEALER)
        sock.linger = 0
        if server is not None and own is not None:
            sock.curve_serverkey = server.public.encode()
            sock.curve_publickey = own.public.encode()
            sock.curve_secretkey = own.secret.encode()
        sock.connect(endpoint)
        sockets.append(sock)  # Garbage collection would close it in mid-handshake.
        return sock

    sockets: list[zmq.Socket[bytes]] = []
    yield connect
    context.destroy(linger=0)


def try_send(sock: zmq.Socket[bytes], message: bytes) -> None:
    """Send a message without blocking, because a refused socket may never become writable."""
    with suppress(zmq.Again):
        sock.send(message, zmq.NOBLOCK)


def unknown_key() -> CurveKey:
    public, secret = zmq.curve_keypair()
    return CurveKey(public.decode(), secret.decode())


def test_node_survives_and_counts_malformed_input(
    two_nodes: Cluster,
    client: Client,
    dealer: Callable[..., zmq.Socket[bytes]],
) -> None:
    spec = two_nodes.config.node("n1")
    keys = two_nodes.directory.keys
    server = load_public_key(key_path(keys, "n1"))
    client_key = load_key(key_path(keys, CLIENT_KEY_NAME))

    def transport() -> TransportSnapshot:
        return client.status("n1").transport

    before = transport()
    plain = []
    for port in (spec.client_port, spec.peer_port):
        for noise in (b"GET / HTTP/1.1\r\n\r\n", b"\xff" * 70_000, os.urandom(4096)):
            connection = socket.create_connection((spec.host, port), timeout=TIMEOUT_S)
            plain.append(connection)
            try:
                connection.sendall(noise)
            except OSError:
                pass  # The node closed the connection early, as it should.
    for endpoint in (spec.client_endpoint, spec.peer_endpoint):
        try_send(dealer(endpoint), b"no key at all")
        try_send(dealer(endpoint, server, unknown_key()), b"a stranger's key")
    # Peers authenticate with their own keys, so the client key is valid only on the client port.
    try_send(dealer(spec.peer_endpoint, server, client_key), b"not a peer")
    wait_until(lambda: transport().handshakes_refused >= before.handshakes_refused + 3)

    authenticated = dealer(spec.client_endpoint, server, client_key)
    for garbage in (b"", b"\x00", b"\x02\xc1", b"\x02" + os.urandom(300), b"\x09\x90"):
        authenticated.send(garbage)
    authenticated.send_multipart([b"several", b"parts"])
    malformed = sum(before.clients.malformed.values())
    wait_until(lambda: sum(transport().clients.malformed.values()) >= malformed + 5)
    authenticated.send(b"\x02" * (two_nodes.config.limits.message_bytes_max + 4096))
    client.put("after the noise", "fine", via="n1")
    assert client.get("after the noise", via="n1").value == b"fine"
    for connection in plain:
        connection.close()


# ------------------------------------------------------------ Processes and directories


@pytest.mark.ci
def test_second_process_on_a_data_directory_is_rejected_without_side_effects(
    two_nodes: Cluster, client: Client
) -> None:
    directory = two_nodes.directory
    second = subprocess.run(
        [
            *(sys.executable, "-P", "-m", "kvctl_node"),
            *("--directory", str(directory.path), "--name", "n2", "--nonce", "feed"),
        ],
        stderr=subprocess.PIPE,
        timeout=20,
        check=False,
    )
    assert second.returncode == 73
    assert b"in use by process" in second.stderr
    client.put("undisturbed", "yes", via="n2")
    two_nodes.kill("n2")
    try:
        assert "in use" not in two_nodes.status().node("n2").reason
    finally:
        two_nodes.start("n2")


# ------------------------------------------------------------ Disks


@pytest.mark.ci
def test_writes_fail_definitely_when_the_disk_reserve_is_not_met() -> None:
    config = ClusterConfig(
        nodes=(NodeSpec("n1"),),
        quorum=QuorumConfig(1, 1, 1),
        storage=StorageConfig(disk_reserve_bytes=1 << 60),
    )
    with Cluster(config=config) as cluster:
        client = cluster.client()
        with pytest.raises(OverloadedError):
            client.put("k", "v")
        assert not client.get("k").found
        assert "rejecting writes" in cluster.status().node("n1").reason
        assert "n1 is rejecting writes" in cluster.up().warnings[0]
        findings = {finding.kind: finding.subject for finding in Home(cluster.home).doctor()}
        assert findings["no_writes"] == "n1"


# ------------------------------------------------------------ Standard streams


@pytest.mark.ci
def test_closed_standard_streams_are_errors_instead_of_empty_streams(
    two_nodes: Cluster,
) -> None:
    two_nodes.client().put("line1", "x")
    script = '"$0" -P -m kvctl put nothing - <&-; echo $?; "$0" -P -m kvctl get line1 >&-; echo $?'
    shell = subprocess.run(
        ["sh", "-c", script, sys.executable],
        env={**os.environ, "KVCTL_HOME": str(two_nodes.home)},
        capture_output=True,
        timeout=20,
        check=False,
    )
    assert shell.stdout.split() == [b"2", b"74"]
    assert b"error: standard input is closed" in shell.stderr
    assert shell.stderr.count(b"error: ") == 2
    assert b"internal error" not in shell.stderr
    assert not two_nodes.client().get("nothing").found


@pytest.mark.long
def test_interrupted_load_exits_with_code_130_and_reports_progress(two_nodes: Cluster) -> None:
    load = start_kvctl(two_nodes.home, "load", stdin=subprocess.PIPE)
    assert load.stdin is not None
    load.stdin.write('{"key":"begun","value":"1"}\n' + '{"key":"too long","value":"')
    load.stdin.write("x" * (2 << 20) + '"}\n')
    load.stdin.write('{"key":"begun too","value":"1"}\n' * 300)
    load.stdin.flush()
    client = two_nodes.client()
    wait_until(lambda: client.get("begun too").found)
    load.send_signal(signal.SIGINT)
    _, errors = load.communicate(timeout=TIMEOUT_S)
    assert load.returncode == -signal.SIGINT
    assert "line 2: value is too large: 2097152 bytes" in errors
    assert "interrupted\n" in errors
    assert " loaded in " in errors
    assert "1 rejected" in errors
