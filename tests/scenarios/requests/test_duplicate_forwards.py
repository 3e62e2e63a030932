"""Schedules in which a forwarded plain put arrives again after its target has forgotten it."""

import pytest
from msgspec.structs import replace

from kvctl_node.coordinator import forward_filter
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import TRACED, PutDone
from kvctl_node.protocol.peer_messages import (
    Forward,
    ForwardReply,
    GossipDeltas,
    GossipDigest,
    GossipReply,
)
from kvctl_node.protocol.trace_messages import IDS_PER_GENERATION
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.repair.helpers import inject, non_replica_for, restart
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records

KEY = "plain"


@pytest.fixture(autouse=True)
def remember_one_forward(monkeypatch):
    monkeypatch.setattr(forward_filter, "SEEN_FORWARDS_MAX", 1)


class HeldForward:
    """A put whose forward has been sent, but not yet delivered."""

    def __init__(self):
        self.cluster = cluster = PaxosCluster(4)
        cluster.run_for(3)
        cluster.link_notice_s = 0.05  # A restarted target can respond before its link is missed.
        self.via = non_replica_for(cluster, KEY)
        cluster.hold(kind=Forward)
        self.request = cluster.begin(self.via, "old", key=KEY)
        cluster.stop_holding()
        self.target, frame = cluster.held[-1]
        (self.forward,) = frame.messages
        self.replica = min(primary_records(cluster, KEY).keys() - {self.target})

    def deliver(self):
        """Deliver a copy of the forward, and return the client's reply so far."""
        inject(self.cluster, self.via, self.target, self.forward)
        return self.cluster.replies.get(self.request.id)

    def evict(self):
        request = self.cluster.put_request("other", "v", client=7)
        later = replace(self.forward, id=self.forward.id + 1, request=request)
        inject(self.cluster, self.via, self.target, later)

    def restart_target(self):
        restart(self.cluster, self.target)

    def restart_target_of_unknown_generation(self):
        self.forward = replace(self.forward, target_generation=0)
        self.restart_target()
        self.cluster.run_for(0.1)

    def overload_target(self, patch):
        in_flight = self.cluster.node(self.target).parts.requests.in_flight
        patch.setattr(in_flight, "backpressure_limit", 0)

    def overwrite(self):
        """Write often enough to evict the put's idempotency record."""
        for _ in range(4):
            assert isinstance(self.cluster.put(self.replica, KEY, "new", w=3), PutDone)

    def read(self):
        return values(self.cluster.get(self.replica, KEY))


ways_to_forget = pytest.mark.parametrize(
    "forget",
    [
        HeldForward.evict,
        HeldForward.restart_target,
        HeldForward.restart_target_of_unknown_generation,
    ],
)


@ways_to_forget
def test_duplicate_does_not_replace_later_writes(forget):
    held = HeldForward()
    assert isinstance(held.deliver(), PutDone)
    held.overwrite()
    forget(held)
    held.deliver()
    assert held.read() == ["new"]


@ways_to_forget
def test_duplicate_of_a_rejected_put_has_no_effect(forget, monkeypatch):
    held = HeldForward()
    with monkeypatch.context() as patch:
        held.overload_target(patch)
        assert failure_kind(held.deliver()) == FailureKind.OVERLOADED
    forget(held)
    held.deliver()
    assert not any(primary_records(held.cluster, KEY).values())


@pytest.mark.parametrize("forget", [HeldForward.evict, HeldForward.restart_target])
def test_duplicate_of_an_applied_put_is_not_rejected(forget, monkeypatch):
    held = HeldForward()
    held.cluster.hold(kind=ForwardReply)
    held.deliver()
    held.cluster.stop_holding()
    forget(held)
    held.overload_target(monkeypatch)
    assert held.deliver() is None
    assert isinstance(held.cluster.resend(held.replica, held.request), PutDone)
    assert held.read() == ["old"]


def test_new_put_succeeds_before_gossip_reports_a_restart():
    cluster = PaxosCluster(4)
    cluster.run_for(3)
    via = non_replica_for(cluster, KEY)
    cluster.hold(receiver=via, kind=GossipDigest | GossipReply | GossipDeltas)
    for name in primary_records(cluster, KEY):
        restart(cluster, name)
        cluster.run_for(0.05)
    assert isinstance(cluster.put(via, KEY, "v"), PutDone)


@pytest.mark.parametrize(
    ("id_offset", "deadline_offset_ms"),
    [(TRACED - 1, 0), (IDS_PER_GENERATION, 0), (0, -1)],
    ids=["traced", "sender's generation went back", "sender reused the ID"],
)
def test_earlier_forward_does_not_block_a_new_one(id_offset, deadline_offset_ms):
    held = HeldForward()
    request = replace(
        held.cluster.put_request(KEY, "earlier", client=7),
        deadline_ms=held.request.deadline_ms + deadline_offset_ms,
    )
    earlier = replace(held.forward, id=held.forward.id + id_offset, request=request)
    held.cluster.hold(kind=ForwardReply)
    inject(held.cluster, held.via, held.target, earlier)
    held.cluster.stop_holding()
    assert isinstance(held.deliver(), PutDone)
