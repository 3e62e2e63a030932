"""A member: what gossip knows of one node of the cluster.

A record is written by one node only, the member itself; everybody else keeps copies and passes them
on. So two copies never conflict, one is merely older:

    generation   raised at every start; a higher one replaces the whole record
    heartbeat    raised every round and with every answer: "alive at that moment"
    version      raised with every change of the state; each value carries the version it came with

With its heartbeat a copy keeps when that was true, by the local clock: whoever passes it on tells
its age. Otherwise the last heartbeats of a dead member, which reach everybody at different times,
would look like signs of life for rounds after its death.

Invariants: a copy at version v holds every value the member had set by then, the newest of each
key; copying only ever goes up in (generation, heartbeat) and (generation, version). Merging whole
records is therefore commutative, associative and idempotent. A delta that starts after the version
a copy has would leave a gap, and is not applied; the next digest fetches what is missing.

The record is that of Apache Cassandra's gossiper (`EndpointState`), with one difference: the
heartbeat has a counter of its own, so that direct answers may raise it without any state.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from enum import IntEnum
from functools import lru_cache

import mmh3
import msgspec

from kvctl_node.config import NODES_MAX
from kvctl_node.errors import ProtocolError
from kvctl_node.protocol.peer_messages import MemberDelta, StateValue

COUNTER_MAX = (1 << 32) - 1
"""Generations, heartbeats and versions fit four bytes: at ten a second, thirteen years a start."""


class StateKey(IntEnum):
    """What a member tells about itself. Numbers travel; append, never reorder.

    2 to 6, and 11, are taken.
    """

    NAME = 0
    STORAGE_UUID = 1
    """The incarnation of its disk."""
    RING_EPOCH = 7
    RING_HASH = 8
    ACTOR_EPOCH = 9
    ACCUSED = 10
    """Whose heartbeats it misses: its first-hand observations (`encode_accused`)."""
    KEEPS_HINTS = 12
    """1 if it keeps a hint for anybody, or a copy that belongs elsewhere, else 0."""


_OF_BYTES = (StateKey.NAME, StateKey.STORAGE_UUID, StateKey.RING_HASH, StateKey.ACCUSED)
_TYPES: dict[int, type] = {key: bytes if key in _OF_BYTES else int for key in StateKey}


def member_id(name: str) -> int:
    """The 64-bit id under which a member travels in digests, whatever the length of its name."""
    return mmh3.hash64(name.encode(), signed=False)[0]


_OBSERVATION = struct.Struct(">QI")


def encode_accused(accused: Mapping[int, int]) -> bytes:
    """Member id → generation, as it travels: 12 bytes each, in the order of ids, so that equal sets
    are equal bytes."""
    return b"".join([_OBSERVATION.pack(member, accused[member]) for member in sorted(accused)])


@lru_cache(maxsize=NODES_MAX)
def decode_accused(data: bytes) -> Mapping[int, int]:
    """The reverse of `encode_accused`. Raises `ProtocolError`."""
    if len(data) % _OBSERVATION.size:
        raise ProtocolError("list of suspected nodes is truncated")
    return dict(_OBSERVATION.iter_unpack(data))


class Member(msgspec.Struct):
    """One record. Only its owner calls `beat` and `set`; copies change by `apply`."""

    id: int
    generation: int = 0
    """0: nothing is known but the id."""
    heartbeat: int = 0
    version: int = 0
    values: dict[int, tuple[int, StateValue]] = {}
    heard_s: float = 0.0
    """When the heartbeat was true, as a time of the local monotonic clock; of no use to others."""

    # ------------------------------------------------------------ by the owner

    def beat(self, now_s: float) -> None:
        """Raise the heartbeat: the member is alive now."""
        assert self.heartbeat < COUNTER_MAX
        self.heartbeat += 1
        self.heard_s = now_s

    def set(self, key: StateKey, value: StateValue) -> bool:
        """Publish a value; True if it is a change."""
        assert type(value) is _TYPES[key]
        held = self.values.get(key)
        if held is not None and held[1] == value:
            return False
        self.version += 1
        self.values[key] = (self.version, value)
        return True

    def begin_generation(self, generation: int) -> None:
        """Start a new life, with the same values."""
        assert generation > self.generation
        self.generation, self.heartbeat = generation, 1

    # ------------------------------------------------------------ by everybody

    def delta_since(self, generation: int, version: int, now_s: float) -> MemberDelta:
        """What someone at (generation, version) lacks; everything, if of another generation."""
        age_ms = max(0, int((now_s - self.heard_s) * 1000))
        since = version if generation == self.generation else 0
        news = {key: pair for key, pair in self.values.items() if pair[0] > since}
        return MemberDelta(
            self.id, self.generation, self.heartbeat, age_ms, since, self.version, news
        )

    def apply(self, delta: MemberDelta, now_s: float) -> bool:
        """Take over what is newer; True if anything was."""
        heard_s = now_s - delta.age_ms / 1000
        assert delta.member == self.id
        if delta.generation < self.generation:
            return False
        if delta.generation > self.generation:
            if delta.since:
                return False
            self.generation, self.heartbeat, self.version = delta.generation, delta.heartbeat, 0
            self.heard_s, self.values = heard_s, {}
            self._take_values(delta)
            return True
        changed = self.hear(delta.heartbeat, heard_s)
        if delta.since <= self.version < delta.version:
            self._take_values(delta)
            changed = True
        return changed

    def hear(self, heartbeat: int, heard_s: float) -> bool:
        """Take over a heartbeat of the same generation; True if it is newer."""
        if heartbeat <= self.heartbeat:
            return False
        self.heartbeat = heartbeat
        self.heard_s = max(self.heard_s, heard_s)
        return True

    def _take_values(self, delta: MemberDelta) -> None:
        for key, pair in delta.values.items():
            held = self.values.get(key)
            if held is None or held[0] < pair[0]:
                self.values[key] = pair
        self.version = delta.version

    # ------------------------------------------------------------ reading

    def number(self, key: StateKey, default: int = 0) -> int:
        """A number, `default` if it is not known yet."""
        value = self.values.get(key, (0, default))[1]
        assert isinstance(value, int)
        return value

    def data(self, key: StateKey) -> bytes:
        """A bytes value, b"" if it is not known yet."""
        value = self.values.get(key, (0, b""))[1]
        assert isinstance(value, bytes)
        return value

    @property
    def name(self) -> str:
        """The member's name, "" while only its id is known."""
        return self.data(StateKey.NAME).decode()

    @property
    def storage_uuid(self) -> str:
        """The incarnation of the member's disk, "" while unknown."""
        return self.data(StateKey.STORAGE_UUID).decode()

    @property
    def accused(self) -> Mapping[int, int]:
        """Whose heartbeats it misses, and in which generation. Raises `ProtocolError`."""
        return decode_accused(self.data(StateKey.ACCUSED))

    def check_invariants(self) -> None:
        """Assert that no value is of a later version than the record."""
        versions = {at for at, _ in self.values.values()}
        assert len(versions) == len(self.values), "two values have the same version"
        assert not versions or 0 < min(versions) <= max(versions) <= self.version


def check_delta(delta: MemberDelta) -> None:
    """Raises `ProtocolError` unless the delta is one that a member could have made."""
    counters = (delta.generation, delta.heartbeat, delta.age_ms, delta.since, delta.version)
    if not all(0 <= one <= COUNTER_MAX for one in counters) or not delta.generation:
        raise ProtocolError("gossip delta has a counter that is out of range")
    for key, (at, value) in delta.values.items():
        # Keys of a later release are kept and passed on unread.
        if type(value) is not _TYPES.get(key, type(value)) or not delta.since < at <= delta.version:
            raise ProtocolError(f"gossip delta has a malformed value for key {key}")
    claimed = Member(delta.member, values=delta.values)
    try:
        _, _, name = claimed.accused, claimed.storage_uuid, claimed.name
    except UnicodeDecodeError as error:
        raise ProtocolError("gossip delta has a name that is not valid UTF-8") from error
    if not delta.since and member_id(name) != delta.member:
        raise ProtocolError("gossip delta has a name that does not match its member ID")
