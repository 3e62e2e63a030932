"""The part of one node in a vote on the next topology."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.consensus.paxos import Acceptor
from kvctl_node.errors import ProtocolError
from kvctl_node.protocol.consensus_messages import (
    MapAccept,
    MapAccepted,
    MapNews,
    MapOutbid,
    MapPrepare,
    MapPromise,
    MapStatus,
)
from kvctl_node.topology.transitions import declare_lost
from tests.unit.node.replication.lone_node import LoneNode

LOW, HIGH = (5, 0, "b"), (6, 0, "c")


class Voter(LoneNode):
    """One of six voters. As the first by name, it needs two more for a quorum."""

    def __init__(self):
        super().__init__()
        self.consensus = self.parts.consensus
        self.current = self.consensus.topology_log.newest
        self.next = declare_lost(self.current, ["f"])

    def receive(self, message, sender="b"):
        return self.ask(self.consensus, message, sender)

    def prepare(self, ballot):
        return self.receive(MapPrepare(2, self.current.hash, ballot))

    def accept(self, ballot):
        return self.receive(MapAccept(2, self.current.hash, ballot, self.next.document))

    def tick(self):
        self.advance(5)
        self.consensus.on_tick(self.now, self.reachable)
        return dict(self.sent()).get("b")

    def propose(self):
        self.consensus.request_topology(self.next)
        return self.tick().ballot

    def promise_from(self, name, ballot, *accepted):
        return self.receive(MapPromise(2, ballot, self.current.by_name[name].uuid, *accepted), name)


@pytest.fixture
def voter():
    return Voter()


@pytest.mark.parametrize("vote", [Voter.prepare, Voter.accept])
def test_vote_is_synced_and_rejects_lower_ballots(voter, vote):
    assert vote(voter, HIGH) == vote(voter, HIGH)
    assert not voter.storage.unsynced
    assert Acceptor(voter.storage, 2).vote.promised == HIGH
    assert Acceptor(voter.storage, 3).promise(LOW)
    assert voter.prepare(LOW) == voter.accept(LOW) == MapOutbid(2, LOW, HIGH)


def test_vote_on_a_new_disk_or_in_a_later_epoch_survives_a_restart():
    storage = MemoryStorageEngine()
    for epoch in (2, 3):
        assert Acceptor(storage, epoch).promise(HIGH)
        assert not Acceptor(storage, epoch).promise(LOW)


def test_accepted_topology_is_reported_and_proposed_again(voter):
    uuid, document = voter.consensus.uuid, voter.next.document
    assert voter.accept(LOW) == MapAccepted(2, LOW, uuid)
    assert voter.prepare(HIGH) == MapPromise(2, HIGH, uuid, LOW, document)
    assert voter.consensus.status().undecided
    voter.tick()
    assert voter.tick().ballot[0] > HIGH[0]


@pytest.mark.parametrize("names", ["de", "ed"])
def test_proposer_adopts_the_highest_accepted_topology_and_keeps_to_it(voter, names):
    older, newer = (declare_lost(voter.current, [name]).document for name in names)
    ballot = voter.propose()
    assert voter.receive(MapPromise(2, ballot, "not a voter", (9, 0, "x"), older)) is None
    assert voter.promise_from("b", ballot, HIGH, newer) is None
    assert voter.promise_from("c", ballot, LOW, older).document == newer
    assert voter.promise_from("d", ballot, (9, 0, "d"), older) is None
    replies = [voter.receive(MapAccepted(2, ballot, voter.current.by_name[n].uuid)) for n in "bc"]
    assert replies == [None, MapNews(newer)]
    assert voter.consensus.topology_log.newest.document == newer


def test_outbid_proposer_starts_over_above_the_higher_ballot(voter):
    ballot = voter.propose()
    voter.receive(MapOutbid(2, ballot, HIGH))
    assert [voter.promise_from(name, ballot) for name in "bc"] == [None, None]
    assert voter.tick().ballot[0] > HIGH[0]


def test_stale_disk_neither_votes_nor_proposes_until_a_quorum_answers_its_query(voter):
    ballot, idle = voter.propose(), voter.consensus.status()
    voter.consensus.on_stale_disk()
    query = dict(voter.sent())["b"]
    assert [voter.promise_from(name, ballot) for name in "bc"] == [None, None]
    for answers in (0, query.asks + 1, query.asks):
        for name in "bcde":
            assert voter.prepare(HIGH) is voter.accept(HIGH) is None
            uuid = voter.current.by_name[name].uuid
            voter.receive(replace(idle, uuid=uuid, answers=answers), name)
    assert isinstance(voter.prepare(HIGH), MapPromise)


def test_no_vote_is_cast_on_another_history_or_an_illegal_topology(voter):
    assert voter.receive(MapPrepare(2, b"another history", LOW)) is None
    assert voter.receive(MapPrepare(1, voter.current.hash, LOW)) == MapNews(voter.current.document)
    assert isinstance(voter.receive(MapPrepare(3, voter.current.hash, LOW)), MapStatus)
    voter.next = voter.current
    with pytest.raises(ProtocolError):
        voter.accept(LOW)
    voter.consensus.request_topology(voter.next)
    assert voter.tick() is None and not voter.consensus.is_voting


def test_unlisted_disk_casts_no_vote(voter):
    voter.parts.replica.identity.storage_uuid = "a new disk"
    assert voter.prepare(LOW) is voter.accept(LOW) is None


def test_progress_is_not_reported_for_a_topology_that_is_not_active_yet(voter):
    voter.run(voter.parts.stray_cleanup, 1)
    before = voter.consensus.status()
    voter.receive(MapNews(voter.next.document))
    after = voter.consensus.status()
    assert (before.whole, before.drained, after.whole, after.drained) == (True, True, False, False)


def test_promise_for_an_earlier_ballot_does_not_count(voter):
    ballot = voter.propose()
    voter.consensus.on_tick(voter.now, voter.reachable)
    assert not voter.sent(), "a round gets time to finish"
    assert voter.tick().ballot > ballot
    assert [voter.promise_from(name, ballot) for name in "bc"] == [None, None]


@pytest.mark.parametrize("is_listed", [False, True])
def test_disk_without_a_vote_keeps_asking_for_the_topology(voter, is_listed):
    voter.accept(LOW)
    if is_listed:
        voter.consensus.topology_log.mark_stale()
        for name in "bcde":  # These answer no query.
            uuid = voter.current.by_name[name].uuid
            voter.receive(MapStatus(uuid, 1, voter.current.hash, False, False, True, True), name)
    else:
        voter.parts.replica.identity.storage_uuid = "a new disk"
    assert voter.tick().asks and voter.consensus.is_voting == is_listed


def test_missed_topology_spreads_without_other_traffic(voter):
    status = voter.consensus.status()
    voter.reachable &= {"b"}
    voter.consensus.on_link("b")
    assert dict(voter.sent())["b"] == voter.tick() == status
    assert voter.receive(status) is None
    voter.consensus.force(voter.next, voter.now)
    assert voter.receive(status) == MapNews(voter.next.document)


@pytest.mark.parametrize(("epoch", "is_reported"), [(1, True), (2, False)])
def test_other_topology_at_the_same_epoch_is_reported_as_a_fork(voter, epoch, is_reported):
    status, events = voter.consensus.status(), voter.parts.outbox.events
    for message in (status, replace(status, epoch=epoch, hash=b"another history")):
        voter.consensus.on_map_status("b", message, voter.now)
    assert [event.kind for event in events].count("map_differs") == is_reported
