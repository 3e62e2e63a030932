"""The admin commands behind `kvctl inspect`, which return a node's own records."""

import msgspec

from kvctl_node.protocol.admin_messages import AdminCommand, Count


class CopyRequest(msgspec.Struct, frozen=True):
    """Arguments for reading a node's record of one key."""

    key: bytes


class KeyPlacement(msgspec.Struct, frozen=True):
    """The replicas of a key in one topology."""

    epoch: int
    replicas: tuple[str, ...]
    """The nodes that serve reads, in preference list order."""
    pending: tuple[str, ...] = ()
    """The nodes to which the key's range is moving, until reads switch over."""
    former: tuple[str, ...] = ()
    """The nodes from which the range is moving, after reads have switched over."""


class CopyAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """A node's record of one key."""

    content: bytes = b""
    """The encoded object, or b"" if the record is missing or unreadable."""
    recent: bytes = b""
    """The encoded idempotency log, which a merge needs in order to recognize retries."""
    hints: tuple[str, ...] = ()
    """The targets of the record's hints."""
    stored_in: str | None = None
    error: str = ""
    """Why the record is unreadable, or "" if it is not."""
    placement: KeyPlacement | None = None
    """The key's replicas, or None if the node does not know the topology."""
    now_ms: int | None = None
    """The node's cluster clock, or None if the record was read from its disk."""
    rebuilding: str = ""
    """Why the node has yet to rebuild the key's range, or "" if it need not."""


class RecordsRequest(msgspec.Struct, frozen=True):
    """Arguments for reading one page of a node's records."""

    prefix: bytes = b""
    start: tuple[Count, bytes] = (0, b"")
    """The token range and key at which the page starts."""


class RecordsAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """One page of a node's records, in token order. An empty page need not be the last."""

    keys: list[bytes]
    contents: list[bytes]
    """The encoded object of each key."""
    hints: list[tuple[bytes, tuple[str, ...]]]
    """The keys that have hints, with the targets of those hints."""
    unreadable: list[int]
    """The token ranges in which corrupt records were skipped."""
    problems: tuple[str, ...] = ()
    """What is wrong with the files of the skipped records."""
    next: tuple[int, bytes] | None
    """The start of the next page, or None after the last page."""
    now_ms: int
    """The time that decides which versions have expired."""


INSPECT_KEY = AdminCommand("inspect_key", CopyRequest, CopyAnswer)
INSPECT_RECORDS = AdminCommand("inspect_records", RecordsRequest, RecordsAnswer)
