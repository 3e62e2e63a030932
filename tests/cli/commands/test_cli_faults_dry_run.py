"""Tests of what `--dry-run` predicts for a network partition of simulated nodes."""

from collections.abc import Callable

import pytest
from msgspec.structs import replace

from kvctl.cluster.engine import BuiltinEngine
from kvctl.engine.reports import ClusterStatus
from kvctl.paths import cluster_directory
from kvctl_node.config import NodeSpec
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.topology.cluster_map import Phase
from tests.cli.cli_run import Command
from tests.support import simulated_store
from tests.support.held_change import hold_change
from tests.support.node_statuses import node_status
from tests.support.simulated_store import SimulatedStore
from tests.unit.health.injected_faults import slow_disk

CONFIG = replace(
    simulated_store.CONFIG,
    nodes=(NodeSpec("n1"), NodeSpec("n2"), NodeSpec("n3")),
    replicas={},
    linearizable=(),
)
RANGES = CONFIG.partitions
Start = Callable[..., SimulatedStore]


@pytest.fixture
def start(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Start:
    """A function that starts three nodes with the given faults and settings."""

    def start(*faults: LinkFault, **settings: object) -> SimulatedStore:
        monkeypatch.setattr(simulated_store, "CONFIG", replace(CONFIG, **settings))
        store = request.getfixturevalue("simulated")

        def status(*_: object, **__: object) -> ClusterStatus:
            nodes = tuple(
                node_status(name, snapshot=store.nodes.node(name).snapshot(store.nodes.now))
                for name in store.nodes.running()
            )
            report = ClusterStatus(cluster=CONFIG.name, quorum=CONFIG.quorum, epoch=1, nodes=nodes)
            return report.with_details(faults, ())

        monkeypatch.setattr(BuiltinEngine, "status", status)
        return store

    return start


def sides(kvctl: Command, *groups: str) -> dict[str, dict]:
    document = kvctl("partition", *groups, "--dry-run", "-o", "json").document
    return {",".join(side["nodes"]): side for side in document["sides"]}


def test_only_the_side_with_a_quorum_can_read_and_write(kvctl: Command, start: Start) -> None:
    start()
    predicted = sides(kvctl, "n1", "n2,n3")
    failing = {name: (side["no_reads"], side["no_writes"]) for name, side in predicted.items()}
    assert failing == {"n1": (RANGES, RANGES), "n2,n3": (0, 0)}


def test_a_preview_beside_a_slow_disk_is_an_upper_bound(kvctl: Command, start: Start) -> None:
    start(slow_disk("n2", 600))
    result = kvctl("isolate", "n1", "--dry-run", "-o", "json")
    assert result.document["caveats"] == ["f2 delays commits"]
    assert "This is an upper bound because f2 delays commits." in result.stderr


@pytest.mark.parametrize("allow_stale", [False, True])
def test_a_lone_replica_serves_reads_if_they_may_be_stale(
    kvctl: Command, start: Start, allow_stale: bool
) -> None:
    start(allow_stale=allow_stale)
    alone = sides(kvctl, "n1", "n2,n3")["n1"]
    assert alone.get("reads_stale") == (RANGES if allow_stale else None)
    assert alone["no_writes"] == RANGES
    notes = kvctl("isolate", "n1", "--dry-run").stderr
    assert ("allow_stale" in notes) == ("Reads can be stale" in notes) == allow_stale


def test_a_joining_node_does_not_complete_a_quorum(kvctl: Command, start: Start) -> None:
    nodes = start().nodes
    hold_change(nodes, Phase.PENDING, add=[nodes.add_host("n4")])
    cluster_directory(CONFIG.name).save(nodes.config)
    assert sides(kvctl, "n1,n4", "n2,n3")["n1,n4"]["no_writes"] == RANGES
