"""Tests of what a proposer does when a round is refused, outbid or finds competing proposals."""

import pytest
from msgspec.structs import asdict

from kvctl_node.causality.dvvset import decode_context
from kvctl_node.causality.register import revision_of
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientUpdate, PutDone, PutKind
from kvctl_node.protocol.register_messages import KeyAccept, KeyPrepare, KeyPromise
from tests.scenarios.frames import send_batch
from tests.scenarios.linearizable.helpers import PATIENT, PaxosCluster
from tests.scenarios.responses import failure_kind
from tests.support.simulated_disks import primary_records


@pytest.fixture
def cluster():
    return PaxosCluster()


def outbid(cluster, *names):
    for name in names:
        promises = cluster.node(name).parts.replica.promises
        promises.raise_floor(promises.promised(b"k") + 100)


def test_recovery_follows_the_highest_ballot_and_not_the_highest_revision():
    cluster = PaxosCluster()
    cluster.propose_locally("n1", "first", "n2")
    cluster.propose_locally("n2", "second", "n1")
    assert cluster.read_without("n1", "n2") == b"first"
    assert cluster.read_without("n2", "n1") == b"first"


def test_read_does_not_take_votes_for_different_proposals_as_a_choice(cluster):
    cluster.write("n1", "old")
    cluster.propose_locally("n1", "new")
    assert cluster.read_without("n1", "n3") == cluster.read_without("n3", "n1") == b"new"


@pytest.mark.parametrize(
    ("obstruct", "kind"),
    [
        (lambda c: [c.kill(name) for name in ("n2", "n3")], FailureKind.UNAVAILABLE),
        (lambda c: c.corrupt_record("n1", b"k"), FailureKind.UNAVAILABLE),
        (lambda c: setattr(c.hosts["n1"].storage, "full", True), FailureKind.OVERLOADED),
    ],
    ids=["no majority", "corrupt record", "full disk"],
)
def test_obstacle_between_the_rounds_rejects_the_write_at_once(cluster, obstruct, kind):
    cluster.hold(kind=KeyPromise)
    put = cluster.begin("n1", "v")
    obstruct(cluster)
    cluster.deliver(KeyPromise)
    assert failure_kind(cluster.replies[put.id]) == kind
    assert not any(host.storage.committed_positions() for host in cluster.hosts.values())


def test_write_is_not_proposed_once_a_replica_that_it_needs_is_gone(cluster):
    cluster.hold("n3", kind=KeyPromise)
    put = cluster.begin("n1", "v", w=3)
    cluster.kill("n2")
    cluster.deliver(KeyPromise)
    assert failure_kind(cluster.replies[put.id]) == FailureKind.UNAVAILABLE
    assert not any(primary_records(cluster, "k").values())


def test_full_coordinator_still_reads(cluster):
    cluster.write("n1", "v")
    cluster.hosts["n1"].storage.full = True
    assert cluster.read("n1") == b"v"


@pytest.mark.parametrize("names", [["n1"], ["n2", "n3"]])
def test_write_that_is_outbid_in_its_accept_round_tries_again(cluster, names):
    cluster.hold(kind=KeyPromise)
    put = cluster.begin("n1", "v")
    outbid(cluster, *names)
    cluster.stop_holding()
    cluster.deliver(KeyPromise)
    assert isinstance(cluster.await_reply(put.id), PutDone)


def test_write_that_is_outbid_repeatedly_backs_off_and_succeeds(cluster):
    cluster.hold(kind=KeyPrepare)
    put = cluster.begin("n1", "v")
    for _ in range(3):
        outbid(cluster, "n2", "n3")
        cluster.deliver(KeyPrepare)
        assert cluster.run_until(lambda: cluster.held, 1)
    cluster.deliver(KeyPrepare)
    assert isinstance(cluster.await_reply(put.id), PutDone)


