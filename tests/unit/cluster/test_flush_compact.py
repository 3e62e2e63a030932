"""Tests for waiting on a flush, compaction or salvage when nodes are slow or down."""

from unittest.mock import Mock

import pytest

from kvctl.cluster.flush_compact import run_storage_command
from kvctl.errors import ClusterUnreachableError, WaitTimeoutError
from kvctl_node.protocol.admin_messages import FLUSH, StorageProgress
from kvctl_node.protocol.status import NodeSnapshot

DONE, BUSY = (StorageProgress(1, done, NodeSnapshot().storage) for done in (True, False))


@pytest.mark.parametrize(
    ("responses", "error"),
    [({}, ClusterUnreachableError), ({"n1": DONE, "n2": BUSY}, WaitTimeoutError)],
)
def test_a_flush_fails_if_no_node_responds_or_one_does_not_finish(
    responses: dict[str, StorageProgress], error: type[Exception]
) -> None:
    nodes = Mock(query=Mock(return_value=responses))
    with pytest.raises(error, match="n2"):
        run_storage_command(nodes, FLUSH, ("n1", "n2"), timeout_s=0)
