"""Directed schedules for the safety rules of Paxos rounds, retries, expiry and tombstone GC."""

import pytest

from kvctl.extensions.simulated_cluster.hosts import CrashMoment
from kvctl_node.causality.register import decode_proposal
from kvctl_node.config import RepairConfig, TimingConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import PutDone
from kvctl_node.protocol.peer_messages import Forward, PeerFrame
from kvctl_node.protocol.register_messages import (
    KeyAccept,
    KeyAccepted,
    KeyOutbid,
    KeyPrepare,
    KeyPromise,
)
from kvctl_node.replication.replica import promises
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.repair.helpers import (
    inject,
    non_replica_for,
    records_on_all_nodes,
    restart,
    store,
)
from tests.scenarios.responses import failure_kind
from tests.support.simulated_disks import primary_records


def successes(cluster, *requests):
    return sum(isinstance(cluster.await_reply(request.id, 40), PutDone) for request in requests)


def race_after(disturb, ballot=5):
    """Let n3 prepare with n2, disturb n2, and let n1 write with n2. Return how many succeed."""
    cluster = PaxosCluster()
    cluster.node("n3").parts.requests.proposers.highest_seen = ballot - 1
    cluster.hold("n3", "n1")
    cluster.hold("n1", "n3")
    cluster.hold("n3", "n2", KeyAccept)
    first = cluster.begin("n3", "first", if_revision=0)
    disturb(cluster)
    second = cluster.begin("n1", "second", if_revision=0)
    cluster.deliver(KeyAccept, "n3")
    return successes(cluster, first, second)


def test_only_one_of_two_competing_proposers_creates_the_key():
    assert race_after(lambda _: None) == 1


def test_ballot_is_promised_only_once():
    assert race_after(lambda _: None, ballot=1) == 1


def test_promise_survives_a_restart():
    def restart_n2(cluster):
        restart(cluster, "n2")
        cluster.run_for(0.1)

    assert race_after(restart_n2) == 1


def test_promise_survives_its_eviction():
    def fill_table(cluster):
        cluster.node("n2").parts.replica.promises.promise(b"k-other", 1)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(promises, "PROMISES_MAX", 1)
        assert race_after(fill_table) == 1


def test_read_does_not_return_a_proposal_that_was_only_spread_by_repair():
    cluster = PaxosCluster()
    cluster.propose_locally("n1", "lower", "n3")
    cluster.propose_locally("n3", "higher", "n1")
    store(cluster, "n2", "k", primary_records(cluster, "k")["n1"])
    assert cluster.read_without("n2", "n3") == cluster.read_without("n3", "n1")


def test_failed_condition_reports_only_a_chosen_value():
    cluster = PaxosCluster()
    cluster.propose_locally("n1", "v")
    cluster.hold(receiver="n3")
    reply = cluster.write("n1", "other", if_revision=0)
    assert failure_kind(reply) == FailureKind.CONDITION_FAILED
    assert cluster.read_without("n2", "n1") == b"v"


def test_failure_is_definite_only_before_the_proposal_is_stored():
    cluster = PaxosCluster()
    cluster.hold(kind=KeyPromise)
    assert failure_kind(cluster.write("n1", "a")) == FailureKind.UNAVAILABLE
    assert not any(primary_records(cluster, "k").values())
    cluster.stop_holding()
    cluster.hold(kind=KeyAccepted)
    assert failure_kind(cluster.write("n1", "b")) == FailureKind.INDETERMINATE


def test_retry_reports_its_own_write_without_applying_it_again():
    cluster = PaxosCluster()
    request = cluster.begin("n1", "a")
    assert cluster.resend("n2", request).revision == cluster.replies[request.id].revision
    cluster.write("n1", "b")
    assert failure_kind(cluster.resend("n2", request)) == FailureKind.INDETERMINATE
    assert cluster.read("n3") == b"b"


def test_outbid_write_is_not_applied_again():
    cluster = PaxosCluster()
    cluster.hold("n1", kind=KeyAccept)
    first = cluster.begin("n1", "a")
    cluster.stop_holding()
    cluster.write_without("n2", "b", "n3", if_value=b"a")
    cluster.write("n2", "c")
    cluster.deliver(KeyAccept)
    assert failure_kind(cluster.await_reply(first.id)) == FailureKind.INDETERMINATE
    assert cluster.read("n3") == b"c"


def test_write_that_a_read_outbid_and_completed_succeeds():
    cluster = PaxosCluster()
    cluster.hold("n1", kind=KeyAccept)
    request = cluster.begin("n1", "a")
    assert cluster.read_without("n2", "n3") == b"a"
    cluster.deliver(KeyAccept)
    assert cluster.await_reply(request.id).revision == 1


