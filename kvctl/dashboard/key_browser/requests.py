"""The key browser's requests. Every method may block or raise `StoreError`.

A scan returns keys in token order, so a listing must read them all before it can show its first
page. It stops at a limit, which keeps the browser responsive however large the store is.
"""

import math
from bisect import bisect_left
from collections.abc import Callable, Iterable
from contextlib import ExitStack, closing, suppress
from functools import cached_property
from operator import attrgetter
from typing import NamedTuple

from kvctl.analysis.keys.key_log import mentions_key
from kvctl.client import GetResult, KeyValueClient, PutResult, ScanGaps, Version
from kvctl.client.clock import monotonic
from kvctl.client.cluster_time import ClusterTime
from kvctl.client.observing import observe_key
from kvctl.dashboard.actions.key_requests import REQUEST_TIMEOUT_S
from kvctl.dashboard.key_browser import typed_edits
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl.engine.event_parsing import read_event
from kvctl.engine.roles import Events
from kvctl.errors import KvctlError
from kvctl.schemas.cluster import PlaceDocument
from kvctl.text.durations import parse_ttl
from kvctl_node.errors import ConditionFailedError, StoreError
from kvctl_node.protocol.events import NodeEvent

PAGE_KEYS = 100
LISTED_KEYS_MAX = 20_000
LISTED_BYTES_MAX = 64 * 1024 * 1024
PREVIEW_BYTES = 200
NO_TTL = "none"
_BY_KEY = attrgetter("key")


def parse_ttl_field(text: str) -> float | None:
    """Return a typed TTL in seconds, infinity for `NO_TTL`, or None for an empty text.

    Raise `InvalidRequestError` if the text is not a duration.
    """
    text = text.strip()
    if text.lower() == NO_TTL:
        return math.inf
    return parse_ttl(text, option="the TTL") if text else None


def content_of(version: Version) -> bytes | None:
    """Return a version's value, or a set as `{a, b}`. None is a tombstone."""
    elements = version.elements
    return version.value if elements is None else b"{%b}" % b", ".join(elements)


def size_of(version: Version) -> int:
    """Return the number of bytes in a version's value, or in all elements of a set."""
    return sum(map(len, version.elements or [version.value or b""]))


class KeyEntry(NamedTuple):
    """One row of a listing."""

    key: str
    versions: int
    """The number of siblings, or 0 if the key has been deleted since it was listed."""
    size: int
    """The total size of the siblings, in bytes."""
    preview: str
    """The beginning of the first value."""
    expires_ms: int | None
    kind: str = ""
    """`counter`, `set`, `mixed`, or a linearizable key's revision. Empty for any other key."""
    is_preview_cut: bool = False

    @classmethod
    def from_result(cls, result: GetResult, preview_bytes: int | None = PREVIEW_BYTES) -> KeyEntry:
        """Describe a key. If `preview_bytes` is None, the preview is the entire value."""
        siblings = result.siblings
        values = [value for value in map(content_of, siblings) if value is not None]
        value = values[0] if values else b""
        shown = value[:preview_bytes]
        preview = shown.decode("utf-8", "backslashreplace")
        kind: str = "" if result.type == "value" else result.type or "mixed"
        if result.revision:
            kind = f"rev {result.revision}"
        size = sum(map(size_of, siblings))
        is_cut = len(shown) < len(value)
        return cls(result.text, len(siblings), size, preview, result.expires_ms, kind, is_cut)


class KeyPage(NamedTuple):
    """One page of a listing."""

    number: int
    """The page's position, starting at 0."""
    page_count: int
    entries: tuple[KeyEntry, ...]
    warning: str | None = None
    """Why keys may be missing from the listing."""


class KeyDetails(NamedTuple):
    """Everything known about a key. A part is None if the engine cannot provide it."""

    key: str
    result: GetResult | StoreError
    """The current versions, or the reason why they could not be read."""
    has_clock: bool
    place: PlaceDocument | None
    events: list[NodeEvent] | None


