"""The cluster configuration, which both kvctl and the nodes read.

A user writes a TOML file (see `sample_configs/`). `kvctl up` adds IDs and ports, and saves the
result as `cluster.json` in the cluster's directory. Both files decode to a `ClusterConfig`. Unknown
fields, wrong types and inconsistent settings raise `ConfigError` when the file is loaded.

Setting names end with their unit: `_ms`, `_s` or `_bytes`.

* `cluster`: the top-level configuration and the node definitions.
* `sections`: the TOML tables, such as `[quorum]` and `[timing]`.
* `data_centers`: per-data-center replication factors and consistency levels.
* `write_quorums`: the sets of nodes that may hold the only copies of a write.
* `dc_defaults`: the settings that a file with data centers can omit.
* `fixed_settings`: the hints for settings that cannot change once a cluster exists.
* `loader`: reads and writes configuration files.
* `parsing`: lenient JSON and TOML decoding, with readable error messages.
* `suggestions`: "did you mean" hints for misspelled names.
* `node_order`: the order in which node names are displayed.
* `node_layout`: the file names and exit codes of a node.
* `forced_removals`: the record that keeps a force-removed node from serving.
* `permissions`: the remedy for a file that the user may not open.
"""

from kvctl_node.config.cluster import (
    NAME_PATTERN,
    NODES_MAX,
    PARTITIONS_MAX,
    ClusterConfig,
    NodeSpec,
)
from kvctl_node.config.sections import (
    FRAME_BYTES_MAX,
    AutoscaleConfig,
    LimitsConfig,
    QuorumConfig,
    QuorumMode,
    RepairConfig,
    StorageConfig,
    TimingConfig,
    TracingConfig,
)

__all__ = [
    "FRAME_BYTES_MAX",
    "NAME_PATTERN",
    "NODES_MAX",
    "PARTITIONS_MAX",
    "AutoscaleConfig",
    "ClusterConfig",
    "LimitsConfig",
    "NodeSpec",
    "QuorumConfig",
    "QuorumMode",
    "RepairConfig",
    "StorageConfig",
    "TimingConfig",
    "TracingConfig",
]
