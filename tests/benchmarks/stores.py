"""The stores to compare. Each function returns a store's loads, and `stack` stops the store."""

import re
import shutil
import subprocess
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import psutil

import kvctl
from kvctl.gateway.settings import GatewaySettings
from tests.benchmarks.loads import (
    WORKLOADS,
    BenchLoad,
    EtcdLoad,
    Load,
    RedisBenchmarkLoad,
    SerialLoad,
)
from tests.cluster.check.external_stores import etcd_cluster, processes_in, redis_cluster

NODES = 3
SERIAL, SHALLOW, DEEP = 1, 16, 256
"""The numbers of requests in flight."""
REQUEST_TIMEOUT_S = 30.0
REDIS_FAILOVER_MS = 15_000
"""Redis's default, so that the load of another store cannot cause a failover."""
ETCD_CLIENT_MODULE = "go.etcd.io/etcd/client/v3@v3.6.8"


def start_builtin(stack: ExitStack) -> list[Load]:
    """Start the built-in store as `kvctl up` does, without syncs, and with linearizable keys.

    These clusters are temporary, so `fsync` is not their default.
    """
    synced, unsynced, linearizable = (
        stack.enter_context(kvctl.Cluster(nodes=NODES, durability=durability, linearizable=keys))
        for durability, keys in (("fsync", []), ("os", []), ("fsync", [""]))
    )
    name, both = f"kvctl {kvctl.__version__}", ("put", "get")
    synced.set_gateway(GatewaySettings(port=0))
    gateway = synced.gateway()
    servers = [*_nodes(synced), psutil.Process(gateway.pid)]
    return [
        *(_builtin_load(synced, name, depth, both) for depth in (SERIAL, SHALLOW)),
        _builtin_load(synced, name, DEEP, WORKLOADS),
        *(
            _builtin_load(unsynced, f"{name}, `--durability os`", depth, ("put",))
            for depth in (SERIAL, SHALLOW, DEEP)
        ),
        _builtin_load(linearizable, f"{name}, linearizable", DEEP, both),
        *(
            RedisBenchmarkLoad(f"{name}, Redis gateway", gateway.port, servers, depth)
            for depth in (SERIAL, DEEP)
        ),
    ]


def _builtin_load(
    cluster: kvctl.Cluster, name: str, in_flight: int, workloads: Sequence[str]
) -> Load:
    client, nodes = cluster.client(timeout_s=REQUEST_TIMEOUT_S), _nodes(cluster)
    if in_flight == SERIAL:
        return SerialLoad(name, client.put, lambda key: client.get(key).value, nodes, workloads)
    return BenchLoad(name, client, nodes, in_flight, workloads)


def _nodes(cluster: kvctl.Cluster) -> list[psutil.Process]:
    return [psutil.Process(pid) for pid in cluster.running_pids().values()]


def start_redis(stack: ExitStack) -> list[Load]:
    """Start a Redis Cluster."""
    directory = _scratch_directory(stack) / "store"
    url = stack.enter_context(redis_cluster(directory, NODES, failover_ms=REDIS_FAILOVER_MS))
    # A server briefly has a child process, which rewrites its append-only file.
    children = psutil.Process().children()
    servers = [server for server in processes_in(directory) if server in children]
    name, port = f"Redis Cluster {_version('redis-server')}", int(url.rpartition(":")[2])
    return [RedisBenchmarkLoad(name, port, servers, depth, NODES) for depth in (SERIAL, DEEP)]


def start_etcd(stack: ExitStack) -> list[Load]:
    """Start an etcd cluster with its default settings."""
    program = _build_etcd_client(_scratch_directory(stack))
    directory = _scratch_directory(stack) / "store"
    endpoints = stack.enter_context(etcd_cluster(directory, NODES)).removeprefix("etcd://")
    name, servers = f"etcd {_version('etcd')}", list(processes_in(directory))
    return [EtcdLoad(name, program, endpoints, servers, depth) for depth in (SERIAL, SHALLOW, DEEP)]


def _build_etcd_client(directory: Path) -> Path:
    shutil.copy(Path(__file__).with_name("etcd_client") / "main.go", directory)
    for arguments in ("mod init client", f"get {ETCD_CLIENT_MODULE}", "build -o client"):
        subprocess.run(["go", *arguments.split()], cwd=directory, check=True)
    return directory / "client"


def _version(program: str) -> str:
    output = subprocess.check_output([program, "--version"], text=True)
    return str(re.findall(r"\d+\.\d+\.\d+", output)[0])


def _scratch_directory(stack: ExitStack) -> Path:
    return Path(stack.enter_context(TemporaryDirectory(prefix="kvctl-bench-"))).resolve()


STORES: dict[str, Callable[[ExitStack], list[Load]]] = {
    "builtin": start_builtin,
    "etcd": start_etcd,
    "redis": start_redis,
}
