"""The gets to which `allow_stale` applies, and how the setting is stored."""

import pytest

from kvctl_node.config import QuorumConfig, QuorumMode
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.config.sections import permits_stale_read


@pytest.mark.parametrize(
    ("default_r", "default_mode", "level", "request_fields", "expected"),
    [
        (2, "sloppy", "quorum", {}, True),
        (1, "sloppy", "quorum", {}, False),
        (3, "sloppy", "quorum", {}, False),
        (2, "strict", "quorum", {}, False),
        (2, "strict", "quorum", {"mode": QuorumMode.SLOPPY}, True),
        (2, "sloppy", "quorum", {"mode": QuorumMode.STRICT}, False),
        (2, "sloppy", "quorum", {"r": 1}, False),
        (3, "sloppy", "quorum", {"r": 2}, True),
        (3, "sloppy", "local", {}, True),
        (3, "sloppy", "quorum", {"r": ConsistencyLevel.EACH}, True),
        (3, "sloppy", "local", {"r": ConsistencyLevel.QUORUM}, False),
    ],
)
def test_stale_read_needs_a_sloppy_get_of_some_replicas_but_not_all(
    default_r, default_mode, level, request_fields, expected
):
    quorum = QuorumConfig(3, default_r, 2, default_mode)
    assert permits_stale_read(quorum, level, **request_fields) == expected
