"""A node that has gained a partition loses something of it, before reads have gone over to it.

It has said that it is whole, so the switch may come at any moment. b never heard of the write.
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
    """A write that has not seen it takes its place."""
    damage(stage.cluster, stage.d, KEY)
    assert isinstance(stage.put(stage.b, "beside"), PutDone)
    assert events(stage.cluster, "copy_lost")


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("loses", [a_table, a_record])
def test_it_counts_in_no_read_until_it_was_compared_again(
    loses: Callable[[Stage], None], restarts: bool
) -> None:
    stage = Stage()
    cluster = stage.cluster
    assert isinstance(stage.put(stage.a, missing=[stage.b]), PutDone)
    stage.learn(stage.pending)
    stage.compare(stage.d, but=[stage.b])
    passes = cluster.tap
    cluster.tap = lambda sender, receiver, message: (
        not isinstance(message, MerkleQuery | RepairKeys) and passes(sender, receiver, message)
    )
    loses(stage)
    if restarts:
        restart(cluster, stage.d)
    stage.learn(stage.switched)
    replica = cluster.node(stage.d).parts.replica
    assert not replica.read_for_quorum(stage.partition, KEY.encode())[1]
    cluster.tap, stage.lost = passes, lambda *_: False
    assert cluster.run_until(lambda: replica.authority.all_authoritative, 20)
    copy = replica.read_or_none(stage.partition, KEY.encode())
    assert b"v" in [one.value for one in decode_object(copy.content).siblings]
