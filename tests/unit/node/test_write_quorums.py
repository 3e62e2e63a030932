"""Tests for deciding whether lost nodes may have held the only copies of a write."""

import pytest

from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.write_quorums import WriteQuorums

ONE_DC: dict[str, int] = {}
EVEN, UNEVEN, THREE_DCS = {"a": 3, "b": 3}, {"a": 3, "b": 1}, {"a": 3, "b": 3, "c": 2}


@pytest.mark.parametrize(
    ("replicas", "level", "w", "linearizable", "lost", "size"),
    [
        (ONE_DC, "quorum", 2, False, "", 0),
        (ONE_DC, "quorum", 2, False, "a1", 0),
        (ONE_DC, "quorum", 2, False, "a1 a2", 2),
        (ONE_DC, "quorum", 2, False, "a1 a2 a3", 2),
        (ONE_DC, "quorum", 1, False, "a1", 1),
        (ONE_DC, "quorum", 3, False, "a1 a2", 0),
        (ONE_DC, "quorum", 3, True, "a1 a2", 2),
        (ONE_DC, "quorum", 3, True, "a1", 0),
        (EVEN, "quorum", 4, False, "a1 a2 a3", 0),
        (EVEN, "quorum", 4, False, "a1 a2 a3 b1", 4),
        (EVEN, "local", 4, False, "a1", 0),
        (EVEN, "local", 4, False, "a1 b1", 0),
        (EVEN, "local", 4, False, "a1 a2", 2),
        (EVEN, "local", 4, False, "a1 b1 b2", 2),
        (EVEN, "local", 4, False, "a1 a4", 2),  # a4 may have been a fallback node.
        (EVEN, "local", 2, False, "a1 b1", 2),
        (EVEN, "each", 4, False, "a1 a2 a3", 0),
        (EVEN, "each", 6, False, "a1 a2 a3 b1", 0),
        (EVEN, "each", 6, True, "a1 a2 a3 b1", 4),
        (EVEN, "each", 6, False, "a1 a2 b1 b2", 4),
        (UNEVEN, "quorum", 3, False, "b1", 0),
        (UNEVEN, "local", 3, False, "a1", 0),
        (UNEVEN, "local", 3, False, "b1", 1),
        (UNEVEN, "local", 3, False, "a1 a2 b1", 1),
        (UNEVEN, "each", 4, False, "a1 b1", 0),
        (UNEVEN, "each", 4, False, "a1 a2 b1", 3),
        (THREE_DCS, "local", 5, False, "a1 b1 c1", 0),
        (THREE_DCS, "local", 5, False, "c1 c2", 2),
        (THREE_DCS, "each", 8, False, "a1 a2 a3 b1 b2 b3 c1", 0),
        (THREE_DCS, "each", 8, False, "a1 a2 b1 b2 c1 c2", 6),
    ],
)
def test_the_smallest_write_quorum_among_lost_nodes(
    replicas: dict[str, int], level: str, w: int, linearizable: bool, lost: str, size: int
) -> None:
    config = ClusterConfig(
        tuple(NodeSpec(f"{dc}{number}", dc=dc) for dc in replicas for number in range(1, 5)),
        QuorumConfig(n=sum(replicas.values()) or 3, w=w),
        replicas=replicas,
        level=level,
        linearizable=("lock",) * linearizable,
    )
    assert WriteQuorums.from_config(config).smallest_among(set(lost.split())) == size