class KeyListing:
    """The keys that start with one prefix, or as many of them as the limits allow, in key order."""

    def __init__(self, prefix: str, results: Iterable[GetResult], gaps: ScanGaps | None) -> None:
        self.prefix = prefix
        self.is_truncated = False
        """Whether the scan was ended early. The omitted keys can be anywhere in the order."""
        self._gaps = gaps
        self._entries: list[KeyEntry] = []
        bytes_read = 0
        for entry in map(KeyEntry.from_result, results):
            if len(self._entries) == LISTED_KEYS_MAX or (
                bytes_read > LISTED_BYTES_MAX and len(self._entries) >= PAGE_KEYS
            ):
                self.is_truncated = True
                break
            self._entries.append(entry)
            bytes_read += entry.size
        self._entries.sort(key=_BY_KEY)

    def __len__(self) -> int:
        return len(self._entries)

    def first_expiring_key(self) -> str | None:
        return next((entry.key for entry in self._entries if entry.expires_ms), None)

    def page(self, number: int) -> KeyPage:
        """Return a page, or the nearest one that exists."""
        count = max(1, math.ceil(len(self) / PAGE_KEYS))
        number = min(max(number, 0), count - 1)
        entries = self._entries[number * PAGE_KEYS : (number + 1) * PAGE_KEYS]
        warning = f"the list may be incomplete: {self._gaps}" if self._gaps else None
        return KeyPage(number, count, tuple(entries), warning)

    def page_of(self, key: str) -> KeyPage:
        """Return the page that has a key, or would have it."""
        return self.page(bisect_left(self._entries, key, key=_BY_KEY) // PAGE_KEYS)

    def update(self, entry: KeyEntry) -> None:
        """Replace a key's row, or insert one for a new key. The key must have the prefix."""
        index = bisect_left(self._entries, entry.key, key=_BY_KEY)
        if index < len(self) and self._entries[index].key == entry.key:
            self._entries[index] = entry
        elif entry.versions:
            self._entries.insert(index, entry)


class KeyStore:
    """A connection to the cluster, opened on first use. Use it from one thread only."""

    def __init__(self, open_engine: Callable[[], Engine]) -> None:
        self._open_engine = open_engine
        self._resources = ExitStack()
        self.cluster_time = ClusterTime()

    @cached_property
    def _engine(self) -> Engine:
        return self._resources.enter_context(closing(self._open_engine()))

    @cached_property
    def _client(self) -> KeyValueClient:
        return self._resources.enter_context(self._engine.connect(timeout_s=REQUEST_TIMEOUT_S))

    def close(self) -> None:
        self._resources.close()

    def list_keys(self, prefix: str) -> KeyListing:
        """Scan a prefix, and skip the ranges without a read quorum if the engine allows it."""
        gaps = ScanGaps() if self._engine.supports(Capability.PARTIAL_SCANS) else None
        listing = KeyListing(prefix, self._client.scan(prefix.encode(), gaps=gaps), gaps)
        if key := listing.first_expiring_key():
            with suppress(StoreError):  # The TTLs then count from the last known cluster time.
                self.read(key)
        return listing

    def read(self, key: str) -> GetResult:
        """Read a key, and learn the cluster time, which a scan does not report."""
        began_s = monotonic()
        result = observe_key(self._client, key.encode())
        self.cluster_time.observe(result.read_ms, monotonic() - began_s)
        return result

    def write(
        self, seen: GetResult, value: bytes | None, ttl_s: float | None = None
    ) -> PutResult | None:
        """Replace the versions in `seen` with `value`, or delete them if it is None.

        A version that was written after `seen` was read remains as a sibling. `value` expires after
        `ttl_s` seconds, which may be infinite. By default, it inherits the expiry of `seen`.

        A linearizable key is written only if it still has the revision of `seen`. A counter or a
        set is updated instead of replaced, and the result is None if it needs no update.
        """
        if value is not None and seen.type in typed_edits.HELP:
            return typed_edits.apply_edit(self._client, seen, value)
        try:
            return self._replace(seen, value, ttl_s)
        except ConditionFailedError as error:
            recover = "" if value is None else ", then e to recover your text"
            raise KvctlError(
                f"the key has changed to revision {error.revision}; nothing was written",
                hint=f"press r to reload{recover}",
            ) from error

    def _replace(self, seen: GetResult, value: bytes | None, ttl_s: float | None) -> PutResult:
        context = seen.context if self._engine.supports(Capability.SIBLINGS) else None
        if value is None:
            return self._client.delete(seen.key, context=context)
        if ttl_s is not None and ttl_s != math.inf:
            self._engine.require(Capability.EXPIRY, "a TTL")
            return self._client.put(seen.key, value, context=context, ttl_s=ttl_s)
        expires_ms = seen.expires_ms if ttl_s is None else None
        if expires_ms is not None and expires_ms <= self.cluster_time.now_ms():
            raise KvctlError(
                "the value has expired; nothing was written",
                hint="press r to reload, then e to recover your text",
            )
        return self._client.put(seen.key, value, context=context, expires_ms=expires_ms)

    def details(self, key: str) -> KeyDetails:
        """Describe a key. Its replicas and history are available even without a read quorum."""
        result: GetResult | StoreError
        try:
            result = self.read(key)
        except StoreError as error:
            result = error
        place = self._engine.ring(timeout_s=REQUEST_TIMEOUT_S).locate(key.encode())
        events = self._events(key) if self._engine.supports(Capability.BUILTIN) else None
        return KeyDetails(key, result, self._engine.supports(Capability.SIBLINGS), place, events)

    def _events(self, key: str) -> list[NodeEvent]:
        with closing(Events.of(self._engine).events()) as logs:
            lines = (line for log in logs.by_name.values() for line in log.new_lines())
            events = (read_event(line) for line in lines if b'"key' in line)
            return [event for event in events if event is not None and mentions_key(event, key)]
