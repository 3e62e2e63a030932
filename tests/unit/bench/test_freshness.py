"""Tests for which stale reads are wrong, in a run that started with N = 3 and R = W = 2."""

import pytest

from kvctl.bench.freshness import Freshness
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.client_messages import GetDone, PutDone


@pytest.mark.parametrize(
    ("acked", "replied", "hinted", "degraded", "is_wrong"),
    [
        pytest.param("ab", "bc", {}, False, True, id="unchanged"),
        pytest.param("ab", "bc", {}, True, True, id="a-replica-is-down"),
        pytest.param("ab", "cd", {}, False, True, id="the-key-has-moved"),
        pytest.param("ab", "c", {}, False, False, id="lower-r"),
        pytest.param("a", "bc", {}, False, False, id="lower-w"),
        pytest.param("ad", "bc", {"d": "b"}, False, False, id="sloppy-write"),
        pytest.param("ab", "cd", {}, True, False, id="sloppy-read"),
    ],
)
def test_a_read_may_be_stale_only_if_its_quorum_or_the_write_quorum_was_weakened(
    acked: str, replied: str, hinted: dict[str, str], degraded: bool, is_wrong: bool
) -> None:
    quorum = QuorumConfig(3, 2, 2, "strict")
    write = PutDone(1, b"", 1, "a", tuple(acked), hinted)
    read = GetDone(2, b"", "c", tuple(replied), degraded)
    assert Freshness(quorum, is_linearizable=False).must_see(read, write) == is_wrong
    assert Freshness(quorum, is_linearizable=True).must_see(read, write)
    assert Freshness(quorum, is_linearizable=False).must_see(read, None), "an external store"
