"""The stores to compare. Each function returns a store's loads, and `stack` stops the store."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import psutil
from redis import Redis

import kvctl
from kvctl.bench.echo_baseline import wait_for_compaction
from kvctl.extensions.cassandra.local.cluster_directory import CassandraDirectory, LocalCluster
from kvctl.extensions.cassandra.local.keyspace import serving_url
from kvctl.extensions.cassandra.local.processes import find_processes
from kvctl.extensions.targets.client_adapter import StoreClient, connect_external
from kvctl.extensions.targets.target import RequestOptions
from kvctl.gateway.settings import GatewaySettings
from kvctl.paths import cluster_directory
from tests.benchmarks.loads import (
    WORKLOADS,
    BenchLoad,
    Load,
    RedisBenchmarkLoad,
    RunFailedError,
    SerialLoad,
)
from tests.cluster.check.external_stores import (
    etcd_cluster,
    processes_in,
    redis_cluster,
    redis_server,
)
from tests.support.waiting import wait_until

NODES = 3
REQUEST_TIMEOUT_S = 30.0
REDIS_WAIT_MS = 3000
REDIS_FAILOVER_MS = 15_000
"""Redis's default, so that the load of another store cannot cause a failover."""
_CASSANDRA_OPTIONS = RequestOptions(timeout_s=REQUEST_TIMEOUT_S)


def start_builtin(stack: ExitStack) -> list[Load]:
    """Start the built-in store with its default settings, and twice with linearizable keys."""
    return [
        *_builtin_serial_loads(stack),
        _builtin_load(stack, "", WORKLOADS),
        _builtin_load(stack, ", linearizable", ("put", "get"), linearizable=[""]),
        _builtin_load(
            stack, ", linearizable, fsync", ("put",), linearizable=[""], durability="fsync"
        ),
    ]


def _builtin_serial_loads(stack: ExitStack) -> list[Load]:
    cluster = stack.enter_context(kvctl.Cluster(nodes=NODES))
    cluster.set_gateway(GatewaySettings(port=0))
    client, gateway = cluster.client(timeout_s=REQUEST_TIMEOUT_S), cluster.gateway()
    redis = stack.enter_context(Redis("127.0.0.1", gateway.port))
    nodes = [psutil.Process(pid) for pid in cluster.running_pids().values()]
    servers = [*nodes, psutil.Process(gateway.pid)]
    name = f"kvctl {kvctl.__version__}"
    return [
        SerialLoad(name, client.put, lambda key: client.get(key).value, nodes),
        SerialLoad(f"{name}, Redis gateway", redis.set, redis.get, servers),
    ]


def _builtin_load(
    stack: ExitStack, variant: str, workloads: Sequence[str], **settings: Any
) -> BenchLoad:
    cluster = stack.enter_context(kvctl.Cluster(nodes=NODES, **settings))
    client = cluster.client(timeout_s=REQUEST_TIMEOUT_S)
    servers = [psutil.Process(pid) for pid in cluster.running_pids().values()]
    name = f"kvctl {kvctl.__version__}{variant}"
    return BenchLoad(name, client, servers, wait_for_compaction, workloads)


def start_redis(stack: ExitStack) -> list[Load]:
    """Start a Redis Cluster. It gets a second, native client, since redis-py cannot saturate it."""
    directory = _server_directory(stack)
    url = stack.enter_context(redis_cluster(directory, NODES, failover_ms=REDIS_FAILOVER_MS))
    servers = list(processes_in(directory))
    port = int(url.rpartition(":")[2])
    return [
        _single_redis_load(stack),
        _replicated_redis_load(stack),
        RedisBenchmarkLoad("Redis Cluster, C client", port, servers),
        BenchLoad("Redis Cluster", stack.enter_context(connect_external(url)), servers),
    ]


