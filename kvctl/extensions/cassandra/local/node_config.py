"""A node's configuration files and command line, which are generated at every start."""

import json
import re
from collections.abc import Iterable, Mapping
from pathlib import Path

from kvctl.errors import HomeError
from kvctl.extensions.cassandra.local.access import prepare_access
from kvctl.extensions.cassandra.local.cluster_directory import (
    DEFAULT_DC,
    DEFAULT_RACK,
    HOST,
    CassandraDirectory,
    JoinMode,
    LocalCluster,
)
from kvctl.extensions.cassandra.local.jvm import FAST_START, Jvm
from kvctl.extensions.cassandra.local.settings import Settings, heap_mb, jvm_options, yaml_settings
from kvctl.paths import make_private_directory, write_private_file

LOGBACK = """\
<configuration>
  <appender name="OUT" class="ch.qos.logback.core.ConsoleAppender">
    <encoder>
      <pattern>%d{"yyyy-MM-dd'T'HH:mm:ss.SSS'Z'", UTC} %-5level %logger{0}: %msg%n</pattern>
    </encoder>
  </appender>
  <root level="INFO"><appender-ref ref="OUT"/></root>
</configuration>
"""
_SETTINGS = {
    "partitioner": "org.apache.cassandra.dht.Murmur3Partitioner",
    "endpoint_snitch": "GossipingPropertyFileSnitch",
    "listen_on_broadcast_address": False,
    "broadcast_address": HOST,
    "broadcast_rpc_address": HOST,
}
# Do not add `cassandra.test.flush_local_schema_changes=false` to start faster. A node loads its
# schema before it replays the commit log, so after a crash it would skip the writes to new tables.
_FLAGS = (
    "-XX:+ExitOnOutOfMemoryError",
    # Gossip on one host needs much less than the default 30 s to spread a ring change.
    "-Dcassandra.ring_delay_ms=5000",
    "-Dcassandra.shutdown_announce_in_ms=500",
    "-Dcassandra.test.messagingService.nonGracefulShutdown=true",
)
_HEADER = "# kvctl rewrites this file at every start. To change it, use `kvctl config set`.\n"


def node_settings(cluster: LocalCluster, name: str) -> dict[str, object]:
    """Return the part of `cassandra.yaml` that gives a node its place in the cluster."""
    config, nodes = cluster.config, cluster.state.nodes
    spec, node = config.node(name), nodes[name]
    seeds = [other for other in config.nodes if nodes[other.name].join is JoinMode.MEMBER]
    return {
        "cluster_name": f"{config.name}-{config.cluster_id[:8]}",
        "num_tokens": len(node.tokens),
        "initial_token": ",".join(map(str, node.tokens)),
        "auto_bootstrap": node.join is not JoinMode.MEMBER,
        "listen_address": cluster.state.listen_host,
        "rpc_address": cluster.state.listen_host,
        "storage_port": spec.peer_port,
        "native_transport_port": spec.client_port,
        "seed_provider": seed_provider(seed.peer_port for seed in seeds),
    }


def seed_provider(ports: Iterable[int]) -> list[object]:
    """Return the `seed_provider` setting for the nodes with these internode ports."""
    return [
        {
            "class_name": "org.apache.cassandra.locator.SimpleSeedProvider",
            "parameters": [{"seeds": ",".join(f"{HOST}:{port}" for port in ports)}],
        }
    ]


def write_server_files(
    home: Path,
    jvm: Jvm,
    settings: Settings,
    identity: Mapping[str, object],
    *flags: str,
    dc: str = "",
    rack: str = "",
) -> list[str]:
    """Write a server's configuration files, and return its command line, which starts with `flags`.

    `identity` holds the `cassandra.yaml` settings that differ between nodes or clusters.
    """
    yaml, logback, racks = home / "cassandra.yaml", home / "logback.xml", home / "rackdc.properties"
    own = {key: json.dumps(value) for key, value in {**_SETTINGS, **identity}.items()}
    lines = [f"{key}: {text}\n" for key, text in (own | yaml_settings(settings)).items()]
    write_private_file(yaml, "".join([_HEADER, *lines]).encode())
    write_private_file(logback, LOGBACK.encode())
    write_private_file(racks, f"dc={dc or DEFAULT_DC}\nrack={rack or DEFAULT_RACK}\n".encode())
    options = jvm_options(settings)
    has_collector = any(re.fullmatch(r"-XX:\+Use\w+GC", option) for option in options)
    return jvm.server_command(
        yaml,
        logback,
        heap_mb(settings),
        *flags,
        *(flag for flag in FAST_START if not (has_collector and flag == "-XX:+UseSerialGC")),
        *_FLAGS,
        f"-Dcassandra-rackdc.properties={racks.as_uri()}",
        *options,  # The JVM uses the last value of a repeated option.
    )


def requires_password(cluster: LocalCluster, name: str) -> bool:
    """Return True if a node was last started with password authentication."""
    return "PasswordAuthenticator" in chosen_authenticator(cluster.directory, name)


def chosen_authenticator(directory: CassandraDirectory, name: str) -> str:
    """Return the `authenticator` setting with which a node was last started, or "" if unset."""
    path = directory.node(name) / "cassandra.yaml"
    try:
        return "".join(re.findall(r"\nauthenticator\b(.*)", path.read_text("utf-8", "replace")))
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise HomeError(f"cannot read {path}: {error.strerror}") from error


def prepare_node(cluster: LocalCluster, name: str, jvm: Jvm, *flags: str) -> list[str]:
    """Write a node's configuration files, and return its command line."""
    spec, home = cluster.config.node(name), cluster.directory.node(name)
    make_private_directory(home)
    join_flags = {
        # Skip the check for address collisions, which needs a peer, so that a node can start alone
        # or behind a network partition. kvctl has already checked that its ports are free.
        JoinMode.MEMBER: ["-Dcassandra.allow_unsafe_join=true"],
        JoinMode.BOOTSTRAP: ["-Dcassandra.reset_bootstrap_progress=true"],
        JoinMode.REPLACE: [
            f"-Dcassandra.replace_address_first_boot={HOST}:{spec.peer_port}",
            "-Dcassandra.reset_bootstrap_progress=true",
        ],
    }
    return write_server_files(
        home,
        jvm,
        cluster.state.settings,
        node_settings(cluster, name),
        *flags,
        *join_flags[cluster.state.nodes[name].join],
        f"-Dcassandra.jmx.local.port={spec.event_port}",
        *prepare_access(home),
        dc=spec.dc,
        rack=spec.zone,
    )
