"""`UpOptions`, the argument of `ClusterControl.up`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Quorum


@dataclass(frozen=True, slots=True)
class UpOptions:
    """The options of `kvctl up`. None or an empty collection means that an option was not given."""

    nodes: int | None = None
    replicas: int | None = None
    r: Quorum | None = None
    """The read quorum. A name such as `"all"` is converted to a number of replicas."""
    w: Quorum | None = None
    """The write quorum, with the same values as `r`."""
    mode: str | None = None
    level: str | None = None
    """The consistency level, which determines where a request needs a quorum."""
    durability: str | None = None
    partitions: int | None = None
    linearizable: Sequence[str] = ()
    """The prefixes of the linearizable keys."""
    base_port: int | None = None
    capacity: Mapping[str, float] = field(default_factory=dict)
    zone: Mapping[str, str] = field(default_factory=dict)
    dc: Mapping[str, int] = field(default_factory=dict)
    """The number of nodes in each data center."""
    dc_replicas: Mapping[str, int] = field(default_factory=dict)
    """The replication factor of each data center."""
    config: ClusterConfig | None = None
    """A parsed configuration file. The other options take precedence over it, and determine the
    nodes if it has none."""
    ephemeral: bool | None = None
    """Whether the cluster's directory is deleted when the cluster stops."""
    ttl_s: float | None = None
    """Seconds after which the cluster stops automatically."""
    cassandra_version: str | None = None
    """A series of Cassandra such as `4.1`, or a release such as `4.1.7`."""
    settings: Mapping[str, object] = field(default_factory=dict)
    """Cassandra's settings by name, as `kvctl config set` takes them."""
    schema: Path | None = None
    """A CQL file to apply once the Cassandra nodes are up."""
    foreground: bool = False
    """Whether the caller stays attached to the cluster, as `kvctl up --fg` does."""
    config_settings: frozenset[str] | None = None
    """The full names of the settings that the configuration file sets explicitly. Only these can
    conflict with an existing cluster. None means that every setting can."""
