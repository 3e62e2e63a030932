"""Tests for a pending replica that loses data after bootstrap but before reads switch to it.

The node has already reported that it is caught up, so reads may switch at any time. Replica b lacks
the write.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from kvctl_node.causality.dvvset import decode_object
from kvctl_node.protocol.client_messages import PutDone
from kvctl_node.protocol.repair_messages import MerkleQuery, RepairKeys
from tests.scenarios.membership.rebalance_schedules import KEY, Stage
from tests.scenarios.repair.helpers import damage, events, restart


def a_table(stage: Stage) -> None:
    damage(stage.cluster, stage.d, KEY)
    assert stage.cluster.run_until(lambda: bool(events(stage.cluster, "table_given_up")), 10)


def a_record(stage: Stage) -> None:
    """Corrupt the record and overwrite it with a write that has not seen it."""
    damage(stage.cluster, stage.d, KEY)
    assert isinstance(stage.put(stage.b, "beside"), PutDone)
    assert events(stage.cluster, "copy_lost")


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("loses", [a_table, a_record])
def test_it_counts_in_no_read_until_it_was_compared_again(
    loses: Callable[[Stage], None], restarts: bool
) -> None:
    move = Stage()
    cluster = move.cluster
    assert isinstance(move.put(move.a, missing=[move.b]), PutDone)
    move.learn(move.pending)
    move.compare(move.d, but=[move.b])
    original_tap = cluster.tap
    cluster.tap = lambda sender, receiver, message: (
        not isinstance(message, MerkleQuery | RepairKeys)
        and original_tap(sender, receiver, message)
    )
    loses(move)
    if restarts:
        restart(cluster, move.d)
    move.learn(move.switched)
    replica = cluster.node(move.d).parts.replica
    assert not replica.read_for_quorum(move.partition, KEY.encode())[1]
    cluster.tap, move.lost = original_tap, lambda *_: False
    assert cluster.run_until(lambda: replica.authority.all_authoritative, 20)
    record = replica.read_or_none(move.partition, KEY.encode())
    assert b"v" in [sibling.value for sibling in decode_object(record.content).siblings]
