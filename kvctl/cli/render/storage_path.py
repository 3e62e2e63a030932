"""The storage paths of `get --explain` and `put --explain`, taken from the request's spans.

Each node reports what it did for this request, so nothing is read a second time. A node that
reports no path is listed as unknown.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from kvctl.analysis.event_format import join_with_and
from kvctl.cli.render.siblings import describe_clock
from kvctl.client import PutResult
from kvctl_node.protocol.otlp import Span
from kvctl_node.protocol.storage_paths import PRIMARIES_ATTRIBUTE, ReadPath, WritePath
from kvctl_node.ring.partitioner import partition_of

_WRITE_SPANS = ("store copy", "accept")


def _describe_unknown(nodes: Sequence[str]) -> str:
    return (
        f"The storage path on {join_with_and(nodes)} is unknown: nodes up to release 0.9.0 do not "
        "report it, and a busy node may not report it in time."
    )


# ------------------------------------------------------------------ reads


def read_paths(spans: Sequence[Span], nodes: Iterable[str]) -> dict[str, ReadPath | None]:
    """Return the path of each node's first lookup for a read, or None if it is unknown."""
    paths: dict[str, ReadPath | None] = dict.fromkeys(sorted(nodes))
    for span in spans:
        if span.process in paths and paths[span.process] is None:
            paths[span.process] = ReadPath.from_attributes(span.attributes)
    return paths


def explain_read_paths(paths: Mapping[str, ReadPath | None]) -> Iterator[str]:
    """Explain where each node looked for the key."""
    for node, path in paths.items():
        if path is None:
            continue
        yield f"{node} {_describe_source(path)}."
        if path.ruled_out:
            yield f"  Bloom filters ruled out {join_with_and(path.ruled_out)}."
        for name in path.false_positives:
            yield f"  {name} passed its Bloom filter but lacks the key: a false positive."
    if unknown := [node for node, path in paths.items() if path is None]:
        yield _describe_unknown(unknown)


def _describe_source(path: ReadPath) -> str:
    if path.source == "memtable":
        return "answered from its memtable, without reading an SSTable"
    if path.source == "row_cache":
        return "missed its memtable, and answered from its row cache without reading an SSTable"
    if path.source == "sstable":
        return f"missed its memtable and row cache, and answered from SSTable {path.sstable}"
    if path.false_positives:
        return "found the key in neither its memtable nor its SSTables"
    if path.ruled_out:
        return "missed its memtable and row cache, and did not need to read an SSTable"
    return "missed its memtable, and has no SSTables"


# ------------------------------------------------------------------ writes