def test_duplicate_of_a_forwarded_write_is_not_applied_after_a_restart():
    cluster = PaxosCluster(4)
    first, second, _ = primary_records(cluster, "k")
    via = non_replica_for(cluster, "k")
    forward = Forward(7, cluster.put_request("k", "a"), target_generation=0)
    inject(cluster, via, first, forward)
    assert isinstance(cluster.write(second, "b", if_value=b"a"), PutDone)
    restart(cluster, first)
    cluster.run_for(0.1)
    inject(cluster, via, first, forward)
    assert cluster.read(second) == b"b"


def test_expired_value_does_not_return_on_a_slower_clock():
    cluster = PaxosCluster()
    cluster.hosts["n1"].wall_ahead_ms = 200
    cluster.write("n2", "v", expires_ms=cluster.now.wall_ms + 240)
    assert cluster.read("n1") is None
    assert cluster.read("n2") is None


def test_request_survives_more_rounds_than_its_id_can_count():
    cluster, outbid = PaxosCluster(), []

    def outbid_first_rounds(sender, receiver, message):
        if not isinstance(message, KeyPrepare) or len(outbid) == 40:
            return True
        if receiver == "n2":
            outbid.append(message.id)
            reply = PeerFrame("n2", 1, [KeyOutbid(message.id, message.ballot)])
            cluster.time.after(0.001, lambda: cluster.arrive("n1", reply))
        return False

    cluster.tap = outbid_first_rounds
    assert isinstance(cluster.write("n1", "v"), PutDone)
    assert len(set(outbid)) == 40 and 0 < min(outbid) < max(outbid) < 1 << 62


def test_read_replaces_an_expired_value_with_a_tombstone_of_the_current_time():
    cluster = PaxosCluster()
    cluster.write("n1", "v", expires_ms=(expires_ms := cluster.now.wall_ms + 500))
    cluster.run_for(1)
    assert cluster.read("n1") is None
    tombstone = decode_proposal(primary_records(cluster, "k")["n1"])
    assert (tombstone.value, tombstone.expires_ms) == (None, None)
    assert tombstone.stamp_ms > expires_ms


def test_revisions_keep_growing_after_a_tombstone_is_reaped():
    cluster = PaxosCluster(
        timing=TimingConfig(hint_ttl_ms=5_000, retry_window_ms=5_000),
        repair=RepairConfig(reap_grace_ms=12_000, reap_interval_ms=2_000),
    )
    cluster.write("n1", "v")
    deleted = cluster.write("n1", None)
    assert cluster.run_until(lambda: not any(records_on_all_nodes(cluster, "k")), 60)
    assert cluster.write("n2", "new", if_revision=0).revision > deleted.revision


def test_late_proposal_is_not_stored():
    """Tombstone GC assumes that no proposal arrives after its deadline."""
    cluster = PaxosCluster()
    cluster.propose_locally("n1", "v")
    cluster.run_for(1)
    cluster.deliver(KeyAccept)
    assert [name for name, content in primary_records(cluster, "k").items() if content] == ["n1"]


def test_ceiling_is_synced_before_a_promise_is_sent():
    cluster = PaxosCluster()
    storage, synced = cluster.hosts["n2"].storage, [0]
    storage.sync = lambda: synced.append(int(storage.metadata(promises.CEILING)))
    cluster.node("n1").parts.requests.proposers.highest_seen = 5000
    cluster.hold(kind=KeyPromise)
    cluster.begin("n1", "v")
    assert synced[-1] > 5000


def test_vote_that_was_not_committed_does_not_count():
    cluster = PaxosCluster()
    cluster.hold(receiver="n3")
    cluster.hold(kind=KeyAccept)
    request = cluster.begin("n1", "v")
    cluster.kill("n3")
    cluster.link_notice_s = 0.05  # Anything that n2 sends arrives before its link is missed.
    cluster.hosts["n2"].crash_point = CrashMoment.COMMIT_FAILS
    cluster.deliver(KeyAccept)
    assert failure_kind(cluster.await_reply(request.id, 40)) == FailureKind.INDETERMINATE


def test_coordinator_sends_no_proposal_that_it_rejects_itself():
    """The write still counts as not applied, so no other replica may have seen it."""
    cluster = PaxosCluster()
    cluster.hold(kind=KeyPromise)
    request = cluster.begin("n1", "v")
    cluster.node("n1").parts.replica.promises.promise(b"k", 9)
    cluster.deliver(KeyPromise)
    assert failure_kind(cluster.await_reply(request.id, 40)) == FailureKind.UNAVAILABLE
    assert cluster.read_without("n2", "n1") is None
