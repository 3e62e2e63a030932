"""Cluster configurations with four times faster timing and few token ranges."""

from msgspec.structs import replace

from kvctl.demos.cluster_fixture import fast_timing
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl_node.config import ClusterConfig


def fast_config(options: UpOptions) -> ClusterConfig:
    """Return the configuration that `kvctl up` would use, with short intervals and 64 ranges."""
    config, _ = new_config("", options)
    return replace(config, timing=fast_timing(config.timing), partitions=64)
