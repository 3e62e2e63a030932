"""Tests for a pending replica that loses data after bootstrap but before reads switch to it.

The node has already reported that it is caught up, so reads may switch at any time. Replica b lacks
the write.
"""

from collections.abc import Callable

import pytest

from kvctl_node.causality.dvvset import decode_object
from kvctl_node.protocol.client_messages import PutDone
from kvctl_node.protocol.repair_messages import MerkleQuery, RepairKeys
from tests.scenarios.membership.rebalance_schedules import KEY, RangeMove
from tests.scenarios.repair.helpers import corrupt_keys, events, restart


def lose_table(stage: RangeMove) -> None:
    corrupt_keys(stage.cluster, stage.d, KEY)
    assert stage.cluster.run_until(lambda: bool(events(stage.cluster, "table_given_up")), 10)


def lose_record(stage: RangeMove) -> None:
    """Corrupt the record and overwrite it with a write that has not seen it."""
    corrupt_keys(stage.cluster, stage.d, KEY)
    assert isinstance(stage.put(stage.b, "beside"), PutDone)
    assert events(stage.cluster, "copy_lost")


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("loses", [lose_table, lose_record])
def test_replica_is_not_authoritative_until_it_catches_up_again(
    loses: Callable[[RangeMove], None], restarts: bool
) -> None:
    move = RangeMove()
    cluster = move.cluster
    assert isinstance(move.put(move.a, missing=[move.b]), PutDone)
    move.activate(move.pending)
    move.bootstrap(move.d, excluding=[move.b])
    original_tap = cluster.tap
    cluster.tap = lambda sender, receiver, message: (
        not isinstance(message, MerkleQuery | RepairKeys)
        and original_tap(sender, receiver, message)
    )
    loses(move)
    if restarts:
        restart(cluster, move.d)
    move.activate(move.switched)
    replica = cluster.node(move.d).parts.replica
    assert not replica.read_for_quorum(move.partition, KEY.encode())[1]
    cluster.tap, move.lost = original_tap, lambda *_: False
    assert cluster.run_until(lambda: replica.authority.all_authoritative, 20)
    record = replica.read_or_none(move.partition, KEY.encode())
    assert b"v" in [sibling.value for sibling in decode_object(record.content).siblings]
