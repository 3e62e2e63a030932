"""The promises and votes of one acceptor for linearizable keys."""

import pytest

from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.causality.dvvset import encode_object
from kvctl_node.causality.register import Proposal
from kvctl_node.protocol.peer_messages import ReplicaRefused
from kvctl_node.protocol.register_messages import KeyAccept, KeyOutbid, KeyPrepare, KeyRead
from kvctl_node.replication.replica import acceptor
from kvctl_node.replication.replica.promises import Promises
from tests.unit.node.replication.lone_node import NOW_MS, LoneNode


def accept(ballot, key=b"k"):
    proposal = Proposal(ballot, ballot, b"v", (1, 1), NOW_MS)
    return KeyAccept(7, key, encode_object(proposal.to_object()), NOW_MS)


@pytest.fixture
def node():
    return LoneNode(linearizable=("k",))


def ask(node, message):
    return node.ask(node.parts.acceptor, message)


@pytest.mark.parametrize(
    "obstruct",
    [
        lambda node: node.advance(1),
        lambda node: node.corrupt(),
        lambda node: node.place("bcd"),
        lambda node: node.parts.authority.update_rebuilding(range(8)),
        lambda node: node.parts.authority.mark_unverified(b"k"),
        lambda node: setattr(node.storage, "full", True),
    ],
    ids=["late", "corrupt", "not a replica", "rebuilding", "unverified", "full"],
)
def test_acceptor_that_cannot_vote_refuses(node, obstruct):
    obstruct(node)
    reply = ask(node, accept(1))
    assert (type(reply), reply.id, node.record()) == (ReplicaRefused, 7, None)


@pytest.mark.parametrize("message", [accept(4), KeyPrepare(7, b"k", 5, b"", NOW_MS)])
def test_lower_ballot_learns_the_ballot_to_exceed(node, message):
    ask(node, accept(5))
    assert ask(node, message) == KeyOutbid(7, 5)


def test_accepted_proposal_keeps_the_hints_and_raises_the_ceiling(node):
    ask(node, accept(1))
    node.hint("c")
    ask(node, accept(1001))
    assert [hint.target for hint in node.record().hints] == ["c"]
    assert Promises(node.storage).promised(b"other") == 2000
    assert not node.storage.unsynced


def test_vote_that_a_promise_omitted_never_counts_again(node):
    ask(node, accept(1))
    node.parts.replica.drop(*node.position())
    ask(node, KeyPrepare(7, b"k", 2, b"", NOW_MS))
    node.store(accept(1).content)
    assert not ask(node, KeyRead(7, b"k", b"", NOW_MS)).voted


def test_full_vote_table_forgets_its_older_half(node, monkeypatch):
    monkeypatch.setattr(acceptor, "VOTES_MAX", 4)
    keys = [b"k%d" % number for number in range(5)]
    for key in keys:
        ask(node, accept(1, key))
    assert [key for key in keys if ask(node, KeyRead(7, key, b"", NOW_MS)).voted] == keys[2:]


def test_raised_floor_survives_a_restart():
    storage = MemoryStorageEngine()
    assert Promises(storage).promised(b"k") == 0
    Promises(storage).raise_floor(5)
    assert Promises(storage).promised(b"k") >= 5


def test_accepted_proposals_update_the_merkle_tree(node):
    merkle = node.parts.replica.merkle
    while merkle.is_building:
        merkle.build_slice(node.storage, 10)
    for ballot in (1, 2):
        ask(node, accept(ballot))
        merkle.check_invariants(node.storage)
    assert merkle.count_keys(range(8)) == 1


def test_full_promise_table_raises_the_floor_once(monkeypatch):
    monkeypatch.setattr("kvctl_node.replication.replica.promises.PROMISES_MAX", 2)
    promises = Promises(MemoryStorageEngine())
    for ballot, key in enumerate((b"a", b"b", b"c", b"d"), 1):
        promises.promise(key, ballot)
    assert [promises.promised(key) for key in (b"a", b"c", b"other")] == [2, 3, 2]
