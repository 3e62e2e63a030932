"""Tests for requests that wait for a busy linearizable key."""

import pytest
from msgspec.structs import replace

from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientGet, Failed, PutDone
from kvctl_node.protocol.register_messages import KeyAccept, RegisterRequest
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.support.simulated_disks import primary_records


class BusyKey:
    """A key whose rounds take 100 ms each, with 20 puts waiting for it."""

    def __init__(self, timeout_s, *, forwarded=False):
        self.cluster = cluster = PaxosCluster(4)
        primaries = list(primary_records(cluster, "k"))
        [other] = cluster.hosts.keys() - primaries
        self.first, self.via = primaries[0], other if forwarded else primaries[0]
        self.proposals = []
        cluster.hold()
        self.puts = [self.put(timeout_s) for _ in range(20)]

    def put(self, timeout_s):
        request = self.cluster.put_request("k", "v", timeout_s=timeout_s)
        self.cluster.send(self.via, request)
        return request

    def run_for(self, seconds):
        cluster = self.cluster
        for _ in range(round(seconds * 10)):
            cluster.run_for(0.05)
            for _, frame in cluster.held:
                if isinstance(message := frame.messages[0], KeyAccept):
                    assert frame.sender == self.first
                    lifetime_ms = message.deadline_ms - cluster.now.wall_ms
                    assert lifetime_ms < cluster.config.timing.replica_timeout_ms
                    self.proposals.append(message.content)
            cluster.deliver(RegisterRequest)

    def replies(self):
        return [self.cluster.replies[put.id] for put in self.puts]


@pytest.mark.parametrize("forwarded", [False, True])
def test_a_request_waits_beyond_the_replica_timeout(forwarded):
    key = BusyKey(30, forwarded=forwarded)
    key.run_for(4.5)
    assert all(isinstance(reply, PutDone) for reply in key.replies())


@pytest.mark.parametrize("forwarded", [False, True])
@pytest.mark.parametrize("timeout_s", [1.0, 1.1])
def test_a_request_without_enough_time_is_rejected_before_its_deadline(forwarded, timeout_s):
    key = BusyKey(timeout_s, forwarded=forwarded)
    key.run_for(timeout_s - 0.2)
    failures = [reply for reply in key.replies() if isinstance(reply, Failed)]
    assert {(reply.kind, reply.busy) for reply in failures} == {(FailureKind.UNAVAILABLE, True)}
    key.run_for(1)
    assert 0 < len(set(key.proposals)) == len(key.puts) - len(failures)


@pytest.mark.parametrize("forwarded", [False, True])
def test_an_overloaded_primary_remains_the_only_proposer(forwarded):
    key = BusyKey(30, forwarded=forwarded)
    cluster = key.cluster
    key.run_for(0.1)
    cluster.node(key.first).parts.requests.in_flight.backpressure_limit = 10
    excess = key.put(30)
    cluster.send(key.via, ClientGet(998, b"k", excess.deadline_ms))
    cluster.send(key.first, ClientGet(999, b"plain", excess.deadline_ms))
    key.run_for(4.5)
    assert all(isinstance(reply, PutDone) for reply in key.replies())
    for request_id, busy in {excess.id: True, 998: True, 999: False}.items():
        reply = cluster.replies[request_id]
        assert (reply.kind, reply.busy) == (FailureKind.OVERLOADED, busy)


def test_a_resent_request_regains_its_place():
    key = BusyKey(30)
    early = key.put(1)
    key.run_for(0.5)
    late = key.put(30)
    key.run_for(0.5)
    replies = key.cluster.replies
    assert replies.pop(early.id).busy
    key.cluster.send(key.via, replace(early, deadline_ms=late.deadline_ms))
    key.run_for(4)
    assert replies[early.id].revision < replies[late.id].revision


def test_a_queued_read_is_answered_before_its_client_tries_another_node():
    key = BusyKey(30)
    key.run_for(0.1)
    read = ClientGet(999, b"k", key.cluster.now.wall_ms + 30_000, attempt_ms=1000)
    key.cluster.send(key.via, read)
    key.run_for(0.9)
    assert key.cluster.replies[read.id].busy
