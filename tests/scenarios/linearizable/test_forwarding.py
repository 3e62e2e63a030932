"""Directed schedules in which a forwarded increment is applied, but its reply is lost."""

import pytest
from msgspec.structs import asdict

from kvctl_node.coordinator import forward_filter
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientUpdate, PutDone, PutKind
from kvctl_node.protocol.peer_messages import Forward, ForwardReply
from kvctl_node.protocol.repair_messages import WitnessReply
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.repair.helpers import non_replica_for, restart
from tests.scenarios.repair.test_old_backups import backup_disks, restore_disks
from tests.scenarios.responses import failure_kind


class LostReply:
    """An applied increment whose forwarding node is still waiting, and a copy of its forward."""

    def __init__(self, key="k"):
        self.cluster = cluster = PaxosCluster(4)
        cluster.run_for(3)
        cluster.link_notice_s = 0.05  # A restarted target can respond before its link is missed.
        self.key, self.via = key, non_replica_for(cluster, key)
        cluster.put(self.via, key, None, w=3)  # A stale-disk check needs a record to verify.
        cluster.hold(kind=Forward | ForwardReply)
        self.request = self.send_increment(self.via)
        cluster.run_for(0.02)
        self.target, self.frame = cluster.held[-1]
        self.disk_before = backup_disks(cluster, self.target)
        cluster.deliver(Forward)
        cluster.stop_holding()

    def send_increment(self, via):
        put = self.cluster.put_request(self.key, "", kind=PutKind.UPDATE)
        request = ClientUpdate(**asdict(put), by=1)
        self.cluster.send(via, request)
        return request

    def assert_duplicate_is_harmless(self):
        cluster = self.cluster
        cluster.arrive(self.target, self.frame)
        assert failure_kind(cluster.await_reply(self.request.id)) == FailureKind.INDETERMINATE
        cluster.stop_holding()
        cluster.run_for(5)
        assert cluster.await_reply(self.send_increment(self.via).id).result == b"2"


@pytest.mark.parametrize("key", ["k", "counter"])
def test_duplicate_after_a_restart_has_an_unknown_outcome(key):
    lost = LostReply(key)
    restart(lost.cluster, lost.target)
    lost.assert_duplicate_is_harmless()


@pytest.mark.parametrize("key", ["k", "counter"])
def test_duplicate_during_a_stale_disk_check_has_an_unknown_outcome(key):
    lost = LostReply(key)
    lost.cluster.hold(kind=WitnessReply)
    restore_disks(lost.cluster, lost.disk_before)
    assert lost.cluster.node(lost.target).parts.authority.refusal is not None
    lost.assert_duplicate_is_harmless()


def test_duplicate_after_its_eviction_has_an_unknown_outcome():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(forward_filter, "SEEN_FORWARDS_MAX", 1)
        lost = LostReply()
        assert isinstance(lost.cluster.write(lost.via, "1", if_value=b"1"), PutDone)
        lost.assert_duplicate_is_harmless()


def test_forward_that_times_out_is_not_reported_as_rejected():
    lost = LostReply()
    lost.cluster.run_for(10)
    assert lost.request.id not in lost.cluster.replies
    assert lost.cluster.read(lost.via) == b"1"


def test_new_forward_succeeds_as_soon_as_a_restarted_target_is_reachable():
    lost = LostReply()
    restart(lost.cluster, lost.target)
    lost.cluster.run_for(0.1)
    assert lost.cluster.write(lost.via, "v").coordinator == lost.target
