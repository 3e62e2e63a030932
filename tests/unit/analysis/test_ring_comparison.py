"""Tests of the figures behind `kvctl ring --compare`."""

from collections import Counter
from random import Random

import pytest

from kvctl.analysis import ring_comparison
from kvctl.analysis.ring_comparison import compare_schemes
from kvctl.schemas.cluster import SchemeDocument
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.topology.initial import initial_topology

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def fewer_placements(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ring_comparison, "_TOKENS_PER_AVERAGE", 4000)


def compare(n: int, *capacities: float) -> dict[str | int, SchemeDocument]:
    """Return the rows by the name of their scheme, or by their number of tokens."""
    nodes = tuple(NodeSpec(f"n{index}", capacity=size) for index, size in enumerate(capacities))
    topology = initial_topology(ClusterConfig(nodes=nodes, quorum=QuorumConfig(n, 1, 1)))
    document = compare_schemes(topology, RingNode("new"))
    return {row.tokens or row.scheme: row for row in document.schemes}


def test_single_copies_have_the_known_figures() -> None:
    rows = compare(1, 1, 1, 1, 1)
    assert rows["modulo"].moved == pytest.approx(4 / 5)
    assert rows["ideal"].moved == pytest.approx(1 / 5)
    assert [rows[tokens].moved for tokens in (1, 10, 100)] == pytest.approx([1 / 5] * 3, abs=0.02)
    # Of S random arcs, the longest averages (1 + 1/2 + ... + 1/S) / S, and the shortest 1 / S².
    assert rows[1].fullest == pytest.approx(1 + 1 / 2 + 1 / 3 + 1 / 4, abs=0.05)
    assert rows[1].emptiest == pytest.approx(1 / 4, abs=0.03)
    assert rows[1].fullest > rows[10].fullest > rows[100].fullest > rows["kvctl"].fullest == 1


@pytest.mark.parametrize(("nodes", "n"), [(4, 2), (5, 3), (9, 3)])
def test_modulo_agrees_with_a_sample_of_hashes(nodes: int, n: int) -> None:
    rng = Random(0)
    copies = Counter[bool]()
    for value in (rng.getrandbits(64) for _ in range(5000)):
        before = {(value + step) % nodes for step in range(n)}
        copies.update((value + step) % (nodes + 1) in before for step in range(n))
    expected = copies[False] / copies.total()
    assert compare(n, *[1] * nodes)["modulo"].moved == pytest.approx(expected, abs=0.02)


def test_only_modulo_ignores_capacities() -> None:
    rows = compare(1, 3, 1, 1, 1)
    assert (rows["modulo"].fullest, rows["modulo"].emptiest) == pytest.approx((1.5, 0.5))
    assert 0.8 < rows[100].emptiest < rows[100].fullest < 1.2
    assert rows["ideal"].moved == pytest.approx(1 / 7)


def test_a_node_that_raises_n_gets_a_copy_of_every_key() -> None:
    assert [row.moved for row in compare(2, 1, 1).values()] == pytest.approx([1 / 3] * 6)
