"""The Java command lines of the Cassandra server and nodetool.

The module flags are those of the server's `conf/jvm17-server.options`.
"""

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from kvctl.extensions.cassandra.local.cluster_directory import LocalCluster
from kvctl.extensions.cassandra.local.install import default_version, ensure_jars, series_of
from kvctl.extensions.cassandra.local.requirements import find_java
from kvctl.extensions.cassandra.local.settings import INITIAL_HEAP_MB

SERVER_CLASS = "org.apache.cassandra.service.CassandraDaemon"
_OPENED = """
java.base/java.io java.base/java.lang java.base/java.lang.module java.base/java.lang.reflect
java.base/java.math java.base/java.nio java.base/java.util java.base/java.util.concurrent
java.base/java.util.concurrent.atomic java.base/jdk.internal.loader java.base/jdk.internal.math
java.base/jdk.internal.module java.base/jdk.internal.ref java.base/jdk.internal.reflect
java.base/jdk.internal.util.jar java.base/sun.nio.ch jdk.management/com.sun.management.internal
"""
_EXPORTED = """
java.base/java.lang.ref java.base/jdk.internal.misc java.base/jdk.internal.ref
java.base/jdk.internal.util java.base/sun.nio.ch java.management.rmi/com.sun.jmx.remote.internal.rmi
java.rmi/sun.rmi.registry java.rmi/sun.rmi.server java.sql/java.sql
java.management/com.sun.jmx.remote.security jdk.compiler/com.sun.tools.javac.file
jdk.unsupported/sun.misc
"""
FAST_START = (
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
    "-Dcassandra.test.ignore_sigar=true",
    "-Dcassandra.test.security.skip.provider.installation=true",
    "-Dcassandra.auth_bcrypt_gensalt_log2_rounds=4",
)
"""Flags that trade peak throughput for startup time, which makes them unsuitable for benchmarks."""


class Jvm(NamedTuple):
    """A Java executable and the directory of Cassandra's jars."""

    java: str
    jars: Path
    series: str

    @classmethod
    def locate(
        cls, notify: Callable[[str], None], version: str | None = None, fallback_java: str = ""
    ) -> Jvm:
        """Find Java and the jars, downloading the jars if necessary. Raises `NodeStartError`."""
        version = version or default_version()
        series = series_of(version)
        return cls(find_java(series, fallback_java), ensure_jars(version, notify), series)

    @classmethod
    def of(cls, cluster: LocalCluster) -> Jvm:
        """Locate the version that a cluster runs. Raises `NodeStartError`."""
        return cls.locate(cluster.caller.notify, cluster.state.version, cluster.state.java)

    def command(self, *flags: str) -> list[str]:
        """Return a command line that lacks only the main class and its arguments."""
        return [
            self.java,
            *flags,
            "-XX:+PerfDisableSharedMem",
            *(f"--add-opens={module}=ALL-UNNAMED" for module in _OPENED.split()),
            *(f"--add-exports={module}=ALL-UNNAMED" for module in _EXPORTED.split()),
            *("-cp", f"{self.jars}/*"),
        ]

    def server_command(self, config: Path, logback: Path, heap_mb: int, *flags: str) -> list[str]:
        """Return the command line of a node that stores its data in its working directory."""
        return [
            *self.command(*flags),
            f"-Xms{min(heap_mb, INITIAL_HEAP_MB)}m",
            f"-Xmx{heap_mb}m",
            f"-javaagent:{next(self.jars.glob('jamm-*.jar'))}",
            "-Djdk.attach.allowAttachSelf=true",
            "-Dio.netty.tryReflectionSetAccessible=true",
            f"-Dcassandra.config={config.as_uri()}",
            f"-Dlogback.configurationFile={logback}",
            "-Dcassandra.storagedir=.",
            "-Dcassandra-foreground=yes",
            "-Dcassandra.skip_wait_for_gossip_to_settle=0",
            "-Dcassandra.superuser_setup_delay_ms=0",
            SERVER_CLASS,
        ]
