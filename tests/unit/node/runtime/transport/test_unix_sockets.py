"""Tests for who can use a node's Unix sockets, and for the fallback to TCP."""

import errno
import math
import os
import resource
import shutil
import socket
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
import zmq

import kvctl
from kvctl.client.sockets import NodeSockets
from kvctl_node.errors import ConfigError
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientDescribe
from kvctl_node.protocol.codec import encode_frame
from kvctl_node.protocol.peer_messages import PeerFrame, ReplicaPutAck
from kvctl_node.runtime.curve_keys import CurveKey, create_keys, key_path, load_key
from kvctl_node.runtime.faults.host_faults import SystemClock
from kvctl_node.runtime.fd_limits import raise_soft_limit
from kvctl_node.runtime.transport import unix_sockets
from kvctl_node.runtime.transport.curve_sockets import PortTakenError
from kvctl_node.runtime.transport.unix_listeners import SPARE_FDS
from kvctl_node.runtime.transport.unix_sockets import (
    UnixSockets,
    remove_stale_sockets,
    socket_directory,
)
from tests.unit.node.runtime.runtime_fixtures import turn_until
from tests.unit.node.runtime.transport.transport_rig import (
    Cluster,
    EchoServer,
    assert_served,
    connected_pair,
)

NOBODY = 65534
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as a second user")