@pytest.mark.parametrize("other_fails", [False, True])
def test_outbid_write_waits_for_the_other_replica(cluster, other_fails):
    cluster.hold(kind=KeyPromise)
    put = cluster.begin("n1", "v")
    outbid(cluster, "n2")
    cluster.stop_holding()
    cluster.hold(receiver="n3")
    cluster.deliver(KeyPromise)
    if other_fails:
        cluster.kill("n3")
        assert isinstance(cluster.await_reply(put.id), PutDone)
    else:
        assert failure_kind(cluster.await_reply(put.id)) == FailureKind.INDETERMINATE


@pytest.mark.parametrize("is_read", [False, True])
def test_failed_recovery_of_another_write_is_a_definite_failure(cluster, is_read):
    cluster.propose_locally("n1", "v")
    cluster.hold(kind=KeyAccept)
    reply = cluster.get("n1", "k") if is_read else cluster.write("n1", "w", if_value=b"other")
    assert failure_kind(reply) == FailureKind.UNAVAILABLE


def test_only_a_replica_that_never_accepts_gets_a_hint(cluster):
    hints = cluster.hosts["n1"].storage.hints
    cluster.write("n1", "v")
    assert hints.by_key() == {}
    cluster.write_without("n1", "w", "n3")
    cluster.run_for(2.1)
    assert hints.by_key() == {b"k": {"n3"}}


def test_no_round_outlasts_the_deadline_of_its_request(cluster):
    cluster.hold()
    put = cluster.put_request("k", "v", timeout_s=0.5)
    cluster.send("n1", put)
    assert max(frame.messages[0].deadline_ms for _, frame in cluster.held) <= put.deadline_ms


def test_proposal_is_not_sent_after_the_deadline_of_its_promises(cluster):
    cluster.hold(kind=KeyPromise)
    put = cluster.begin("n1", "v")
    cluster.pause("n1")
    cluster.deliver(KeyPromise)
    cluster.run_for(2.1)
    cluster.resume("n1")
    assert failure_kind(cluster.await_reply(put.id)) == FailureKind.UNAVAILABLE
    assert not any(primary_records(cluster, "k").values())


def test_round_is_repeated_if_the_coordinator_may_have_lost_its_own_vote(cluster):
    cluster.hold(kind=KeyAccept)
    put = cluster.begin("n1", "v")
    cluster.node("n1").identity.raise_actor_epoch(cluster.hosts["n1"].storage)
    cluster.hold(kind=KeyPrepare)
    cluster.deliver(KeyAccept)
    assert put.id not in cluster.replies
    cluster.deliver(KeyPrepare)
    assert isinstance(cluster.replies[put.id], PutDone)


def test_write_that_a_ring_change_interrupts_before_its_proposal_is_applied():
    cluster = PaxosCluster(timing=PATIENT)
    cluster.hold(kind=KeyPromise)
    put = cluster.begin("n1", "v")
    cluster.stop_holding()
    cluster.change_members("n1", add=[cluster.add_host("n4")])
    assert isinstance(cluster.await_reply(put.id), PutDone)


def test_retry_of_an_increment_returns_its_total_only_until_it_expires(cluster):
    cluster.run_for(2)
    request = cluster.put_request("k", "", kind=PutKind.UPDATE, expires_ms=cluster.wall_ms + 500)
    increment = ClientUpdate(**asdict(request), by=3)
    assert (
        send_batch(cluster, increment)[0].result == cluster.resend("n1", increment).result == b"3"
    )
    cluster.run_for(0.5)
    assert failure_kind(cluster.resend("n1", increment)) == FailureKind.INDETERMINATE


def test_response_to_a_write_has_a_context_only_if_the_key_exists(cluster):
    put, delete = cluster.write("n1", "v"), cluster.write("n1", None)
    revisions = [revision_of(decode_context(reply.context)) for reply in (put, delete)]
    assert (revisions, put.siblings, put.result) == ([put.revision, 0], 1, b"")
    assert cluster.get("n1", "k").content == b""
