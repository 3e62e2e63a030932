"""Tests for what `kvctl config` says about reads that have no quorum."""

import pytest

from kvctl.cluster.config.explain import explain
from kvctl.cluster.config.quorum_overlap import describe_allow_stale
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig

SLOPPY = QuorumConfig(3, 2, 2, mode="sloppy")
STRICT = QuorumConfig(3, 2, 2, mode="strict")


@pytest.mark.parametrize(
    ("quorum", "options", "outcome"),
    [
        (STRICT, {"nodes": 4}, "3 replicas."),
        (SLOPPY, {"nodes": 3}, "3 replicas."),
        (SLOPPY, {"nodes": 4}, "fallback nodes that have the key."),
        (SLOPPY, {}, "fallback nodes that have the key."),
        (
            SLOPPY,
            {"nodes": 3, "allow_stale": True},
            "possibly stale value if a primary replica has one.",
        ),
    ],
)
def test_the_outcome_of_a_read_depends_on_the_fallback_nodes_and_on_allow_stale(
    quorum: QuorumConfig, options: dict, outcome: str
) -> None:
    texts = {guarantee.name: guarantee.text for guarantee in explain(quorum, **options).guarantees}
    assert texts["reads_survive_a_failure"].endswith(outcome)


@pytest.mark.parametrize(
    ("quorum", "allow_stale", "effect"),
    [(SLOPPY, False, "fails"), (STRICT, True, "applies only"), (SLOPPY, True, "outdated")],
)
def test_allow_stale_is_described_as_effective_only_where_it_applies(
    quorum: QuorumConfig, allow_stale: bool, effect: str
) -> None:
    nodes = tuple(NodeSpec(name) for name in ("n1", "n2", "n3"))
    assert effect in describe_allow_stale(ClusterConfig(nodes, quorum, allow_stale=allow_stale))


def test_fallback_nodes_are_not_promised_for_a_slow_replica() -> None:
    guarantees = explain(QuorumConfig(3, 2, 2, mode="sloppy")).guarantees
    assert any("though not slow ones" in g.text for g in guarantees)
