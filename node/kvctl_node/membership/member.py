"""The gossip record of one cluster member.

Only the member itself writes its record. Other nodes keep copies and pass them on, so two copies
never conflict, although one may be older. Three counters show which copy is newer:

* The generation increases at every start. A copy with a higher one replaces the entire record.
* The heartbeat increases in every round and with every probe response.
* The version increases with every state change. Each value carries its own version.

A copy stores the local time at which its heartbeat was emitted, and a node that relays the
heartbeat includes its age. Otherwise the last heartbeats of a dead member, which reach different
nodes at different times, would look like signs of life for several rounds.

Invariants: a copy at version v holds the newest value of every key that the member had set by then,
and updates only increase (generation, heartbeat) and (generation, version). Merging full records is
therefore commutative, associative and idempotent. A delta that starts after the copy's version
would leave a gap, so it is not applied, and the next digest exchange fetches the missing values.

The record follows `EndpointState` in Apache Cassandra's gossiper, except that the heartbeat has its
own counter, so a probe response can advance it without carrying any state.
"""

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
"""The largest generation, heartbeat or version. At ten per second, it lasts 13 years per start."""


class StateKey(IntEnum):
    """The keys of a member's gossiped state."""

    NAME = 0
    STORAGE_UUID = 1
    """The UUID of the member's current disk."""
    RING_EPOCH = 7
    RING_HASH = 8
    ACTOR_EPOCH = 9
    ACCUSED = 10
    """The members that this member suspects first-hand (see `encode_suspicions`)."""
    KEEPS_HINTS = 12
    """1 if the member holds any hint or any record that belongs on another node, or else 0."""
    RECOVERS_SLOWLY = 13
    """1 while the member delivers hints or streams in slow motion, or else 0 or absent."""


_BYTES_KEYS = (StateKey.NAME, StateKey.STORAGE_UUID, StateKey.RING_HASH, StateKey.ACCUSED)
_TYPES: dict[int, type] = {key: bytes if key in _BYTES_KEYS else int for key in StateKey}


@lru_cache(maxsize=2 * NODES_MAX)
def member_id(name: str) -> int:
    """Return the 64-bit ID that represents a member in digests."""
    return mmh3.hash64(name.encode(), signed=False)[0]


_OBSERVATION = struct.Struct(">QI")


def encode_suspicions(suspicions: Mapping[int, int]) -> bytes:
    """Encode (member ID, generation) pairs canonically: sorted by ID, at 12 bytes each."""
    return b"".join(
        [_OBSERVATION.pack(member, suspicions[member]) for member in sorted(suspicions)]
    )


@lru_cache(maxsize=NODES_MAX)
def decode_suspicions(data: bytes) -> Mapping[int, int]:
    """Decode the output of `encode_suspicions`. Raise `ProtocolError` if it is truncated."""
    if len(data) % _OBSERVATION.size:
        raise ProtocolError("list of suspected nodes is truncated")
    return dict(_OBSERVATION.iter_unpack(data))


