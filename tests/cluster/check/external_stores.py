"""Real etcd and Redis servers for tests, which run on free ports and stop with the test."""

import shutil
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import psutil

from tests.support.ports import free_ports
from tests.support.waiting import wait_until


@contextmanager
def run_servers(
    directory: Path, commands: Sequence[Sequence[str]]
) -> Iterator[dict[Path, subprocess.Popen[bytes]]]:
    """Run each command in its own subdirectory, and yield the processes by log path.

    On exit, kill every process whose working directory is under `directory`.
    """
    servers = {}
    for number, command in enumerate(commands):
        server_dir = directory / f"server{number}"
        server_dir.mkdir(parents=True, exist_ok=True)
        with (server_dir / "log").open("wb") as log:
            servers[server_dir / "log"] = subprocess.Popen(
                command, cwd=server_dir, stdout=log, stderr=log, start_new_session=True
            )
    try:
        yield servers
    finally:
        for process in processes_in(directory):
            process.kill()
        shutil.rmtree(directory, ignore_errors=True)


def processes_in(directory: Path) -> Iterator[psutil.Process]:
    """Yield the processes whose working directory is under `directory`.

    Servers that a fault restarted are not children of the test process.
    """
    for process in psutil.process_iter(["cwd"]):
        if (process.info["cwd"] or "").startswith(str(directory)):
            yield process


def is_listening(host: str, port: int) -> bool:
    """Return True if the port accepts TCP connections."""
    try:
        socket.create_connection((host, port)).close()
    except OSError:
        return False
    return True


@contextmanager
def redis_server(directory: Path, options: str = "", *, config_file: str = "") -> Iterator[str]:
    """Run a single Redis server in `directory / "server0"`, and yield its URL."""
    [port] = free_ports(1)
    command = f"redis-server {config_file} --port {port} --bind 127.0.0.1 {options} --save"
    with run_servers(directory, [command.split()]):
        wait_until(lambda: is_listening("127.0.0.1", port))
        yield f"redis://127.0.0.1:{port}"


@contextmanager
def etcd_cluster(directory: Path, members: int = 3) -> Iterator[str]:
    """Run an etcd cluster and yield its `--target` URL."""
    ports = free_ports(2 * members)
    clients, peers = ports[:members], ports[members:]
    initial_cluster = ",".join(f"m{n}=http://127.0.0.1:{port}" for n, port in enumerate(peers))
    commands = [
        [
            "etcd",
            f"--name=m{number}",
            "--data-dir=data",
            f"--listen-client-urls=http://127.0.0.1:{client}",
            f"--advertise-client-urls=http://127.0.0.1:{client}",
            f"--listen-peer-urls=http://127.0.0.1:{peer}",
            f"--initial-advertise-peer-urls=http://127.0.0.1:{peer}",
            f"--initial-cluster={initial_cluster}",
        ]
        for number, (client, peer) in enumerate(zip(clients, peers, strict=True))
    ]
    from kvctl.extensions.targets.etcd import request_server
    from kvctl.text.store_url import parse_url
    from kvctl_node.errors import UnavailableError

    url = "etcd://" + ",".join(f"127.0.0.1:{port}" for port in clients)

    def is_up(port: int) -> bool:
        try:
            status = request_server(f"127.0.0.1:{port}", "maintenance/status", {}, parse_url(url))
            return "leader" in status
        except UnavailableError:
            return False

    with run_servers(directory, commands):
        wait_until(lambda: all(map(is_up, clients)))
        yield url


@contextmanager
def redis_cluster(directory: Path, masters: int = 3, *, failover_ms: int = 500) -> Iterator[str]:
    """Run a Redis Cluster and yield its `--target` URL.

    In port order, the first servers are the masters, and the rest are their replicas in the same
    order.
    """
    ports = free_ports(4 * masters)
    clients, buses = sorted(ports[: 2 * masters]), ports[2 * masters :]
    commands = [
        f"redis-server --port {client} --cluster-port {bus} --bind 127.0.0.1 --cluster-enabled yes "
        f"--cluster-node-timeout {failover_ms} --appendonly yes --appendfsync no --save "
        "--cluster-replica-validity-factor 0 --set-proc-title no "
        "--repl-diskless-sync-delay 0".split()
        for client, bus in zip(clients, buses, strict=True)
    ]
    with run_servers(directory, commands):
        _join(clients, buses)
        yield f"redis://127.0.0.1:{clients[0]}"


def _join(ports: Sequence[int], buses: Sequence[int]) -> None:
    """Join new, unconnected servers into one cluster."""
    from redis import Redis
    from redis.exceptions import RedisError

    servers = [Redis(port=port) for port in ports]
    masters, replicas = servers[: len(servers) // 2], servers[len(servers) // 2 :]

    def responds(server: Redis) -> bool:
        try:
            return bool(server.ping())
        except RedisError:
            return False

    def knows_all_nodes(server: Redis) -> bool:
        return int(server.cluster("INFO")["cluster_known_nodes"]) == len(servers)

    wait_until(lambda: all(map(responds, servers)))
    share = 16384 // len(masters) + 1
    for number, server in enumerate(servers):
        server.execute_command("CLUSTER SET-CONFIG-EPOCH", number + 1)
        if number:
            server.execute_command("CLUSTER MEET", "127.0.0.1", ports[0], buses[0])
        if server in masters:
            last = min(16383, (number + 1) * share - 1)
            server.execute_command("CLUSTER ADDSLOTSRANGE", number * share, last)
    wait_until(lambda: all(map(knows_all_nodes, servers)))
    for master, replica in zip(masters, replicas, strict=True):
        replica.execute_command("CLUSTER REPLICATE", master.execute_command("CLUSTER MYID"))

    def is_ready(server: Redis) -> bool:
        is_linked = server.info("replication").get("master_link_status", "up") == "up"
        return is_linked and server.cluster("INFO")["cluster_state"] == "ok"

    wait_until(lambda: all(map(is_ready, servers)))
    for server in servers:
        server.close()
