"""Tests for interpreting the rows of a node's virtual tables."""

from unittest.mock import Mock

import pytest

from kvctl.engine.node_survey import NodeReport

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from kvctl.extensions.cassandra.inspection import _collect, _with_tables
from kvctl_node.errors import UnavailableError
from tests.support.cassandra_session import DENIED, PERMISSIONS_UNCHECKED


@pytest.mark.parametrize(
    ("version", "reported", "expected_ms"),
    [
        ("4.1.10", (0.003, 5.84), (3, 5840)),  # nodetool showed 3,311 and 5,839,588 microseconds.
        ("5.0.9", (0.01, 0.127), (10, 127)),  # nodetool showed 9,887 and 126,934 microseconds.
        ("5.0.9", (0.0, 0.0), (None, None)),
        ("4.0.13", (3.311, 20.501), (3.311, 20.501)),
    ],
)
def test_latencies_are_converted_to_milliseconds(
    version: str, reported: tuple[float, float], expected_ms: tuple[float | None, float | None]
) -> None:
    row = {"keyspace_name": "shop", "count": 7, "per_second": 1.0}
    row["p50th_ms"], row["p99th_ms"] = reported
    node = NodeReport("a", "a:9042", "dc1", "rack1", version)
    node = _with_tables(node, {"reads": [row], "writes": [row]}, {})
    assert node.reads == node.writes == (7, *expected_ms)


def test_a_node_that_cannot_check_permissions_is_not_healthy() -> None:
    assert _collect({"gossip": Mock(result=Mock(side_effect=DENIED))}) == {}
    with pytest.raises(UnavailableError):
        _collect({"gossip": Mock(result=Mock(side_effect=PERMISSIONS_UNCHECKED))})