def _single_redis_load(stack: ExitStack) -> Load:
    directory = _server_directory(stack)
    redis = stack.enter_context(Redis.from_url(stack.enter_context(redis_server(directory))))
    return SerialLoad("Redis, one server", redis.set, redis.get, list(processes_in(directory)))


def _replicated_redis_load(stack: ExitStack) -> Load:
    """Start a master and two replicas. As with N=3 and W=2, a put waits for a second server."""
    directory = _server_directory(stack)
    options = "--appendonly yes --appendfsync no --repl-diskless-sync-delay 0"
    url = stack.enter_context(redis_server(directory / "master", options))
    options += f" --replicaof 127.0.0.1 {url.rpartition(':')[2]}"
    for number in range(1, NODES):
        stack.enter_context(redis_server(directory / f"replica{number}", options))
    redis = stack.enter_context(Redis.from_url(url))

    def replicate(key: str, value: bytes, replicas: int) -> bool:
        pipeline = redis.pipeline(transaction=False).set(key, value)
        return bool(pipeline.wait(replicas, REDIS_WAIT_MS).execute()[1] >= replicas)

    def put(key: str, value: bytes) -> None:
        if not replicate(key, value, 1):
            raise RunFailedError(f"no Redis replica acknowledged {key}")

    wait_until(lambda: replicate("ready", b"", NODES - 1))
    # A replica briefly has a child process, which rewrites its append-only file.
    servers = [
        server for server in processes_in(directory) if server in psutil.Process().children()
    ]
    return SerialLoad("Redis, two replicas, `WAIT 1`", put, redis.get, servers)


def start_etcd(stack: ExitStack) -> list[Load]:
    """Start an etcd cluster with its default settings."""
    directory = _server_directory(stack)
    url = stack.enter_context(etcd_cluster(directory, NODES))
    client = stack.enter_context(connect_external(url))
    store, servers = stack.enter_context(client.borrow_store()), list(processes_in(directory))
    return [
        SerialLoad("etcd", store.write, lambda key: store.read(key).values[0], servers),
        BenchLoad("etcd", client, servers),
    ]


def start_cassandra(stack: ExitStack) -> list[Load]:
    """Start a local Cassandra cluster. Its internode proxy counts as a server.

    The client bypasses the proxy, which would otherwise add a hop that no other store has.
    """
    cluster = stack.enter_context(kvctl.Cluster(nodes=NODES, engine="cassandra", timeout_s=180.0))
    home = cluster.home.resolve()
    pids = [
        process.identity.pid
        for process in find_processes()
        if process.directory.is_relative_to(home)
    ]
    from kvctl.extensions.targets.cassandra.target import (
        CassandraTarget,  # needs the optional driver
    )

    url = serving_url(LocalCluster(CassandraDirectory(cluster_directory(cluster.name, home).path)))
    return [_cassandra_load(stack, StoreClient(CassandraTarget(url, _CASSANDRA_OPTIONS)), pids)]


def connect_cassandra(stack: ExitStack, url: str, pids: Sequence[int]) -> list[Load]:
    """Use a running Cassandra cluster, and delete the benchmark's keys afterward."""
    load = _cassandra_load(stack, connect_external(url, _CASSANDRA_OPTIONS), pids)
    stack.callback(load.remove_keys)
    return [load]


def _cassandra_load(stack: ExitStack, client: StoreClient, pids: Sequence[int]) -> BenchLoad:
    servers = [psutil.Process(pid) for pid in pids]
    stack.enter_context(client)
    client.target.create_schema()
    return BenchLoad("Cassandra", client, servers)


def _server_directory(stack: ExitStack) -> Path:
    return Path(stack.enter_context(TemporaryDirectory(prefix="kvctl-bench-"))).resolve() / "store"


STORES: dict[str, Callable[[ExitStack], list[Load]]] = {
    "builtin": start_builtin,
    "redis": start_redis,
    "etcd": start_etcd,
    "cassandra": start_cassandra,
}
