"""Tests for the choice of the messages that leave a turn before its sync."""

from typing import get_args

import pytest

from kvctl_node.core.early_writes import take_early_writes
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.consensus_messages import MapNews
from kvctl_node.protocol.peer_messages import (
    PeerMessage,
    RelayedPut,
    ReplicaGet,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPuts,
)

PUT, BATCH = ReplicaPut(1, b"k", b"", b"", 0), ReplicaPuts(2, [], 0)
RELAYED, ACK, GET = RelayedPut("n1", PUT), ReplicaPutAck(3), ReplicaGet(4, b"k", b"", 0)
NEWS = MapNews(*[None] * len(MapNews.__struct_fields__))


@pytest.mark.parametrize(
    ("queued", "early", "waiting"),
    [
        ([PUT, RELAYED, BATCH], [PUT, RELAYED, BATCH], None),
        ([ACK, BATCH, ACK, PUT], [BATCH, PUT], [ACK, ACK]),
        ([GET, PUT], [PUT], [GET]),
        ([ACK, PUT, NEWS, BATCH, ACK], [PUT], [ACK, NEWS, BATCH, ACK]),
        ([NEWS, PUT], None, [NEWS, PUT]),
    ],
)
def test_writes_keep_their_order_and_overtake_only_other_requests(queued, early, waiting) -> None:
    outbox = Outbox()
    outbox.to_peers = {"n2": queued, "n3": [PUT]}
    taken = take_early_writes(outbox)
    assert (taken.get("n2"), outbox.to_peers.get("n2")) == (early, waiting)
    assert (taken["n3"], outbox.to_peers.get("n3")) == ([PUT], None)


def test_no_other_kind_of_message_leaves_early() -> None:
    def leaves_early(kind: type) -> bool:
        outbox = Outbox()
        outbox.send("n2", kind(*[None] * len(kind.__struct_fields__)))
        return bool(take_early_writes(outbox))

    assert set(filter(leaves_early, get_args(PeerMessage))) == {ReplicaPut, ReplicaPuts, RelayedPut}
