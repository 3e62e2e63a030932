"""A cluster that exists only on disk, for testing commands that only read files."""

from collections import Counter

from kvctl.paths import ClusterDirectory, cluster_directory, make_private_directory
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig

DEFAULT_QUORUM = QuorumConfig(3, 2, 2)


def make_cluster(
    name: str = "shop", quorum: QuorumConfig = DEFAULT_QUORUM, dc: str = ""
) -> ClusterDirectory:
    """Create a five-node cluster in KVCTL_HOME. `dc` has one data center letter per node."""
    directory = cluster_directory(name)
    make_private_directory(directory.path)
    nodes = tuple(
        NodeSpec(f"n{number}", client_port=7000 + number, dc=dc[number - 1 : number])
        for number in range(1, 6)
    )
    directory.write_format()
    replicas = dict(Counter(dc))
    directory.save(ClusterConfig(nodes, quorum, replicas=replicas, name=name, cluster_id="0" * 32))
    return directory
