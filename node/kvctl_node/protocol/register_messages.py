"""Messages for the per-key Paxos rounds of linearizable keys.

See `kvctl_node.coordinator.linearizable` for the protocol, and `peer_messages` for the conventions
that apply to all messages. A replica that may not vote responds with `ReplicaRefused`.
"""

import msgspec


class KeyRead(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=120):
    """A request for the receiver's record, without a promise."""

    id: int
    key: bytes
    known: bytes
    """The digest of the coordinator's record, or b"" if it has none."""
    deadline_ms: int


class KeyState(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=121):
    """The response to a `KeyRead`."""

    id: int
    content: bytes | None
    """The sender's encoded object, b"" if it has none, or nil if its digest equals `known`."""
    voted: bool
    """Whether the sender accepted this proposal in the current ring epoch, or has no record."""


class KeyPrepare(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=122):
    """A request to promise that no ballot below `ballot` will be accepted for the key."""

    id: int
    key: bytes
    ballot: int
    known: bytes
    """The digest of the coordinator's record, or b"" if it has none."""
    deadline_ms: int


class KeyPromise(KeyState, array_like=True, frozen=True, gc=False, tag=123):
    """A promise in response to a `KeyPrepare`, with the sender's record."""


class KeyAccept(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=124):
    """A request to store a proposal (see `kvctl_node.causality.register`)."""

    id: int
    key: bytes
    content: bytes
    deadline_ms: int


class KeyAccepted(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=125):
    """A vote: the proposal in the `KeyAccept` with this ID is durably stored."""

    id: int


class KeyOutbid(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=126):
    """A rejection of a `KeyPrepare` or `KeyAccept`, because the sender knows a higher ballot."""

    id: int
    ballot: int
    """The ballot that the next attempt must exceed."""


RegisterRequest = KeyRead | KeyPrepare | KeyAccept
RegisterReply = KeyState | KeyPromise | KeyAccepted | KeyOutbid
