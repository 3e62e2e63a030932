"""The problems that a responding node reports in its snapshot."""

from collections.abc import Iterator, Mapping

from kvctl.engine.problems import Problem, ProblemKind
from kvctl.engine.repair_progress import node_progress
from kvctl_node.config import ClusterConfig, StorageConfig
from kvctl_node.protocol.status import NodeSnapshot, has_flush_backlog


def reported_problems(
    name: str, snapshot: NodeSnapshot, config: ClusterConfig
) -> Iterator[Problem]:
    """Yield the problems of a node that is up."""
    yield from storage_problems(name, snapshot, config.storage)
    if snapshot.clock_disputed:
        yield ProblemKind.CLOCK_DISPUTED(name)
    elif behind_ms := snapshot.clock_correction_ms:
        kind = ProblemKind.CLOCK_BEHIND if behind_ms > 0 else ProblemKind.CLOCK_AHEAD
        yield kind(name, seconds=abs(behind_ms) / 1000)


def storage_problems(
    name: str, snapshot: NodeSnapshot, storage: StorageConfig
) -> Iterator[Problem]:
    """Yield the problems of a node's storage, and then the node's own account of them."""
    if snapshot.state == "corrupt":
        yield ProblemKind.CORRUPT(name)
    elif snapshot.state == "rebuilding":
        yield ProblemKind.REBUILDING(name)
    elif snapshot.accepts_writes:
        return
    if not snapshot.accepts_writes:
        yield write_rejection(name, snapshot, storage)
    for message in (snapshot.storage.background_error, snapshot.rebuilding, snapshot.screening):
        if message:
            yield ProblemKind.STORAGE_DETAIL(name, message=message)
    if snapshot.quarantine_kept:
        yield ProblemKind.QUARANTINE_KEPT(name, reason=snapshot.quarantine_kept)


def write_rejection(name: str, snapshot: NodeSnapshot, storage: StorageConfig) -> Problem:
    """Return the problem of a node that does not accept writes."""
    has_backlog = has_flush_backlog(snapshot, storage)
    return (ProblemKind.FLUSH_BACKLOG if has_backlog else ProblemKind.DISK_FULL)(name)


def streaming_problems(
    snapshots: Mapping[str, NodeSnapshot], config: ClusterConfig
) -> Iterator[Problem]:
    """Yield the progress of each node that is rebuilding or bootstrapping."""
    for repair in node_progress(snapshots, config.partitions):
        if repair.is_active:
            yield ProblemKind.STREAMING(repair.nodes[0], progress=str(repair))
