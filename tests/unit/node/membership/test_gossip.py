"""Tests that a three-message gossip exchange syncs both nodes and leaves no version gaps."""

import random
from copy import deepcopy

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.config import NODES_MAX
from kvctl_node.errors import ProtocolError
from kvctl_node.membership.digest import decode_digest
from kvctl_node.membership.gossip import Gossip
from kvctl_node.membership.member import (
    COUNTER_MAX,
    Member,
    StateKey,
    check_delta,
    decode_suspicions,
    encode_suspicions,
    member_id,
)
from kvctl_node.protocol.peer_messages import MemberDelta

COUNTERS = st.integers(0, 2**32 - 1)


def member(name: str, *, uuid: str = "", generation: int = 1) -> Member:
    record = Member(member_id(name), generation=generation)
    record.set(StateKey.NAME, name.encode())
    record.set(StateKey.STORAGE_UUID, (uuid or f"disk-of-{name}").encode())
    return record


def gossip(name: str, generation: int = 1) -> Gossip:
    return Gossip(member(name, generation=generation))


def exchange(left: Gossip, right: Gossip, seed: int = 0) -> None:
    rng = random.Random(seed)
    digest = left.digest()
    reply = right.on_digest(decode_digest(digest), 0.0, rng)
    left.on_deltas(reply.deltas, 0.0)
    deltas = left.on_wanted(reply.wanted, 0.0, rng)
    if deltas is not None:
        right.on_deltas(deltas.deltas, 0.0)
    left.check_invariants()
    right.check_invariants()


def known_records(node: Gossip) -> dict[int, tuple]:
    return {
        identifier: (record.generation, record.heartbeat, record.version, record.values)
        for identifier, record in node.members.items()
    }


@given(
    st.lists(
        st.tuples(
            st.integers(0, 4), st.sampled_from(["beat", "set", "restart", "meet"]), st.integers()
        ),
        max_size=60,
    )
)
def test_exchange_gives_both_nodes_newest_records(steps) -> None:
    nodes = [gossip(f"n{index}") for index in range(5)]
    for position, action, number in steps:
        own = nodes[position].own
        if action == "beat":
            own.beat(0.0)
        elif action == "set":
            own.set(StateKey.ACTOR_EPOCH, number % 7)
        elif action == "restart":
            own.begin_generation(own.generation + 1)
        else:
            other = nodes[(position + 1 + number % 4) % 5]
            before = [known_records(nodes[position]), known_records(other)]
            exchange(nodes[position], other)
            assert known_records(nodes[position]) == known_records(other)
            for identifier, record in known_records(other).items():
                stamps = [node[identifier][:3] for node in before if identifier in node]
                assert record[:2] == max(stamp[:2] for stamp in stamps)
    for node in nodes:
        for other in nodes:
            if node is not other:
                exchange(node, other)
    assert all(known_records(node) == known_records(nodes[0]) for node in nodes)


def test_gossip_cannot_overwrite_own_record() -> None:
    left, right = gossip("n1"), gossip("n2")
    impostor = member("n1", generation=9)
    impostor.set(StateKey.ACTOR_EPOCH, 5)
    right.on_deltas([impostor.delta_since(0, 0, 0.0)], 0.0)
    exchange(left, right)
    assert left.own.generation == 1 and left.members[left.own.id] is left.own


def test_synced_nodes_exchange_only_a_digest() -> None:
    left, right = gossip("n1"), gossip("n2")
    exchange(left, right)
    rng = random.Random(0)
    digest = left.digest()
    reply = right.on_digest(decode_digest(digest), 0.0, rng)
    assert not reply.deltas and not reply.wanted and len(digest) == 2 * 20


def test_removed_disk_is_ignored_but_its_name_can_be_reused() -> None:
    left, right = gossip("n1"), gossip("n2")
    old = member("n3", uuid="old", generation=7)
    right.on_deltas([old.delta_since(0, 0, 0.0)], 0.0)
    left.removed = frozenset({"old"})
    exchange(left, right)
    assert old.id not in left.members
    new = member("n3", uuid="new")
    assert left.on_deltas([new.delta_since(0, 0, 0.0)], 0.0)
    assert left.members[new.id].storage_uuid == "new"


def test_deltas_per_message_are_bounded_and_all_are_eventually_sent() -> None:
    crowd, newcomer = gossip("n0"), gossip("new")
    for index in range(1, 1000):
        crowd.on_deltas([member(f"n{index}").delta_since(0, 0, 0.0)], 0.0)
    rng = random.Random(1)
    for _ in range(5):
        reply = crowd.on_digest(decode_digest(newcomer.digest()), 0.0, rng)
        assert len(reply.deltas) <= NODES_MAX
        newcomer.on_deltas(reply.deltas, 0.0)
    assert len(newcomer.members) == 1001


