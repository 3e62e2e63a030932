"""Standalone Cassandra nodes, for tests that need a cluster that kvctl does not manage.

Unlike the nodes of `kvctl up --engine cassandra`, these accept any server settings, have no proxy,
and use one address each (127.0.0.1 and up) with the same ports, as a production cluster does.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from kvctl.errors import NodeStartError
from kvctl.extensions.cassandra.local.install import find_jars
from kvctl.extensions.cassandra.local.jvm import FAST_START, Jvm
from kvctl.extensions.cassandra.local.node_config import LOGBACK
from kvctl.extensions.cassandra.local.requirements import find_java
from tests.cluster.check.external_stores import free_ports, is_listening, run_servers
from tests.support.waiting import wait_until


@cache
def unavailable_reason() -> str:
    """Return why Cassandra cannot run on this host, or "" if it can."""
    try:
        find_java()
        jars = find_jars()
    except NodeStartError as error:
        return error.message
    return (
        ""
        if jars
        else "Cassandra is missing; run `python -m kvctl.extensions.cassandra.local.install`"
    )


@contextmanager
def cassandra_cluster(
    directory: Path,
    nodes: int = 1,
    *,
    port: int = 0,
    heap_mb: int = 256,
    settings: Mapping[str, object] = {},
) -> Iterator[str]:
    """Run a cluster and yield its `--target` URL. `settings` adds to `cassandra.yaml`."""
    hosts = [f"127.0.0.{number + 1}" for number in range(nodes)]
    storage_port, free_port = free_ports(2)
    port = port or free_port
    directory.mkdir(parents=True)
    log = directory / "logback.xml"
    log.write_text(LOGBACK)
    jvm = Jvm.locate(print)
    flags = (*QUICK_START_OPTIONS, "-Djava.net.preferIPv4Stack=true")
    commands = []
    for number, host in enumerate(hosts):
        config = directory / f"{host}.yaml"
        lines = {
            "initial_token": -(2**63) + number * 2**64 // nodes,
            "listen_address": host,
            "rpc_address": host,
            "storage_port": storage_port,
            "native_transport_port": port,
            "seed_provider": "[{class_name: org.apache.cassandra.locator.SimpleSeedProvider, "
            f'parameters: [{{seeds: "{hosts[0]}:{storage_port}"}}]}}]',
            **BASE_SETTINGS,
            **settings,
        }
        config.write_text("".join(f"{name}: {value}\n" for name, value in lines.items()))
        commands.append(jvm.server_command(config, log, heap_mb, *flags))

    def are_up() -> bool:
        for log_path, java in servers.items():
            code = java.poll()
            assert code is None, f"Java exited with code {code}:\n{log_path.read_text()[-2000:]}"
        return all(is_listening(host, port) for host in hosts)

    with run_servers(directory, commands) as servers:
        wait_until(are_up, "Cassandra to start", deadline_s=START_TIMEOUT_S)
        yield f"cassandra://{','.join(hosts)}:{port}"


START_TIMEOUT_S = 600.0
"""A node needs about ten seconds of CPU time to start, which takes far longer on a busy host."""
BASE_SETTINGS = {
    "cluster_name": "test",
    "num_tokens": 1,
    "auto_bootstrap": "false",
    "partitioner": "org.apache.cassandra.dht.Murmur3Partitioner",
    "endpoint_snitch": "SimpleSnitch",
    "commitlog_sync": "periodic",
    "commitlog_sync_period": "10000ms",
    "hints_flush_period": "500ms",
}
QUICK_START_OPTIONS = (
    *FAST_START,
    "-Dorg.apache.cassandra.disable_mbean_registration=true",
    "-Dcassandra.test.flush_local_schema_changes=false",
)
"""JVM options that also disable JMX metrics and schema flushes. Do not use them for benchmarks."""