class Member(msgspec.Struct):
    """A member's gossip record.

    The member updates its own record with `beat` and `set`. Other nodes update their copies with
    `apply`.
    """

    id: int
    generation: int = 0
    """The member's generation, or 0 if only its ID is known."""
    heartbeat: int = 0
    version: int = 0
    values: dict[int, tuple[int, StateValue]] = {}
    heard_s: float = 0.0
    """When the heartbeat was emitted, on the local monotonic clock. It is never sent to peers."""
    heard_from: str = ""
    """The peer that delivered the heartbeat. It is only displayed, and never sent to peers."""

    # ------------------------------------------------------------ owner updates

    def beat(self, now_s: float) -> None:
        """Increment the heartbeat to show that the member is alive."""
        assert self.heartbeat < COUNTER_MAX
        self.heartbeat += 1
        self.heard_s = now_s

    def set(self, key: StateKey, value: StateValue) -> bool:
        """Publish a value. Return True if it changed."""
        assert type(value) is _TYPES[key]
        existing = self.values.get(key)
        if existing is not None and existing[1] == value:
            return False
        self.version += 1
        self.values[key] = (self.version, value)
        return True

    def begin_generation(self, generation: int) -> None:
        """Start a new generation, keeping the current values."""
        assert generation > self.generation
        self.generation, self.heartbeat = generation, 1

    # ------------------------------------------------------------ deltas

    def delta_since(self, generation: int, version: int, now_s: float) -> MemberDelta:
        """Return the changes since `version`, or the full record if `generation` differs."""
        age_ms = max(0, int((now_s - self.heard_s) * 1000))
        since = version if generation == self.generation else 0
        changed = {}
        if since < self.version:  # Most deltas carry only a heartbeat.
            changed = {key: pair for key, pair in self.values.items() if pair[0] > since}
        return MemberDelta(
            self.id, self.generation, self.heartbeat, age_ms, since, self.version, changed
        )

    def apply(self, delta: MemberDelta, now_s: float, sender: str = "") -> bool:
        """Apply the newer parts of a delta from `sender`. Return True if the record changed."""
        emitted_s = now_s - delta.age_ms / 1000
        assert delta.member == self.id
        if delta.generation < self.generation:
            return False
        if delta.generation > self.generation:
            if delta.since:
                return False
            self.generation, self.heartbeat, self.version = delta.generation, delta.heartbeat, 0
            self.heard_s, self.heard_from = emitted_s, sender
            self.values = {}
            self._apply_values(delta)
            return True
        changed = self.apply_heartbeat(delta.heartbeat, emitted_s, sender)
        if delta.since <= self.version < delta.version:
            self._apply_values(delta)
            changed = True
        return changed

    def apply_heartbeat(self, heartbeat: int, emitted_s: float, sender: str = "") -> bool:
        """Apply a heartbeat from the same generation. Return True if it is newer."""
        if heartbeat <= self.heartbeat:
            return False
        self.heartbeat, self.heard_from = heartbeat, sender
        self.heard_s = max(self.heard_s, emitted_s)
        return True

    def _apply_values(self, delta: MemberDelta) -> None:
        for key, pair in delta.values.items():
            existing = self.values.get(key)
            if existing is None or existing[0] < pair[0]:
                self.values[key] = pair
        self.version = delta.version

    # ------------------------------------------------------------ accessors

    def get_int(self, key: StateKey, default: int = 0) -> int:
        """Return an integer value, or `default` if it is not known yet."""
        value = self.values.get(key, (0, default))[1]
        assert isinstance(value, int)
        return value

    def get_bytes(self, key: StateKey) -> bytes:
        """Return a bytes value, or b"" if it is not known yet."""
        value = self.values.get(key, (0, b""))[1]
        assert isinstance(value, bytes)
        return value

    @property
    def name(self) -> str:
        """The member's name, or "" if only its ID is known."""
        return self.get_bytes(StateKey.NAME).decode()

    @property
    def storage_uuid(self) -> str:
        """The UUID of the member's disk, or "" if it is unknown."""
        return self.get_bytes(StateKey.STORAGE_UUID).decode()

    @property
    def suspicions(self) -> Mapping[int, int]:
        """The members that this member suspects, as a map from member ID to suspected generation.

        Raises `ProtocolError` if the value is malformed.
        """
        return decode_suspicions(self.get_bytes(StateKey.ACCUSED))

    def check_invariants(self) -> None:
        """Assert that value versions are distinct and do not exceed the record's version."""
        versions = {version for version, _ in self.values.values()}
        assert len(versions) == len(self.values), "two values have the same version"
        assert not versions or 0 < min(versions) <= max(versions) <= self.version


def check_delta(delta: MemberDelta) -> None:
    """Raise `ProtocolError` if a correct member could not have produced the delta."""
    counters = (delta.generation, delta.heartbeat, delta.age_ms, delta.since, delta.version)
    if min(counters) < 0 or max(counters) > COUNTER_MAX or not delta.generation:
        raise ProtocolError("gossip delta has a counter that is out of range")
    if delta.since and not delta.values:
        return  # Most deltas carry only a heartbeat.
    for key, (version, value) in delta.values.items():
        if type(value) is not _TYPES.get(key) or not delta.since < version <= delta.version:
            raise ProtocolError(f"gossip delta has a malformed value for key {key}")
    candidate = Member(delta.member, values=delta.values)
    try:
        _, _, name = candidate.suspicions, candidate.storage_uuid, candidate.name
    except UnicodeDecodeError as error:
        raise ProtocolError("gossip delta has a name that is not valid UTF-8") from error
    if not delta.since and member_id(name) != delta.member:
        raise ProtocolError("gossip delta has a name that does not match its member ID")
