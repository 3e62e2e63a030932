"""The search for versions that exist only in the hinted records of nodes that will be wiped.

A write with a low W can be acknowledged by a single node, which then stores a hint for each replica
that missed it. Neither a hint nor a differing hash shows that a copy is the last, because both are
common under traffic. A version is evidence only if no remaining node holds or has superseded it.
The wiped nodes are read first, so a write in flight has time to reach the others.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from kvctl.cluster.monitoring.inspector import Inspector
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.capabilities import UnsupportedError
from kvctl_node.causality.dvvset import Sibling, StoredObject, decode_object
from kvctl_node.causality.expiry import has_expired
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.storage.damaged_store import DamagedStore

PAGE_TIMEOUT_S = 5.0


class _Record(NamedTuple):
    key: bytes
    content: bytes
    is_hinted: bool


def has_unreplicated_hint(
    state: LockedState,
    snapshots: Mapping[str, NodeSnapshot],
    erased: Sequence[str],
    remaining: Sequence[str],
) -> bool:
    """Return True if a hinted record on `erased` has a version that `remaining` all lack.

    `snapshots` has the status of the nodes that respond. Unreadable files prove nothing.
    """
    now_ms = time.time_ns() // 1_000_000
    unmatched: dict[bytes, set[Sibling]] = {}
    for name in erased:
        if name in snapshots and not snapshots[name].hints:
            continue
        with suppress(OSError):
            for record in _read(state, name, name in snapshots, needs_hints=True):
                if record.is_hinted and (versions := _live_versions(record.content, now_ms)):
                    unmatched.setdefault(record.key, set()).update(versions)
    for name in sorted(remaining, key=lambda name: name not in snapshots):
        if not unmatched:
            break
        with suppress(OSError):
            _discard_known(unmatched, _read(state, name, name in snapshots))
    return bool(unmatched)


def _live_versions(content: bytes, now_ms: int) -> list[Sibling]:
    """Return a record's unexpired versions. Their values are left out to save memory."""
    return [
        Sibling(version.actor, version.counter, None, version.client, version.sequence)
        for version in decode_object(content).siblings
        if not has_expired(version, now_ms)
    ]


def _discard_known(unmatched: dict[bytes, set[Sibling]], records: Iterator[_Record]) -> None:
    """Remove the versions that one node's records hold or have superseded."""
    for record in records:
        if versions := unmatched.get(record.key):
            stored = decode_object(record.content)
            versions -= {version for version in versions if _is_known(version, stored)}
            if not versions:
                del unmatched[record.key]
            if not unmatched:
                return


def _is_known(version: Sibling, stored: StoredObject) -> bool:
    if stored.context.covers(*version.dot):
        return True
    # A retried write may be stored under another dot.
    return any(version.request) and any(version.request == held.request for held in stored.siblings)


def _read(
    state: LockedState, name: str, responds: bool, *, needs_hints: bool = False
) -> Iterator[_Record]:
    """Yield a node's records, from its files unless it reports them. Raises `OSError`.

    With `needs_hints`, files are not scanned if their hint queues are empty.
    """
    if responds:
        with suppress(UnavailableError, UnsupportedError):
            for page in Inspector(state.directory).records(state.config, name, b"", PAGE_TIMEOUT_S):
                hinted = dict(page.hints)
                for key, content in zip(page.keys, page.contents, strict=True):
                    yield _Record(key, content, key in hinted)
            return
    with DamagedStore(state.directory.node(name)) as store:
        if store.may_have_hints or not needs_hints:
            for _, key, record in store.records():
                yield _Record(key, record.content, bool(record.hints))
