"""Real nodes of Apache Cassandra, for tests and by hand.

    python -m tests.cluster.check.cassandra_nodes --install     Maven brings the server, once
    python -m tests.cluster.check.cassandra_nodes --nodes 3     start three, print their URL

They need Java 17. Each has an address of its own, 127.0.0.1 and up, and all have the same ports.
They end with Ctrl-C, or when the standard input is closed.

The options for Java are those of the server's own `conf/jvm17-server.options`, without what makes
large heaps quick. Nodes of tests start sooner, since Java translates them less carefully and they
leave out what no client sees: that is not for measuring (`quick`).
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

from tests.cluster.check.external_stores import free_ports, listens, servers_in, wait_until

JARS = Path(
    os.environ.get("KVCTL_TEST_CASSANDRA") or user_cache_path("kvctl-tests") / "cassandra-5.0.9"
)
"""Where Maven puts the server, and tests look for it."""
OPENED = """
java.base/java.io java.base/java.lang java.base/java.lang.module java.base/java.lang.reflect
java.base/java.math java.base/java.nio java.base/java.util java.base/java.util.concurrent
java.base/java.util.concurrent.atomic java.base/jdk.internal.loader java.base/jdk.internal.math
java.base/jdk.internal.module java.base/jdk.internal.ref java.base/jdk.internal.reflect
java.base/jdk.internal.util.jar java.base/sun.nio.ch jdk.management/com.sun.management.internal
"""
EXPORTED = """
java.base/java.lang.ref java.base/jdk.internal.misc java.base/jdk.internal.ref
java.base/jdk.internal.util java.base/sun.nio.ch java.management.rmi/com.sun.jmx.remote.internal.rmi
java.rmi/sun.rmi.registry java.rmi/sun.rmi.server java.sql/java.sql
jdk.compiler/com.sun.tools.javac.file jdk.unsupported/sun.misc
"""
LOG = """
<configuration>
  <appender name="OUT" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d %-5level %logger{0}: %msg%n</pattern></encoder>
  </appender>
  <root level="INFO"><appender-ref ref="OUT"/></root>
</configuration>
"""


def why_none() -> str:
    """Why no node can start here; "" if one can."""
    if not shutil.which("java"):
        return "there is no Java here"
    if not any(JARS.glob("cassandra-all-*.jar")):
        return (
            "there is no Cassandra here (python -m tests.cluster.check.cassandra_nodes --install)"
        )
    return ""


def install() -> None:
    """Have Maven bring the server and all that it needs, unless it is there."""
    if JARS.exists():
        return
    definition = Path(__file__).with_name("cassandra_jars.xml")
    JARS.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=JARS.parent) as place:
        whole = Path(place) / "jars"
        goal = f"dependency:copy-dependencies -DoutputDirectory={whole} -DincludeScope=runtime"
        subprocess.run(["mvn", "-q", "-B", "-f", str(definition), *goal.split()], check=True)
        whole.rename(JARS)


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
    """Its URL for `--target`. `settings`: more lines of `cassandra.yaml`."""
    hosts = [f"127.0.0.{number + 1}" for number in range(nodes)]
    storage_port, free = free_ports(2)
    port = port or free
    directory.mkdir(parents=True)
    log = directory / "logback.xml"
    log.write_text(LOG)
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
            **USUAL,
            **settings,
        }
        config.write_text("".join(f"{name}: {value}\n" for name, value in lines.items()))
        commands.append([*_java(heap_mb, quick=quick), *_where(config, log), DAEMON])

    def are_up() -> bool:
        for said, java in servers.items():
            code = java.poll()
            assert code is None, f"Java has ended with {code}:\n{said.read_text()[-2000:]}"
        return all(listens(host, port) for host in hosts)

    with servers_in(directory, commands) as servers:
        wait_until(are_up, START_TIMEOUT_S)
        yield f"cassandra://{','.join(hosts)}:{port}"


START_TIMEOUT_S = 600.0
"""A node needs ten seconds of processor time to start, which others may want, too."""
DAEMON = "org.apache.cassandra.service.CassandraDaemon"
USUAL = {
    "cluster_name": "test",
    "num_tokens": 1,
    "auto_bootstrap": "false",
    "partitioner": "org.apache.cassandra.dht.Murmur3Partitioner",
    "endpoint_snitch": "SimpleSnitch",
    "commitlog_sync": "periodic",
    "commitlog_sync_period": "10000ms",
    "hints_flush_period": "500ms",
}
"""An acknowledged write is in the log, and the system writes that to the disk: so a killed process
loses nothing, as with kvctl's durability `os`."""
QUICK = (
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
"""No figures for JMX, no table written for each change of the schema, a cheap hash of passwords."""


def _java(heap_mb: int, *, quick: bool) -> list[str]:
    return [
        "java",
        f"-Xms{heap_mb}m",
        f"-Xmx{heap_mb}m",
        *(QUICK if quick else ["-XX:+UseG1GC"]),
        "-XX:+PerfDisableSharedMem",
        *(f"--add-opens={module}=ALL-UNNAMED" for module in OPENED.split()),
        *(f"--add-exports={module}=ALL-UNNAMED" for module in EXPORTED.split()),
        "-Djdk.attach.allowAttachSelf=true",
        "-Dio.netty.tryReflectionSetAccessible=true",
        "-Djava.net.preferIPv4Stack=true",
        f"-javaagent:{next(JARS.glob('jamm-*.jar'))}",
        "-cp",
        f"{JARS}/*",
    ]


def _where(config: Path, log: Path) -> list[str]:
    return [
        f"-Dcassandra.config={config.as_uri()}",
        "-Dcassandra.storagedir=.",
        "-Dcassandra-foreground=yes",
        f"-Dlogback.configurationFile={log}",
        "-Dcassandra.skip_wait_for_gossip_to_settle=0",
        "-Dcassandra.superuser_setup_delay_ms=0",
    ]


def main() -> None:
    """Start nodes for somebody who tries something by hand."""
    options = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    options.add_argument("--install", action="store_true", help="have Maven bring the server")
    options.add_argument("--nodes", type=int, default=1)
    options.add_argument("--port", type=int, default=9042)
    options.add_argument("--heap", type=int, default=256, help="megabytes for each node")
    options.add_argument("--quick", action="store_true", help="start sooner, work slower")
    given = options.parse_args()
    if given.install:
        install()
        return
    if why_none():
        sys.exit(why_none())
    place = Path(tempfile.mkdtemp(prefix="cassandra-")) / "nodes"
    nodes = cassandra_cluster(
        place, given.nodes, port=given.port, heap_mb=given.heap, quick=given.quick
    )
    with nodes as url:
        print(url, flush=True)
        try:
            sys.stdin.read()
        except KeyboardInterrupt:
            pass


if __name__ == "__main__":
    main()
