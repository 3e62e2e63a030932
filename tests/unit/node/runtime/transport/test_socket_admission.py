"""Tests for CURVE authentication on a node's loopback sockets."""

import itertools
from pathlib import Path

import pytest
import zmq

from kvctl_node.errors import ConfigError
from kvctl_node.protocol.client_messages import ClientDescribe
from kvctl_node.protocol.codec import encode_frame
from kvctl_node.protocol.peer_messages import PeerFrame, ReplicaPutAck
from kvctl_node.runtime.curve_keys import CurveKey, create_keys, key_path, load_key, read_keys
from kvctl_node.runtime.transport import authenticator
from kvctl_node.runtime.transport.curve_sockets import PortTakenError
from tests.unit.node.runtime.runtime_fixtures import turn_until
from tests.unit.node.runtime.transport.transport_rig import Cluster, assert_served


@pytest.mark.parametrize("impostor", ["stranger", "n1", "n2"])
def test_client_socket_accepts_only_client_key(
    cluster: Cluster, tmp_path: Path, impostor: str
) -> None:
    create_keys(tmp_path / "elsewhere", ["stranger"])
    keys = tmp_path / "elsewhere" if impostor == "stranger" else cluster.keys
    key = load_key(key_path(keys, impostor))
    served = cluster.serve("n1")
    intruder = cluster.client(key=key)
    intruder.send([ClientDescribe(1)])
    turn_until(lambda: served.transport.snapshot().handshakes_refused == 1, served.turn)
    assert_served(cluster.client(), served, 2)
    assert served.transport.snapshot().handshakes_accepted == 1
    assert intruder.replies() is None
    assert served.node.requests == [ClientDescribe(2)]


def test_client_without_key_is_rejected(cluster: Cluster) -> None:
    served = cluster.serve("n1")
    endpoint = cluster.config.node("n1").client_endpoint
    plain = cluster.connect(endpoint, None)
    plain.send([ClientDescribe(1)])
    rejection = zmq.EVENT_DISCONNECTED | zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL
    turn_until(lambda: plain.has_seen_event(rejection), served.turn)
    assert_served(cluster.client(), served, 2)
    assert plain.replies() is None
    assert served.node.requests == [ClientDescribe(2)]


def test_peer_socket_rejects_client_key(cluster: Cluster) -> None:
    served = cluster.serve("n1")
    impostor = cluster.connect(cluster.config.node("n1").peer_endpoint, cluster.key("client"))
    impostor.socket.send(encode_frame(PeerFrame("n2", 1, [])))
    turn_until(lambda: served.transport.snapshot().handshakes_refused == 1, served.turn)
    assert served.node.frames == []


def test_event_socket_requires_client_key(cluster: Cluster) -> None:
    served = cluster.serve("n1")
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
    receivers: list[str] = []
    for name in ("n2", "client"):
        key, server = cluster.key(name), cluster.key("n1")
        subscriber = context.socket(zmq.SUB)
        subscriber.setsockopt(zmq.CURVE_SERVERKEY, server.public.encode())
        subscriber.setsockopt(zmq.CURVE_PUBLICKEY, key.public.encode())
        subscriber.setsockopt(zmq.CURVE_SECRETKEY, key.secret.encode())
        subscriber.setsockopt(zmq.SUBSCRIBE, b"hint")
        subscriber.connect(cluster.config.node("n1").event_endpoint)

        def turn(subscriber: zmq.Socket[bytes] = subscriber, name: str = name) -> None:
            served.turn()
            served.transport.publish(b"other", b"{}")
            served.transport.publish(b"hint_stored", b"{1}")
            if subscriber.poll(0):
                assert subscriber.recv_multipart() == [b"hint_stored", b"{1}"]
                receivers.append(name)

        if name == "client":
            turn_until(lambda: bool(receivers), turn)
        else:
            turn_until(lambda: served.transport.snapshot().handshakes_refused == 1, turn)
    context.destroy(linger=0)
    assert receivers[0] == "client"


def test_peer_key_created_after_startup_is_accepted(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(authenticator, "REREAD_INTERVAL_S", 3600.0)  # Startup does not count.
    n1 = cluster.serve("n1")
    key_path(cluster.keys, "n2").unlink()
    create_keys(cluster.keys, ["n2"])
    n2 = cluster.serve("n2")
    turn_until(lambda: n2.node.links == [("n1", True)], n1.turn, n2.turn)
    n2.send(n1=[ReplicaPutAck(1)])
    assert n1.receive(1) == [PeerFrame("n2", 0, [ReplicaPutAck(1)])]


def test_unknown_keys_do_not_trigger_repeated_key_reloads(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    served = cluster.serve("n1")
    reads: list[Path] = []

    def count(keys_dir: Path) -> tuple[dict[str, CurveKey], list[ConfigError]]:
        reads.append(keys_dir)
        return read_keys(keys_dir)

    monkeypatch.setattr(authenticator, "REREAD_INTERVAL_S", 3600.0)
    monkeypatch.setattr(authenticator, "read_keys", count)
    create_keys(tmp_path / "elsewhere", ["stranger"])
    stranger = load_key(key_path(tmp_path / "elsewhere", "stranger"))
    for _ in range(5):
        cluster.client(key=stranger).send([ClientDescribe(1)])
    turn_until(lambda: served.transport.snapshot().handshakes_refused == 5, served.turn)
    assert len(reads) == 1


def test_port_in_use_error_names_port_and_node(cluster: Cluster) -> None:
    cluster.serve("n1")
    port = cluster.config.node("n1").peer_port
    with pytest.raises(PortTakenError, match=f"port {port} of n1 is in use"):
        cluster.serve("n1")


def test_missing_peer_key_raises_config_error(cluster: Cluster) -> None:
    key_path(cluster.keys, "n2").unlink()
    with pytest.raises(ConfigError, match=r"n2\.key"):
        cluster.serve("n1")


def test_handshakes_over_turn_limit_are_handled_in_next_turn(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(authenticator, "HANDSHAKES_PER_TURN_MAX", 2)
    transport = cluster.serve("n1").transport
    turn_until(lambda: not (transport.receive(0) and transport._ready))
    with transport._context.socket(zmq.DEALER) as zap_client:
        zap_client.linger = 0
        zap_client.connect(authenticator.ZAP_ENDPOINT)
        for number in range(5):
            request = [b"%d" % number, b"peer", b"", b"", b"CURVE", b"key"]
            zap_client.send_multipart([b"", authenticator.ZAP_VERSION, *request])
        rejected = [0]
        while rejected[-1] < 5:
            transport.receive(10_000)
            assert transport._ready
            rejected.append(transport.snapshot().handshakes_refused)
    assert rejected[-1] == 5
    assert max(later - before for before, later in itertools.pairwise(rejected)) <= 2
