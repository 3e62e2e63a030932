"""Configurations of clusters that notice things four times as fast, and move few partitions."""

from __future__ import annotations

from msgspec.structs import replace

from kvctl.cluster.config.up_options import UpOptions, new_config
from kvctl.demos.fixture import fast_timing
from kvctl_node.config import ClusterConfig


def quick(options: UpOptions) -> ClusterConfig:
    """What `kvctl up` makes of the options, with short intervals and 64 partitions."""
    config, _ = new_config("", options)
    return replace(config, timing=fast_timing(config.timing), partitions=64)
