"""Real Apache Cassandra nodes, for tests and manual experiments.

    python -m tests.cluster.check.cassandra_nodes --install     download Cassandra with Maven
    python -m tests.cluster.check.cassandra_nodes --nodes 3     start three nodes, print the URL

The nodes need Java 17. Each has its own address, starting at 127.0.0.1, and all use the same ports.
They stop on Ctrl-C or when standard input is closed.

The JVM options come from Cassandra's `conf/jvm17-server.options`, without the tuning for large
heaps. Tests use `quick` mode, which starts faster by limiting JIT compilation and disabling
features that clients cannot observe. Do not use that mode for benchmarks.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from platformdirs import user_cache_path

from tests.cluster.check.external_stores import free_ports, is_listening, run_servers, wait_until

JARS = Path(
    os.environ.get("KVCTL_TEST_CASSANDRA") or user_cache_path("kvctl-tests") / "cassandra-5.0.9"
)
"""The directory where Maven installs Cassandra and where tests look for it."""
ADD_OPENS = """
java.base/java.io java.base/java.lang java.base/java.lang.module java.base/java.lang.reflect
java.base/java.math java.base/java.nio java.base/java.util java.base/java.util.concurrent
java.base/java.util.concurrent.atomic java.base/jdk.internal.loader java.base/jdk.internal.math
java.base/jdk.internal.module java.base/jdk.internal.ref java.base/jdk.internal.reflect
java.base/jdk.internal.util.jar java.base/sun.nio.ch jdk.management/com.sun.management.internal
"""
ADD_EXPORTS = """
java.base/java.lang.ref java.base/jdk.internal.misc java.base/jdk.internal.ref
java.base/jdk.internal.util java.base/sun.nio.ch java.management.rmi/com.sun.jmx.remote.internal.rmi
java.rmi/sun.rmi.registry java.rmi/sun.rmi.server java.sql/java.sql
jdk.compiler/com.sun.tools.javac.file jdk.unsupported/sun.misc
"""
LOGBACK_CONFIG = """
<configuration>
  <appender name="OUT" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d %-5level %logger{0}: %msg%n</pattern></encoder>
  </appender>
  <root level="INFO"><appender-ref ref="OUT"/></root>
</configuration>
"""


def unavailable_reason() -> str:
    """Return why Cassandra cannot run on this host, or "" if it can."""
    if not shutil.which("java"):
        return "Java is not installed"
    if not any(JARS.glob("cassandra-all-*.jar")):
        return "Cassandra is missing; run `python -m tests.cluster.check.cassandra_nodes --install`"
    return ""


def install() -> None:
    """Download Cassandra and its dependencies with Maven, unless they are already installed."""
    if JARS.exists():
        return
    pom = Path(__file__).with_name("cassandra_jars.xml")
    JARS.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=JARS.parent) as staging:
        jars = Path(staging) / "jars"
        goal = f"dependency:copy-dependencies -DoutputDirectory={jars} -DincludeScope=runtime"
        subprocess.run(["mvn", "-q", "-B", "-f", str(pom), *goal.split()], check=True)
        jars.rename(JARS)


@contextmanager
def cassandra_cluster(
    directory: Path,
    nodes: int = 1,
    *,
    port: int = 0,
    heap_mb: int = 256,
    quick: bool = True,
    settings: Mapping[str, object] = {},
) -> Iterator[str]:
    """Run a cluster and yield its `--target` URL. `settings` adds to `cassandra.yaml`."""
    hosts = [f"127.0.0.{number + 1}" for number in range(nodes)]
    storage_port, free_port = free_ports(2)
    port = port or free_port
    directory.mkdir(parents=True)
    log = directory / "logback.xml"
    log.write_text(LOGBACK_CONFIG)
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
        commands.append(
            [*_java_command(heap_mb, quick=quick), *_node_properties(config, log), DAEMON]
        )

    def are_up() -> bool:
        for log_path, java in servers.items():
            code = java.poll()
            assert code is None, f"Java exited with code {code}:\n{log_path.read_text()[-2000:]}"
        return all(is_listening(host, port) for host in hosts)

    with run_servers(directory, commands) as servers:
        wait_until(are_up, START_TIMEOUT_S)
        yield f"cassandra://{','.join(hosts)}:{port}"


START_TIMEOUT_S = 600.0
"""A node needs about ten seconds of CPU time to start, which takes far longer on a busy host."""
DAEMON = "org.apache.cassandra.service.CassandraDaemon"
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
"""Acknowledged writes are in the commit log, and the operating system flushes it. A killed process
therefore loses nothing, as with kvctl's `os` durability.
"""
QUICK_START_OPTIONS = (
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
    "-Dorg.apache.cassandra.disable_mbean_registration=true",
    "-Dcassandra.test.ignore_sigar=true",
    "-Dcassandra.test.security.skip.provider.installation=true",
    "-Dcassandra.test.flush_local_schema_changes=false",
    "-Dcassandra.auth_bcrypt_gensalt_log2_rounds=4",
)
"""JVM options that disable JMX metrics and schema flushes, and use cheap password hashes."""


def _java_command(heap_mb: int, *, quick: bool) -> list[str]:
    return [
        "java",
        f"-Xms{heap_mb}m",
        f"-Xmx{heap_mb}m",
        *(QUICK_START_OPTIONS if quick else ["-XX:+UseG1GC"]),
        "-XX:+PerfDisableSharedMem",
        *(f"--add-opens={module}=ALL-UNNAMED" for module in ADD_OPENS.split()),
        *(f"--add-exports={module}=ALL-UNNAMED" for module in ADD_EXPORTS.split()),
        "-Djdk.attach.allowAttachSelf=true",
        "-Dio.netty.tryReflectionSetAccessible=true",
        "-Djava.net.preferIPv4Stack=true",
        f"-javaagent:{next(JARS.glob('jamm-*.jar'))}",
        "-cp",
        f"{JARS}/*",
    ]


def _node_properties(config: Path, log: Path) -> list[str]:
    return [
        f"-Dcassandra.config={config.as_uri()}",
        "-Dcassandra.storagedir=.",
        "-Dcassandra-foreground=yes",
        f"-Dlogback.configurationFile={log}",
        "-Dcassandra.skip_wait_for_gossip_to_settle=0",
        "-Dcassandra.superuser_setup_delay_ms=0",
    ]


def main() -> None:
    """Install Cassandra, or run nodes for manual experiments."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--install", action="store_true", help="Download Cassandra with Maven.")
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--port", type=int, default=9042)
    parser.add_argument("--heap", type=int, default=256, help="Heap size per node in megabytes.")
    parser.add_argument("--quick", action="store_true", help="Start faster but run slower.")
    arguments = parser.parse_args()
    if arguments.install:
        install()
        return
    if unavailable_reason():
        sys.exit(unavailable_reason())
    directory = Path(tempfile.mkdtemp(prefix="cassandra-")) / "nodes"
    nodes = cassandra_cluster(
        directory,
        arguments.nodes,
        port=arguments.port,
        heap_mb=arguments.heap,
        quick=arguments.quick,
    )
    with nodes as url:
        print(url, flush=True)
        try:
            sys.stdin.read()
        except KeyboardInterrupt:
            pass


if __name__ == "__main__":
    main()
