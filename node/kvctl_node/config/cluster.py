"""The top-level cluster configuration and its node definitions."""

import re

import msgspec

from kvctl_node.config.data_centers import ConsistencyLevel, validate_data_centers
from kvctl_node.config.sections import (
    AutoscaleConfig,
    LimitsConfig,
    QuorumConfig,
    RepairConfig,
    StorageConfig,
    TimingConfig,
    TracingConfig,
    check_integers,
)
from kvctl_node.errors import ConfigError

NAME_PATTERN = re.compile(r"[a-z][a-z0-9-]{0,31}\Z")
ZONE_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}\Z")
RESERVED_NAME = "client"
"""Not allowed as a node name, because it names the CURVE key that all clients share."""
PARTITIONS_MAX = 1 << 16
NODES_MAX = 256
PREFIXES_MAX = 64


class NodeSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A node's name, placement and ports. A port is 0 until kvctl assigns it."""

    name: str
    capacity: float = 1.0
    """Relative weight. A node with capacity 2 owns twice as many virtual nodes as a node with
    capacity 1."""
    zone: str = ""
    """Failure domain, such as a rack. If empty, the node is in a zone of its own."""
    host: str = "127.0.0.1"
    client_port: int = 0
    peer_port: int = 0
    event_port: int = 0
    dc: str = ""
    """Data center name. Empty in a single-data-center cluster."""

    def validate(self) -> None:
        """Raise `ConfigError` if a field is invalid."""
        if not NAME_PATTERN.match(self.name):
            raise ConfigError(
                f"invalid node name {self.name!r}",
                hint="use up to 32 lower-case letters, digits or dashes, starting with a letter",
            )
        if self.name == RESERVED_NAME:
            raise ConfigError(f"node name {self.name!r} is reserved for the client encryption key")
        if self.zone and not ZONE_PATTERN.match(self.zone):
            raise ConfigError(
                f"invalid zone {self.zone!r} for node {self.name}",
                hint="use up to 64 letters, digits, dots, dashes or underscores",
            )
        if not _is_ipv4(self.host):
            raise ConfigError(
                f"the host of {self.name} must be an IPv4 address, not {self.host!r}",
                hint="use an address such as 127.0.0.1, which is reachable only from this machine",
            )
        if not 0.01 <= self.capacity <= 1000:
            raise ConfigError(
                f"the capacity of {self.name} must be between 0.01 and 1000, not {self.capacity}"
            )
        for port in (self.client_port, self.peer_port, self.event_port):
            if not 0 <= port <= 65535:
                raise ConfigError(f"invalid port number {port}")
        assigned = [port for port in self.ports if port]
        if len(set(assigned)) != len(assigned):
            raise ConfigError(f"node {self.name} uses the same port more than once: {assigned}")

    @property
    def ports(self) -> tuple[int, int, int]:
        """The client, peer and event ports."""
        return self.client_port, self.peer_port, self.event_port

    @property
    def client_endpoint(self) -> str:
        return f"tcp://{self.host}:{self.client_port}"

    @property
    def peer_endpoint(self) -> str:
        return f"tcp://{self.host}:{self.peer_port}"

    @property
    def event_endpoint(self) -> str:
        return f"tcp://{self.host}:{self.event_port}"


class ClusterConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The complete configuration of a cluster."""

    nodes: tuple[NodeSpec, ...]
    quorum: QuorumConfig = QuorumConfig()
    partitions: int = 1024
    """Number of equal token ranges in the ring (Q in the Dynamo paper). Must be a power of two, and
    cannot be changed after the cluster is created."""
    storage: StorageConfig = StorageConfig()
    limits: LimitsConfig = LimitsConfig()
    timing: TimingConfig = TimingConfig()
    repair: RepairConfig = RepairConfig()
    tracing: TracingConfig = TracingConfig()
    autoscale: AutoscaleConfig = AutoscaleConfig()
    replicas: dict[str, int] = {}
    """Replication factor of each data center. The values add up to `quorum.n`. Empty in a
    single-data-center cluster."""
    level: str = "quorum"
    """Default consistency level: `local`, `quorum` or `each`. The R and W settings apply to the
    `quorum` level."""
    linearizable: tuple[str, ...] = ()
    """Key prefixes whose keys are linearizable. An empty prefix matches every key. The prefixes
    cannot be changed after the cluster is created."""
    cluster_id: str = ""
    """Unique cluster ID, assigned once by `kvctl up`. Leave it out of a file that you write."""
    name: str = ""
    former_clusters: tuple[str, ...] = ()
    """IDs of the clusters that this cluster's directory was copied from, oldest first."""
    members_changed: bool = False
    """Set just before the first membership change. Until then, this configuration determines range
    ownership, so a node with a new disk does not need to fetch the topology from its peers."""
    made_at: str = ""
    """Where kvctl created the cluster directory, used to detect a copied directory. If empty, the
    check is skipped, for example on a second host."""
    ports_chosen: bool = False
    """Whether kvctl assigned all the ports, and may therefore reassign them if another program
    takes one."""
    allow_stale: bool = False
    """Whether a sloppy get that cannot reach a read quorum returns the value on the reachable
    primary replicas, marked as possibly stale. Clients apply this setting, and can override it."""

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the nodes."""
        return tuple(spec.name for spec in self.nodes)

    @property
    def centers(self) -> dict[str, str]:
        """Data center of each node, by node name. Empty in a single-data-center cluster."""
        return {spec.name: spec.dc for spec in self.nodes} if self.replicas else {}

    def validate(self) -> None:
        """Raise `ConfigError` for the first invalid or inconsistent setting."""
        if not self.nodes:
            raise ConfigError("a cluster needs at least one node")
        if len(self.nodes) > NODES_MAX:
            raise ConfigError(f"too many nodes: {len(self.nodes)} (the limit is {NODES_MAX})")
        names = self.names
        if len(set(names)) != len(names):
            duplicate = next(name for name in names if names.count(name) > 1)
            raise ConfigError(f"duplicate node name {duplicate!r}")
        for spec in self.nodes:
            spec.validate()
        self._validate_ports()
        self.quorum.validate()
        if ConsistencyLevel.parse(self.level) != ConsistencyLevel.QUORUM and not self.replicas:
            raise ConfigError(
                f"consistency level {self.level!r} requires more than one data center",
                hint="remove the `level` setting, and use R and W to control consistency",
            )
        validate_data_centers([spec.dc for spec in self.nodes], self.replicas, n=self.quorum.n)
        if self.quorum.n > len(self.nodes):
            raise ConfigError(
                f"replication factor N={self.quorum.n} exceeds the number of nodes "
                f"({len(self.nodes)})"
            )
        if not 8 <= self.partitions <= PARTITIONS_MAX or self.partitions & (self.partitions - 1):
            raise ConfigError(
                "`partitions` (the number of token ranges) must be a power of two between 8 and "
                f"{PARTITIONS_MAX}, not {self.partitions}"
            )
        for section in ("storage", "limits", "timing", "repair", "tracing", "autoscale"):
            check_integers(section, getattr(self, section))
        self.storage.validate()
        self.limits.validate(self.quorum.n)
        self.timing.validate()
        self.repair.validate(self.timing)
        self.tracing.validate()
        self._validate_prefixes()
        self.autoscale.validate()
        if self.autoscale.enabled and self.autoscale.min < self.quorum.n:
            raise ConfigError(
                f"autoscale.min must be at least N={self.quorum.n}, not {self.autoscale.min}"
            )

    def _validate_prefixes(self) -> None:
        """Raise `ConfigError` if there are too many linearizable prefixes, or one cannot match."""
        if len(self.linearizable) > PREFIXES_MAX:
            raise ConfigError(
                f"too many linearizable prefixes: {len(self.linearizable)} (the limit is "
                f"{PREFIXES_MAX})",
                hint="give the linearizable keys a common prefix",
            )
        for prefix in self.linearizable:
            try:
                size_bytes = len(prefix.encode())
            except UnicodeEncodeError as error:
                raise ConfigError(f"linearizable prefix {prefix!r} is not valid UTF-8") from error
            if size_bytes > self.limits.key_bytes_max:
                raise ConfigError(
                    f"a linearizable prefix is longer than any key: {size_bytes} bytes (the limit "
                    f"is {self.limits.key_bytes_max})"
                )

    def _validate_ports(self) -> None:
        """Raise `ConfigError` if two nodes on the same host use the same port."""
        port_owners: dict[tuple[str, int], str] = {}
        for spec in self.nodes:
            for port in spec.ports:
                owner = port_owners.setdefault((spec.host, port), spec.name)
                if port and owner != spec.name:
                    raise ConfigError(
                        f"{owner} and {spec.name} are both configured to use port {port}"
                    )

    def node(self, name: str) -> NodeSpec:
        """Return the definition of the named node. Raises `ConfigError` if the node is unknown."""
        for spec in self.nodes:
            if spec.name == name:
                return spec
        known = ", ".join(self.names)
        raise ConfigError(f"unknown node {name!r}", hint=f"use one of: {known}", rejected=name)


def _is_ipv4(text: str) -> bool:
    """Return whether `text` is an IPv4 address.

    This avoids the `ipaddress` module, which would add milliseconds to startup.
    """
    parts = text.split(".")
    return len(parts) == 4 and all(
        part.isascii() and part.isdigit() and len(part) <= 3 and int(part) <= 255 for part in parts
    )