class WriteReport(NamedTuple):
    """What the nodes reported about one write."""

    partition: int
    primaries: list[str]
    """The key's primary replicas, or empty if the coordinator did not report them."""
    coordinator: str
    """The coordinator, or "" if it is unknown."""
    paths: dict[str, WritePath | None]
    """The path on each node that handled the write, or None if it is unknown."""
    rejections: dict[str, str]
    """The reason of each node that rejected the write."""
    silent: list[str]
    """The nodes that were sent the write, but reported nothing."""
    attempts: int
    """The number of times that the client sent the write. The report covers the last."""
    forwarder: str
    """The node that forwarded the write to the coordinator, or ""."""

    @classmethod
    def from_spans(
        cls, spans: Sequence[Span], partitions: int, key: bytes, result: PutResult | None
    ) -> WriteReport:
        """Build the report of a write. `result` is None if the write failed."""
        paths: dict[str, WritePath | None] = dict.fromkeys(result.acked if result else ())
        coordinator, rejections = result.coordinator if result else "", {}
        primaries: list[str] = []
        contacted: set[str] = set()
        root, attempts = spans[0], spans[0].attributes["kvctl.attempts"]
        assert isinstance(attempts, int)  # It omits the attempts that were rejected.
        attempts = max(attempts, sum(span.parent == root.id for span in spans))
        forwarders = {span.id: span.process for span in spans if span.name.startswith("forward")}
        spans = _last_attempt(spans, coordinator)
        for span in spans:  # If the write took several rounds, the last one counts.
            path = WritePath.from_attributes(span.attributes)
            if span.name.startswith("coordinate"):
                coordinator = span.process
                contacted.update(span.asked)
                listed = span.attributes.get(PRIMARIES_ATTRIBUTE)
                primaries = list(dict.fromkeys(listed)) if isinstance(listed, list) else []
                if path is not None:
                    paths[span.process] = path
            elif span.name in _WRITE_SPANS and span.error:
                rejections[span.process] = span.error
            elif span.name in _WRITE_SPANS or span.name == "commit":
                earlier = paths.get(span.process)
                paths[span.process] = path if path and path.sequence else earlier or path
        silent = sorted(contacted - {span.process for span in spans} - {*paths})
        partition = partition_of(key, partitions)
        return cls(
            partition,
            primaries,
            coordinator,
            dict(sorted(paths.items())),
            rejections,
            silent,
            attempts,
            forwarders.get(spans[0].parent, "") if spans else "",
        )

    def to_json(self) -> dict[str, Any]:
        """Return the `explanation` field of `kvctl put -o json`."""
        return {
            "partition": self.partition,
            "primaries": self.primaries or None,
            "storage": msgspec.to_builtins(self.paths),
            "rejected": self.rejections,
            "silent": self.silent,
            "attempts": self.attempts,
        }


def _last_attempt(spans: Sequence[Span], coordinator: str) -> list[Span]:
    """Return the latest span of `coordinator`, or else of any coordinator, and its descendants."""
    attempts = [span for span in spans if span.name.startswith("coordinate")]
    attempts = [span for span in attempts if span.process == coordinator or not coordinator]
    kept = sorted(attempts, key=lambda span: span.began_ns)[-1:]
    for parent in kept:  # The list grows during iteration.
        kept += [span for span in spans if span.parent == parent.id]
    return kept


def explain_write(report: WriteReport, result: PutResult | None) -> Iterator[str]:
    """Explain a write: its replicas, what each one stored, and the new version."""
    replicated = f", replicated on {join_with_and(report.primaries)}" if report.primaries else ""
    yield f"The key is in token range {report.partition}{replicated}."
    if report.attempts > 1:
        yield f"The client made {report.attempts} attempts, and only the last is described here."
    if report.forwarder:
        yield f"{report.forwarder} forwarded the write to a replica that could coordinate it."
    if result is not None:
        yield (
            f"{report.coordinator} coordinated the write, and responded once "
            f"{join_with_and(sorted(result.acked))} had stored it."
        )
    elif report.coordinator:
        yield f"{report.coordinator} coordinated the write, which failed."
    for node, path in report.paths.items():
        if path is not None:
            is_late = result is not None and node not in result.acked
            yield from _describe_write(node, path, is_late=is_late)
    for node, reason in sorted(report.rejections.items()):
        yield f"{node} rejected the write: {reason}."
    if report.silent:
        yield f"The write was sent to {join_with_and(report.silent)}, which reported nothing."
    if unknown := [node for node, path in report.paths.items() if path is None]:
        yield _describe_unknown(unknown)
    if result is not None and result.revision:
        yield f"The key is linearizable: Paxos chose the write as revision {result.revision}."
    elif result is not None:
        yield describe_clock(result.version)


def _describe_write(node: str, path: WritePath, *, is_late: bool) -> Iterator[str]:
    if not path.sequence:
        yield f"{node} received the write, which did not change its record."
        return
    batch = f"batch {path.sequence}, {'with' if path.synced else 'no'} fsync"
    yield f"{node} appended the write to its commit log ({batch}) and added it to its memtable."
    if path.hints:
        yield f"  It stored a hint for {join_with_and(path.hints)}, to deliver the write later."
    if is_late:
        yield "  The coordinator did not wait for its acknowledgment."
