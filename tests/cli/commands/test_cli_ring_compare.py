"""Tests of `kvctl ring --compare`, whose row for kvctl must match what a join then moves."""

import re
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from kvctl.analysis import ring_comparison
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.topology.cluster_map import Phase
from tests.cli.cli_run import Command
from tests.support.faulty_store import faulty_store, plain_config
from tests.support.held_change import hold_change

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def one_placement(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ring_comparison, "_TOKENS_PER_AVERAGE", 1)


def draw_config(rng: Random) -> ClusterConfig:
    dcs = rng.choice([[""] * rng.randint(1, 7), [""] * 5, [*"aaaabb"]])
    zones = rng.choice([[""], ["x", "y", "z"]])
    nodes = tuple(
        NodeSpec(f"n{number}", capacity=rng.choice([1, 1, 2, 5]), zone=rng.choice(zones), dc=dc)
        for number, dc in enumerate(dcs, 1)
    )
    replicas = {"a": 3, "b": 2} if dcs[0] else {}
    n = sum(replicas.values()) or min(rng.choice([1, 2, 3, 3]), len(nodes))
    config = plain_config(0, replicas=replicas, quorum=QuorumConfig(n, 1, n), partitions=32)
    return replace(config, nodes=nodes)


@pytest.mark.sample(every=10, ci=[str(seed) for seed in range(1, 10)])
@pytest.mark.parametrize("seed", range(40))
def test_our_row_is_what_a_join_moves(kvctl: Command, home: Path, seed: int) -> None:
    config = draw_config(Random(seed))
    name = f"n{len(config.nodes) + 1}"
    with faulty_store(home, config) as store:
        rows = kvctl("ring", "--compare", "-o", "jsonl").lines
        nodes, before = store.nodes, store.nodes.ring.owners
        joiner = nodes.add_host(name, dc=config.nodes[0].dc)
        nodes.run_for(2)
        plan = nodes.change_members("n1", add=[joiner])
        chain = nodes.node("n1").parts.consensus.topology_log
        assert nodes.run_until(
            lambda: name in chain.active.by_name and not chain.active.is_changing
        )
        after = chain.active.old.rows
    gained = sum(len({*new} - {*old}) for old, new in zip(before, after, strict=True))
    [ours] = [row["moved"] for row in rows if row["scheme"] == "kvctl"]
    assert ours == pytest.approx(gained / sum(map(len, after))) == plan.moved


def test_the_table_says_which_rows_are_calculations(kvctl: Command, home: Path) -> None:
    with faulty_store(home, plain_config(5, partitions=1024)):
        outcome = kvctl("ring", "--compare")
        assert kvctl("ring", "--compare", "-o", "json").stderr == ""
        assert kvctl("ring", "--compare", "--explain").code == 2
    rows = dict(line.split("\t", 1) for line in outcome.text.splitlines())
    assert rows["hash mod node count"] == "1.00x\t1.00x\t50.0%"
    assert rows["kvctl (this cluster)"] == rows["ideal"] == "1.00x\t1.00x\t16.7%"
    assert "ring, 10 tokens per node" in rows
    assert "Only the kvctl row is this cluster's" in outcome.stderr
    assert outcome.stderr.startswith("If a node joins, 17% of the data moves; modulo hashing would")
    assert not any(word in outcome.stderr for word in ("hint", "zones", "ignores", "raises"))


@pytest.mark.parametrize(("nodes", "bars"), [(1, 1), (5, 5), (9, 9), (17, 15)])
def test_each_node_gets_a_bar_fullest_first(
    kvctl: Command, home: Path, nodes: int, bars: int
) -> None:
    config = plain_config(nodes, quorum=QuorumConfig(1, 1, 1))
    with faulty_store(home, config):
        _, modulo, one_token, *_ = kvctl("ring", "--compare", "-o", "table").text.splitlines()
    even, uneven = (re.findall("[▁-█]", row) for row in (modulo, one_token))
    assert len(even) == len(uneven) == bars * (2 if nodes <= 5 else 1)
    assert len(set(even)) == 1 and uneven == sorted(uneven, reverse=True)
    assert (uneven[0], uneven[-1] < even[0]) == ("█", nodes > 1)


def test_the_notes_explain_an_unusual_cluster(kvctl: Command, home: Path) -> None:
    nodes = (NodeSpec("n1", capacity=2, zone="x"), NodeSpec("n2"))
    with faulty_store(home, replace(plain_config(2, quorum=QuorumConfig(2, 2, 2)), nodes=nodes)):
        notes = kvctl("ring", "--compare").stderr
    for words in ("factor to 3", "ignores capacities", "over zones", "node add --count 2`"):
        assert words in notes


def test_a_ring_that_is_changing_is_not_compared(kvctl: Command, home: Path) -> None:
    with faulty_store(home, plain_config(4)) as store:
        hold_change(store.nodes, Phase.PENDING, remove=["n4"])
        outcome = kvctl("ring", "--compare")
    assert outcome.code == 2 and "in progress" in outcome.stderr
