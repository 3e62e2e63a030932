"""Keys and their versions; lines of the nodes' logs and events."""

from __future__ import annotations

from typing import Literal

import msgspec
from msgspec import UNSET, UnsetType

from kvctl.output.documents.document import Document

Dot = tuple[str, int]
"""Node and count: which write it is."""


class VersionDocument(Document, kw_only=True):
    """One of the versions of a key."""

    value: str | None
    """Text, or base64 as `enc` says; null: the key is deleted."""
    enc: Literal["utf-8", "base64"]
    version: list[Dot]
    """The version vector of all that is left of the key, the same for all siblings: a node keeps
    one for the key, and of each sibling its dot. `kvctl why` shows what each write had seen."""
    dot: Dot
    """What `kvctl resolve --pick` takes."""
    deleted: bool


class ReadAnswerDocument(Document, kw_only=True):
    """What one node held when it answered a read."""

    version: list[Dot] | None
    """Null: it held no copy."""
    current: bool
    """Whether the copy was up to date."""


class ExplanationDocument(Document, kw_only=True):
    """How a read got its answer."""

    partition: int
    primaries: list[str]
    fallbacks: list[str]
    unreachable: list[str]
    r: int
    answers: dict[str, ReadAnswerDocument]
    stand_ins: dict[str, str]
    """Node → the primary it stands for."""
    silent: list[str]
    repair: list[str]
    """Nodes that are sent what they miss."""


class GetDocument(Document, kw_only=True):
    """`kvctl get`, the lines of `kvctl scan`, and a `kvctl resolve` that writes nothing."""

    key: str
    found: bool
    siblings: list[VersionDocument]
    context: str
    """To be passed to `--context` of the next write."""
    coordinator: str
    replied: list[str]
    degraded: bool
    explanation: ExplanationDocument | UnsetType = UNSET


class PutDocument(Document, kw_only=True):
    """`kvctl put`, `del` and `resolve`."""

    key: str
    context: str
    version: list[Dot]
    siblings: int
    """How many versions are left."""
    coordinator: str
    acked: list[str]
    hinted: dict[str, str]
    """Holder of a hint → the primary it stands for."""
    degraded: bool
    found: bool | UnsetType = UNSET
    """False: the key that was to be deleted had never been written. Else absent."""


class KeyDocument(Document):
    """A line of `kvctl scan --keys-only`."""

    key: str


class ConflictDocument(Document):
    """A line of `kvctl conflicts`."""

    key: str
    siblings: list[VersionDocument]


class RecordContent(Document, kw_only=True):
    """A value, or siblings."""

    value: str | UnsetType | None = UNSET
    enc: Literal["utf-8", "base64"] | UnsetType = UNSET
    siblings: list[VersionDocument] | UnsetType = UNSET


class RecordDocument(RecordContent, kw_only=True):
    """A line of `kvctl dump`."""

    key: str


class BinaryKeyDocument(RecordContent, kw_only=True):
    """The same, if another store has a key that is no UTF-8 text."""

    key_base64: str


class LoadDocument(Document):
    """`kvctl load`: counts of records."""

    loaded: int
    refused: int
    indeterminate: int
    """May or may not have been stored."""
    seconds: float
    differing: int | UnsetType = UNSET
    """Keys that another store has otherwise than they were sent, or that it could not read back."""


class DefinitionDocument(Document):
    """`kvctl load --dry-run`."""

    definition: list[str]
    """The statements that would make what another store needs to hold records."""


class BackupDocument(Document):
    """`kvctl backup`."""

    directory: str
    keys: int
    siblings: int
    """Keys with several versions."""
    bytes: int
    """Size of the file of records."""
    seconds: float


class WriteDocument(Document, kw_only=True):
    """An acknowledged write, from the events of the nodes."""

    at: int
    """Wall-clock milliseconds."""
    node: str
    """Who coordinated it."""
    op: str
    """`put` or `del`."""
    dot: Dot
    version: list[Dot]
    """Its version vector: the writes it had seen, itself included."""
    replaced: list[Dot]
    """Versions that it replaced."""
    beside: list[Dot]
    """Versions that it had not seen. They stayed beside it as siblings."""
    acked: list[str]
    hinted: dict[str, str]


class ChangeDocument(Document, kw_only=True):
    """`kvctl watch`: a write that was told of."""

    at: int
    """Wall-clock milliseconds."""
    node: str
    """Who coordinated it."""
    key: str
    op: str
    """`put` or `del`."""
    dot: Dot
    sure: bool
    """Whether the client was told that it is stored."""
    now: list[VersionDocument] | None
    """The versions a moment later; null: they were not read."""
    position: str
    """What `--after` goes on from."""


class StoryDocument(Document):
    """`kvctl why`."""

    key: str
    writes: list[WriteDocument]


class LogLineDocument(Document):
    """`kvctl logs`."""

    node: str
    at: str
    """ISO 8601, UTC."""
    line: str


class EventDocument(msgspec.Struct, kw_only=True):
    """`kvctl events`. What else an event has depends on its kind."""

    at: int
    """Wall-clock milliseconds."""
    node: str
    generation: int
    """Starts of the node."""
    seq: int
    """Counts the events of a generation."""
    kind: str
    clock: dict[str, int]
    """Node → how many of its events came before this or are it."""