@pytest.fixture(autouse=True)
def own_parent_directory(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Replace `/tmp` with a directory that has the same mode and a short path."""
    monkeypatch.delenv("KVCTL_TRANSPORT", raising=False)
    raise_soft_limit(2 * SPARE_FDS)
    with tempfile.TemporaryDirectory(dir="/tmp") as parent:
        Path(parent).chmod(0o1777)
        monkeypatch.setattr(unix_sockets, "PARENT_DIRECTORY", Path(parent))
        yield


def path_of(cluster: Cluster, role: str = "client") -> Path:
    endpoint = getattr(cluster.config.node("n1"), f"{role}_endpoint")
    return Path(UnixSockets(cluster.keys).path(cluster.key("n1"), endpoint))


def leave_stale_socket(path: Path) -> None:
    """Leave a socket file without a listener, as `kill -9` does."""
    path.parent.mkdir(mode=0o700, exist_ok=True)
    path.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))


def serving_transport(cluster: Cluster, served: EchoServer, keys: Path | None = None) -> str:
    """Send n1 a request as the client does, wait for the reply, and return the transport."""
    sockets = NodeSockets(keys or cluster.keys)
    try:
        dealer = sockets.open("n1")
        sockets.connect(dealer, "n1", cluster.config.node("n1").client_endpoint)
        turn_until(lambda: bool(dealer.poll(0, zmq.POLLOUT)), served.turn)
        dealer.send(encode_frame([ClientDescribe(1)]))
        turn_until(lambda: bool(dealer.poll(0)), served.turn)
        return sockets.transports["n1"]
    finally:
        sockets.close_all()


def tick(node: EchoServer, *, after_s: float) -> None:
    now = SystemClock().now()
    node.transport.on_tick(Instant(now.monotonic_s + after_s, now.wall_ms))


def link_scheme(node: EchoServer, peer: str) -> str:
    return node.transport.links.by_peer[peer].socket.getsockopt_string(zmq.LAST_ENDPOINT)[:3]


def test_clients_and_peers_use_unix_sockets_which_close_removes(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / ("long" * 40))
    try:
        n1, n2 = connected_pair(cluster)
        assert (link_scheme(n1, "n2"), link_scheme(n2, "n1")) == ("ipc", "ipc")
        assert serving_transport(cluster, n1) == "unix"
        assert_served(cluster.client(), n1, 2)  # over TCP
    finally:
        cluster.close()
    assert list(socket_directory().iterdir()) == []


@pytest.mark.parametrize(
    "damage",
    [Path.unlink, leave_stale_socket, lambda path: shutil.rmtree(path.parent)],
    ids=["deleted", "stale", "no directory"],
)
def test_node_that_loses_its_socket_keeps_its_connections_and_binds_it_again(
    cluster: Cluster, damage: Callable[[Path], None]
) -> None:
    n1 = cluster.serve("n1")
    tick(n1, after_s=60)  # The node's own ticks are now too early to restore anything.
    earlier = cluster.connect(f"ipc://{path_of(cluster)}", cluster.key("client"))
    assert_served(earlier, n1, 1)
    damage(path_of(cluster))
    assert_served(earlier, n1, 2)
    assert serving_transport(cluster, n1) == "tcp"
    tick(n1, after_s=120)
    assert serving_transport(cluster, n1) == "unix"
    assert_served(earlier, n1, 3)
    assert_served(cluster.client(), n1, 4)  # over TCP, which still uses CURVE
    cluster.connect(f"ipc://{path_of(cluster)}", cluster.key("n2"))
    turn_until(lambda: n1.transport.snapshot().handshakes_refused == 1, n1.turn)


@pytest.mark.slow
def test_link_chooses_its_transport_again_after_each_restart_of_the_peer(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    n2, schemes = cluster.serve("n2"), []
    link = n2.transport.links.by_peer["n1"]
    for transport in ("unix", "tcp", "unix"):
        leave_stale_socket(path_of(cluster, "peer"))
        monkeypatch.setenv("KVCTL_TRANSPORT", transport)
        n1 = cluster.serve("n1")
        turn_until(lambda: link.connected, n1.turn, n2.turn)
        n2.send(n1=[ReplicaPutAck(1)])
        assert n1.receive(1) == [PeerFrame("n2", 0, [ReplicaPutAck(1)])]
        schemes.append(link_scheme(n2, "n1"))
        cluster.opened.pop().close()
        turn_until(lambda: not link.connected, n2.turn)
    assert schemes == ["ipc", "tcp", "ipc"]


def test_node_stops_binding_where_the_probe_cannot_detect_a_listener(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(unix_sockets, "_probe", lambda _: errno.ECONNREFUSED)  # as under gVisor
    n1, binds = cluster.serve("n1"), []
    monkeypatch.setattr(zmq.Socket, "bind", lambda _, address: binds.append(address))
    tick(n1, after_s=60)
    assert binds == []
    assert n1.transport.snapshot().tcp_reason
    assert serving_transport(cluster, n1) == "tcp"


def test_second_process_of_a_node_leaves_the_first_one_its_sockets(cluster: Cluster) -> None:
    n1 = cluster.serve("n1")
    with pytest.raises(PortTakenError):
        cluster.serve("n1")
    assert serving_transport(cluster, n1) == "unix"
    assert path_of(cluster, "peer").is_socket()


@pytest.mark.parametrize(
    ("role", "owner"), [("peer", "client"), ("client", "n2"), ("client", "stranger")]
)
def test_socket_rejects_the_keys_of_other_roles_and_clusters(
    cluster: Cluster, tmp_path: Path, role: str, owner: str
) -> None:
    create_keys(tmp_path / "elsewhere", ["stranger"])
    keys = tmp_path / "elsewhere" if owner == "stranger" else cluster.keys
    n1 = cluster.serve("n1")
    cluster.connect(f"ipc://{path_of(cluster, role)}", load_key(key_path(keys, owner)))
    turn_until(lambda: n1.transport.snapshot().handshakes_refused == 1, n1.turn)
    assert n1.transport.snapshot().handshakes_accepted == 0


def test_key_file_without_a_secret_admits_nobody_to_the_socket(cluster: Cluster) -> None:
    public = cluster.key("n2").public
    key_path(cluster.keys, "n2").write_text(f'{{"public": "{public}"}}')
    n1 = cluster.serve("n1")
    cluster.connect(f"ipc://{path_of(cluster, 'peer')}", CurveKey(public))
    turn_until(lambda: n1.transport.snapshot().handshakes_refused == 1, n1.turn)


def test_socket_rejects_a_connection_without_a_password(cluster: Cluster) -> None:
    n1 = cluster.serve("n1")
    anonymous = cluster.connect(f"ipc://{path_of(cluster)}", None)
    turn_until(lambda: anonymous.has_seen_event(zmq.EVENT_DISCONNECTED), n1.turn)
    assert n1.transport.snapshot().handshakes_accepted == 0


def test_peer_cannot_send_in_the_name_of_another(cluster: Cluster) -> None:
    n1 = cluster.serve("n1")
    n2 = cluster.connect(f"ipc://{path_of(cluster, 'peer')}", cluster.key("n2"))
    n2.socket.send(encode_frame(PeerFrame("n3", 1, [])))
    turn_until(lambda: n1.transport.peer_traffic.malformed == {"impostor": 1}, n1.turn)


def test_moved_keys_find_the_socket_but_copied_and_replaced_keys_do_not(
    cluster: Cluster, tmp_path: Path
) -> None:
    cluster.serve("n1")

    def is_found(keys: Path) -> bool:
        endpoint = cluster.config.node("n1").client_endpoint
        return UnixSockets(keys).find(load_key(key_path(keys, "n1")), endpoint) is not None

    moved = cluster.keys.rename(tmp_path / "moved")
    assert is_found(moved)
    assert not is_found(shutil.copytree(moved, cluster.keys))
    key_path(moved, "n1").unlink()
    create_keys(moved, ["n1"])
    assert not is_found(moved)


def replace_with_link(directory: Path) -> None:
    directory.symlink_to(directory.rename(directory.with_name("target")))


@pytest.mark.parametrize(
    "expose",
    [
        pytest.param(lambda directory: directory.chmod(0o711), id="open to others"),
        pytest.param(lambda directory: directory.parent.chmod(0o777), id="replaceable"),
        pytest.param(replace_with_link, id="symbolic link"),
        pytest.param(lambda path: os.chown(path, NOBODY, -1), id="foreign", marks=as_root),
        pytest.param(
            lambda path: os.chown(path.parent, NOBODY, -1), id="foreign parent", marks=as_root
        ),
    ],
)
def test_directory_that_is_not_private_is_used_by_neither_side(
    cluster: Cluster, expose: Callable[[Path], None]
) -> None:
    n1 = cluster.serve("n1")
    expose(socket_directory())
    before = set(socket_directory().iterdir())
    assert serving_transport(cluster, n1) == "tcp"
    n2 = cluster.serve("n2")
    turn_until(lambda: bool(n1.node.links and n2.node.links), n1.turn, n2.turn)
    assert (link_scheme(n1, "n2"), link_scheme(n2, "n1")) == ("tcp", "tcp")
    assert set(socket_directory().iterdir()) == before


@as_root
def test_second_user_cannot_connect_to_plant_or_replace_a_socket(cluster: Cluster) -> None:
    cluster.serve("n1")
    path = path_of(cluster)
    path.chmod(0o777)  # The directory alone must protect it.
    os.seteuid(NOBODY)
    try:
        with socket.socket(socket.AF_UNIX) as intruder:
            for attempt in (
                lambda: intruder.connect(str(path)),
                lambda: intruder.bind(str(path.with_name("planted"))),
                path.unlink,
                lambda: path.parent.rename(path.parent.with_name("taken")),
            ):
                with pytest.raises(PermissionError):
                    attempt()
    finally:
        os.seteuid(0)


@pytest.mark.parametrize("name", ["missing/tmp", "long" * 30])
def test_node_serves_over_tcp_where_no_socket_can_be_created(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, name: str
) -> None:
    (unix_sockets.PARENT_DIRECTORY / ("long" * 30)).mkdir(mode=0o700)
    monkeypatch.setattr(unix_sockets, "PARENT_DIRECTORY", unix_sockets.PARENT_DIRECTORY / name)
    assert serving_transport(cluster, cluster.serve("n1")) == "tcp"
    assert "no Unix socket can be created" in caplog.text


@contextmanager
def free_descriptors(count: int) -> Iterator[None]:
    """Lower the limit on open files until only `count` more can be opened."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with ExitStack() as stack:
        probes = [stack.enter_context(socket.socket()).fileno() for _ in range(count + 1)]
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(probes), limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def test_node_offers_only_tcp_while_it_is_short_of_descriptors(cluster: Cluster) -> None:
    n1 = cluster.serve("n1")
    tick(n1, after_s=60)
    assert serving_transport(cluster, n1) == "unix"
    with free_descriptors(100):
        n1.transport.on_tick(SystemClock().now())
        cluster.serve("n2")
    assert list(socket_directory().iterdir()) == []
    assert serving_transport(cluster, n1) == "tcp"
    assert "`ulimit -n`" in n1.transport.snapshot().tcp_reason
    tick(n1, after_s=120)
    assert serving_transport(cluster, n1) == "unix"
    assert n1.transport.snapshot().tcp_reason == ""


def test_stalled_node_removes_its_sockets_before_connections_use_up_its_descriptors(
    cluster: Cluster,
) -> None:
    cluster.serve("n1")  # Its event loop never runs.
    path = path_of(cluster)
    with free_descriptors(100), socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(path))
        turn_until(lambda: not path.exists(), lambda: time.sleep(0.001))


@pytest.mark.parametrize("count", range(4))
def test_link_recovers_from_an_attempt_that_ran_out_of_descriptors(
    cluster: Cluster, count: int
) -> None:
    n1, n2 = cluster.serve("n1"), cluster.serve("n2")
    links = n1.transport.links
    with free_descriptors(count):
        n1.turn()
        turn_until(lambda: links.next_s() < math.inf, lambda: n1.transport.receive(5))
    turn_until(lambda: links.by_peer["n2"].connected, n1.turn, n2.turn)


def test_only_sockets_without_a_listener_are_removed(cluster: Cluster) -> None:
    cluster.serve("n1")
    (socket_directory() / "file").touch()
    before = set(socket_directory().iterdir())
    leave_stale_socket(socket_directory() / "killed")
    remove_stale_sockets()
    assert set(socket_directory().iterdir()) == before


def test_unknown_transport_is_rejected_before_a_cluster_is_created(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_TRANSPORT", "udp")
    with pytest.raises(ConfigError, match="unknown transport 'udp'"):
        kvctl.Cluster(name="shop", home=tmp_path / "home").up()
    assert not (tmp_path / "home").exists()
