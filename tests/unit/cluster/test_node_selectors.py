"""Tests for node selectors: lists of names, and data center faults that extend to joining nodes.

No nodes run here. The tests read the fault file that each node loads at startup.
"""

from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from kvctl.cluster.faults.injection import Network
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.change_request import decommission_request
from kvctl.engine.faults import FaultOptions
from kvctl.paths import ClusterDirectory, cluster_directory
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.node_layout import FAULTS_FILE
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.link_fault import decode_faults

Links = set[tuple[str, str]]
CONFIG = ClusterConfig(
    nodes=(NodeSpec("n1", dc="a"), NodeSpec("n2", dc="b"), NodeSpec("n3", dc="c")),
    quorum=QuorumConfig(3, 2, 2),
    replicas={"a": 1, "b": 1, "c": 1},
    cluster_id="1" * 32,
    name="shop",
)
NEW_NODE = "n4"


@pytest.fixture
def directory(tmp_path: Path) -> ClusterDirectory:
    directory = cluster_directory("shop", tmp_path)
    directory.path.mkdir(parents=True, mode=0o700)
    directory.write_format()
    directory.save(CONFIG)
    return directory


@pytest.fixture
def network(directory: ClusterDirectory) -> Network:
    return Network(directory)


def join(directory: ClusterDirectory, network: Network) -> None:
    """Add a node to data center b."""
    nodes = (*CONFIG.nodes, NodeSpec(NEW_NODE, dc="b"))
    directory.save(msgspec.structs.replace(CONFIG, nodes=nodes))
    network.extend_faults([NEW_NODE])


def links_at(directory: ClusterDirectory, node: str) -> Links:
    """Return the links that `node` would treat as cut or slow at startup."""
    path = directory.node(node) / FAULTS_FILE
    faults = decode_faults(path.read_bytes()) if path.exists() else ()
    assert len({fault.id for fault in faults}) == len(faults)
    return {link for fault in faults for link in fault.links}


def both_ways(first: str, second: str) -> Links:
    return {(first, second), (second, first)}


@pytest.mark.parametrize(
    ("begin", "covered"),
    [
        (
            lambda network: network.partition([["@a"], ["@b"]]),
            {
                "n1": both_ways("n1", "n2") | both_ways("n1", NEW_NODE),
                NEW_NODE: both_ways("n1", NEW_NODE),
            },
        ),
        (
            lambda network: network.isolate(["@b"]),
            {NEW_NODE: both_ways("n1", NEW_NODE) | both_ways("n3", NEW_NODE)},
        ),
        (
            lambda network: network.link(["@a>@b"], FaultOptions(delay_ms=80)),
            {"n1": {("n1", "n2"), ("n1", NEW_NODE)}},
        ),
        (lambda network: network.partition([["n1"], ["n2"]]), {NEW_NODE: set()}),
        (lambda network: (network.isolate(["@b"]), network.heal()), {NEW_NODE: set()}),
    ],
    ids=["partition", "isolated center", "slow link", "named servers only", "healed"],
)
def test_dc_fault_covers_nodes_that_join_later(
    directory: ClusterDirectory,
    network: Network,
    begin: Callable[[Network], object],
    covered: dict[str, Links],
) -> None:
    begin(network)
    join(directory, network)
    assert {node: links_at(directory, node) for node in covered} == covered
    for fault in network.faults():
        assert set(fault.links) >= covered.get("n1", set())


def test_fault_on_a_removed_data_center_does_not_block_a_join(
    directory: ClusterDirectory, network: Network
) -> None:
    network.partition([["@c"], ["@b"]])
    remaining = tuple(node for node in CONFIG.nodes if node.dc != "c")
    smaller = {"quorum": QuorumConfig(2, 2, 2), "replicas": {"a": 1, "b": 1}}
    directory.save(msgspec.structs.replace(CONFIG, nodes=remaining, **smaller))
    network.extend_faults(["n2"])
    assert links_at(directory, "n2") == both_ways("n3", "n2")


# ------------------------------------------------------------------ lists of nodes


@pytest.mark.parametrize("groups", [("n1", "n2,n3"), ("n1", ["n2", "n3"]), (["n1"], ["n2, n3"])])
def test_groups_may_be_lists_or_comma_separated_strings(
    network: Network, groups: tuple[str | list[str], ...]
) -> None:
    links = network.partition(groups).fault.links
    assert set(links) == both_ways("n1", "n2") | both_ways("n1", "n3")


def test_comma_separated_names_are_accepted_everywhere(
    directory: ClusterDirectory, network: Network
) -> None:
    assert network.isolate(["n1,n2"]).fault.links == network.isolate(["n1", "n2"]).fault.links
    slow = network.link(["n1>n2,n3>n1"], FaultOptions(delay_ms=5))
    assert slow.fault.links == (("n1", "n2"), ("n3", "n1"))
    state = LockedState(directory, CONFIG)
    assert (state.select_nodes(["n1,n2"]), state.select_nodes([])) == (("n1", "n2"), CONFIG.names)
    assert decommission_request(CONFIG, ["n2,n3"]).leaving == ("n2", "n3")
    with pytest.raises(InvalidRequestError, match="empty name"):
        network.partition(["n1,", "n2"])