@given(st.dictionaries(st.integers(0, 2**64 - 1), COUNTERS))
def test_suspicions_round_trip(accused) -> None:
    assert decode_suspicions(encode_suspicions(accused)) == accused


@pytest.mark.parametrize("decode", [decode_digest, decode_suspicions])
def test_truncated_entry_is_rejected(decode) -> None:
    with pytest.raises(ProtocolError):
        decode(b"\0" * 13)


# ------------------------------------------------------------ member records

NAME = "n1"
KEYS = (StateKey.RING_EPOCH, StateKey.ACTOR_EPOCH, StateKey.KEEPS_HINTS)

steps = st.lists(
    st.one_of(
        st.just(("beat",)),
        st.tuples(st.just("set"), st.sampled_from(KEYS), st.integers(0, 5)),
        st.just(("restart",)),
    ),
    max_size=25,
)


def history(operations) -> list[Member]:
    """Return every state of a member's own record, oldest first."""
    owner = Member(member_id(NAME), generation=1)
    owner.set(StateKey.NAME, NAME.encode())
    states = [deepcopy(owner)]
    for operation in operations:
        if operation[0] == "beat":
            owner.beat(0.0)
        elif operation[0] == "set":
            owner.set(operation[1], operation[2])
        else:
            owner.begin_generation(owner.generation + 1)
        owner.check_invariants()
        states.append(deepcopy(owner))
    return states


@given(steps, st.lists(st.tuples(st.integers(0, 30), st.integers(0, 30)), max_size=30))
def test_copy_at_any_version_matches_original(operations, picks):
    """Lost, repeated and reordered deltas leave no gaps, and the newest record wins."""
    states = history(operations)
    at_version = {(snapshot.generation, snapshot.version): snapshot.values for snapshot in states}
    copy = Member(member_id(NAME))
    for base, later in picks:
        known, state = states[base % len(states)], states[later % len(states)]
        copy.apply(state.delta_since(known.generation, known.version, 0.0), 0.0)
        copy.check_invariants()
        if copy.generation:
            assert at_version[copy.generation, copy.version] == copy.values
    for state in (states[-1], states[0]):
        copy.apply(state.delta_since(0, 0, 0.0), 0.0)
    newest = states[-1]
    assert (copy.generation, copy.heartbeat) == (newest.generation, newest.heartbeat)
    assert (copy.version, copy.values) == (newest.version, newest.values)


def test_heartbeat_age_accumulates_across_hops() -> None:
    owner = Member(member_id(NAME), generation=1)
    owner.set(StateKey.NAME, NAME.encode())
    owner.beat(10.0)
    first, second = Member(owner.id), Member(owner.id)
    first.apply(owner.delta_since(0, 0, 10.0), 110.0)
    assert first.heard_s == 110.0
    second.apply(first.delta_since(0, 0, 112.5), 500.0)
    assert second.heard_s == 497.5


def test_newer_heartbeat_never_moves_last_seen_time_back() -> None:
    copy = Member(member_id(NAME), generation=1, heartbeat=3, heard_s=50.0)
    assert copy.apply_heartbeat(4, 45.0) and copy.heard_s == 50.0
    assert not copy.apply_heartbeat(4, 60.0) and copy.heard_s == 50.0


@pytest.mark.parametrize(
    "change",
    [
        {"generation": 0},
        {"generation": COUNTER_MAX + 1},
        {"heartbeat": -1},
        {"age_ms": -1},
        {"member": 1 << 64},
        {"member": 5},
        {"values": {}},
        {"values": {StateKey.NAME: (1, 7)}},
        {"values": {StateKey.NAME: (1, b"\xff")}},
        {"values": {StateKey.NAME: (1, b"n1"), StateKey.ACTOR_EPOCH: (1, b"x")}},
        {"values": {StateKey.NAME: (1, b"n1"), StateKey.ACTOR_EPOCH: (9, 1)}},
        {"values": {StateKey.NAME: (1, b"n1"), StateKey.ACCUSED: (1, b"odd")}},
    ],
)
def test_invalid_delta_is_rejected(change) -> None:
    fields = {
        "member": member_id(NAME),
        "generation": 1,
        "heartbeat": 1,
        "age_ms": 0,
        "since": 0,
        "version": 1,
        "values": {StateKey.NAME: (1, b"n1")},
    }
    check_delta(MemberDelta(**fields))
    with pytest.raises(ProtocolError):
        check_delta(MemberDelta(**{**fields, **change}))


def test_delta_with_an_unknown_key_is_rejected() -> None:
    delta = MemberDelta(member_id(NAME), 1, 1, 0, 0, 2, {0: (1, b"n1"), 99: (2, b"new")})
    with pytest.raises(ProtocolError, match="key 99"):
        check_delta(delta)
