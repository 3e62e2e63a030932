"""Where each replica looked for a key or stored it, taken from the request's spans.

Each node reports what it did for this request, so nothing is read a second time. The path of a node
that reports none is unknown.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import msgspec

from kvctl.client import PutResult
from kvctl.text.node_names import join_with_and
from kvctl_node.protocol.otlp import Span
from kvctl_node.protocol.storage_paths import PRIMARIES_ATTRIBUTE, ReadPath, WritePath
from kvctl_node.ring.partitioner import partition_of

_WRITE_SPANS = ("store copy", "accept")


# ------------------------------------------------------------------ reads


def read_paths(spans: Sequence[Span], nodes: Iterable[str]) -> dict[str, ReadPath | None]:
    """Return the path of each node's first lookup for a read, or None if it is unknown."""
    paths: dict[str, ReadPath | None] = dict.fromkeys(sorted(nodes))
    for span in spans:
        if span.process in paths and paths[span.process] is None:
            paths[span.process] = ReadPath.from_attributes(span.attributes)
    return paths


def describe_read_path(path: ReadPath) -> Iterator[str]:
    """Yield the clauses that say where a node looked for the key."""
    if path.source == "memtable":
        yield "answered from its memtable"
    elif path.source == "row_cache":
        yield "answered from its row cache"
    elif path.source == "sstable":
        yield f"answered from SSTable {path.sstable}"
    elif path.false_positives or path.ruled_out:
        yield "missed its memtable and row cache"
    else:
        yield "missed its memtable, and has no SSTables"
    if path.ruled_out:
        yield f"Bloom filters ruled out {join_with_and(path.ruled_out)}"
    for name in path.false_positives:
        yield f"{name} passed its Bloom filter but lacks the key: a false positive"


# ------------------------------------------------------------------ writes


def write_explanation(spans: Sequence[Span], partitions: int, result: PutResult) -> dict[str, Any]:
    """Return the `explanation` field of `kvctl put -o json`, which describes the last attempt."""
    root = spans[0]
    # The client's count omits rejected attempts, and the spans omit those that no node reported.
    client_attempts = root.attributes["kvctl.attempts"]
    assert isinstance(client_attempts, int)
    reported_attempts = sum(span.parent == root.id for span in spans)
    last = _last_attempt(spans, result.coordinator)
    primaries = last[0].attributes.get(PRIMARIES_ATTRIBUTE) if last else None
    asked = set(last[0].asked) if last else set()
    paths = write_paths(spans, result)
    rejected = {
        span.process: span.error for span in last if span.name in _WRITE_SPANS and span.error
    }
    return {
        "partition": partition_of(result.key, partitions),
        "primaries": list(dict.fromkeys(primaries)) if isinstance(primaries, list) else None,
        "storage": msgspec.to_builtins(paths),
        "rejected": rejected,
        "silent": sorted(asked - {*paths, *rejected}),
        "attempts": max(client_attempts, reported_attempts),
    }


def _last_attempt(spans: Sequence[Span], coordinator: str) -> list[Span]:
    """Return the latest span in which `coordinator` coordinated, followed by its descendants."""
    attempts = [
        span for span in spans if span.name.startswith("coordinate") and span.process == coordinator
    ]
    kept = sorted(attempts, key=lambda span: span.began_ns)[-1:]
    for parent in kept:  # The list grows during iteration.
        kept += [span for span in spans if span.parent == parent.id]
    return kept


def write_paths(spans: Sequence[Span], result: PutResult) -> dict[str, WritePath | None]:
    """Return the path on each node that handled a write, or None if it is unknown."""
    paths: dict[str, WritePath | None] = dict.fromkeys(result.acked)
    # If the write took several rounds, a node's later span replaces its earlier one.
    for span in _last_attempt(spans, result.coordinator):
        path = WritePath.from_attributes(span.attributes)
        if span.name.startswith("coordinate"):
            if path is not None:
                paths[span.process] = path
        elif span.name == "commit" or (span.name in _WRITE_SPANS and not span.error):
            # A span that changed nothing must not hide the path that is already known.
            changed_record = path is not None and path.sequence > 0
            if changed_record or paths.get(span.process) is None:
                paths[span.process] = path
    return dict(sorted(paths.items()))


def describe_write_path(path: WritePath | None, subject: str) -> str:
    """Say how a node stored `subject`. `path` is None if the node did not report it."""
    if path is None:
        return f"stored {subject}"
    if not path.sequence:
        return f"received {subject}, which did not change its record"
    fsync = "with fsync" if path.synced else "no fsync"
    batch = f"batch {path.sequence}, {fsync}"
    return f"appended {subject} to its commit log ({batch}) and added it to its memtable"
