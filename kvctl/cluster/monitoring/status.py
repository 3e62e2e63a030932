"""The built-in engine's health check, based on processes and responses rather than gossip.

The check asks three questions about each node, in order:

1. Does the node have a process, either the recorded one or one found by its command line? If
   not, does a process in another PID namespace hold its lock?
2. Is that process running or paused?
3. Does it respond on its socket with the nonce that it was started with?

The registry supplies the desired state, which distinguishes `stopped` from `dead`, and the last
reported epoch if no node responds.

Any command can run the health check at any time, because it takes no lock and writes nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from msgspec import UNSET

from kvctl.cluster.membership.progress import newest_response
from kvctl.cluster.membership.splits import describe_split
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.monitoring.admin_connections import Snapshots
from kvctl.cluster.processes.elsewhere import nodes_elsewhere
from kvctl.cluster.processes.spawn import read_exit_reason
from kvctl.cluster.processes.version_skew import other_releases
from kvctl.cluster.state.process_registry import ClusterRun
from kvctl.engine.repair_progress import node_progress
from kvctl.engine.reports import (
    DEAD,
    PAUSED,
    STOPPED,
    UNRESPONSIVE,
    UP,
    ClusterStatus,
    NodeStatus,
    build_node_status,
    responding_state,
)
from kvctl.engine.status_warnings import LOSS_WARNINGS
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import (
    NodeProcess,
    ProcessIdentity,
    ProcessState,
    find_nodes,
    process_state,
)
from kvctl.processes.presence import ELSEWHERE
from kvctl.processes.supervisor import RUNNING
from kvctl_node.config import ClusterConfig, NodeSpec, StorageConfig
from kvctl_node.config.forced_removals import block_hint
from kvctl_node.config.loader import read_removals
from kvctl_node.config.permissions import is_missing
from kvctl_node.errors import ConfigError
from kvctl_node.protocol.admin_messages import CHANGES, ChangesAnswer, NoArguments
from kvctl_node.protocol.status import NodeSnapshot, has_flush_backlog
from kvctl_node.ring.ownership import replica_shares
from kvctl_node.storage.lost_found import LostFound
from kvctl_node.topology.initial import initial_topology

_HEALTH_WARNINGS = {
    "corrupt": "some records are corrupt and cannot be served",
    "rebuilding": "some ranges are being rebuilt from peers and do not count toward read quorums",
}
"""Messages for the degraded states that a serving node can report (`kvctl_node.core.admin`)."""
_OTHER_VERSION = "still running kvctl {}; run `kvctl restart --all` to switch versions"
_BLOCKED = "blocked by a force-removal, and serving no reads or writes"
_MARKED_LOST = "marked as lost by an unfinished removal; run `kvctl doctor` for the remedy"


def locate_processes(
    directory: ClusterDirectory,
    run: ClusterRun,
    names: Iterable[str],
    *,
    search: Callable[[], list[NodeProcess]] = find_nodes,
) -> dict[str, ProcessIdentity]:
    """Return the process of each named node that has one.

    Processes recorded in the registry are verified first. For the remaining nodes, `search` scans
    the host's processes. A match must use this directory and, if the registry knows the cluster,
    have its cluster ID.
    """
    found: dict[str, ProcessIdentity] = {}
    unverified: set[str] = set()
    for name in names:
        identity = run.node(name).identity
        if identity is not None and process_state(identity) is not ProcessState.GONE:
            found[name] = identity
        else:
            unverified.add(name)
    if unverified:
        for node in search():
            is_same_cluster = run.cluster_id in ("", node.cluster_id) or not node.cluster_id
            if node.name in unverified and node.directory == directory.path and is_same_cluster:
                found[node.name] = node.identity
    return found


def run_health_check(
    directory: ClusterDirectory, config: ClusterConfig, run: ClusterRun, *, timeout_s: float
) -> ClusterStatus:
    """Check all nodes in parallel, waiting up to `timeout_s` for their responses."""
    processes = locate_processes(directory, run, config.names)
    states = {name: process_state(processes.get(name)) for name in config.names}
    running = [name for name, state in states.items() if state is ProcessState.RUNNING]
    elsewhere = [name for name in nodes_elsewhere(directory, processes) if name in states]
    states |= dict.fromkeys(elsewhere, ProcessState.RUNNING)
    snapshots, transports, views = _query_nodes(directory, config, running + elsewhere, timeout_s)
    outdated = other_releases({name: processes[name] for name in running})
    shares = replica_shares(initial_topology(config).old.rows)
    epochs = [snapshot.ring_epoch for snapshot in snapshots.values()]
    epochs = epochs or [run.node(name).ring_epoch for name in config.names]
    losses = _loss_warnings(directory, config.names)
    streaming = _streaming_notes(snapshots, config)

    def node_status(spec: NodeSpec) -> NodeStatus:
        name, state = spec.name, states[spec.name]
        process, snapshot = processes.get(name), snapshots.get(name)
        if process is not None and snapshot is not None and snapshot.nonce != process.nonce:
            snapshot = None  # a different process responded
        health, reason = _node_health(directory, name, run, state, snapshot, config.storage)
        notes = [reason, ELSEWHERE if name in elsewhere else "", losses.get(name, "")]
        notes += [_blocked_note(directory, config, snapshot, running) or _lost_note(name, views)]
        notes += [streaming.get(name, "") if snapshot else ""]
        if name in outdated:
            notes.append(_OTHER_VERSION.format(outdated[name]))
        return build_node_status(
            spec,
            health,
            snapshot,
            default_share=shares.get(name, 0.0),
            pid=process.pid if process is not None and state is not ProcessState.GONE else None,
            endpoint=spec.client_endpoint,
            reason="; ".join(filter(None, notes)),
            transport=transports.get(name, "") if snapshot else "",
        )

    return ClusterStatus(
        cluster=config.name,
        quorum=config.quorum,
        epoch=max([1, *epochs]),
        nodes=tuple(map(node_status, config.nodes)),
        linearizable=config.linearizable,
        split=describe_split(views) or UNSET,
        slow_motion=any(snapshot.slow_motion for snapshot in snapshots.values()) or UNSET,
    )


def _query_nodes(
    directory: ClusterDirectory, config: ClusterConfig, names: list[str], timeout_s: float
) -> tuple[Snapshots, dict[str, str], dict[str, ChangesAnswer]]:
    """Return the snapshot, the transport and the topology of each node that responds."""
    if not names:
        return {}, {}, {}
    with AdminClient(directory, config, timeout_s=timeout_s) as nodes:
        snapshots = nodes.status(names)
        transports = nodes.connections.transports
        views = nodes.query(dict.fromkeys(snapshots, NoArguments()), CHANGES, may_refuse=True)
    return snapshots, transports, views


def _blocked_note(
    directory: ClusterDirectory,
    config: ClusterConfig,
    snapshot: NodeSnapshot | None,
    running: list[str],
) -> str:
    """Return why a force-removal keeps the node from serving and how to go on, or else ""."""
    if snapshot is None or not snapshot.blocked:
        return ""
    try:
        removals = read_removals(directory.path)
        hint = block_hint(config.names, removals, f"kvctl -c {config.name}", running)
    except ConfigError as error:
        hint = error.message
    return f"{_BLOCKED}; {hint}"


def _lost_note(name: str, views: dict[str, ChangesAnswer]) -> str:
    """Return a note if the node is marked as lost and no change is removing it, or else ""."""
    newest = newest_response(views)
    return _MARKED_LOST if newest and name in newest.lost and not newest.pending else ""


def _streaming_notes(snapshots: Snapshots, config: ClusterConfig) -> dict[str, str]:
    """Describe the progress of each node that is rebuilding or bootstrapping."""
    repairs = node_progress(snapshots, config.partitions)
    return {repair.nodes[0]: str(repair) for repair in repairs if repair.is_active}


def rebuild_warnings(snapshots: Snapshots, config: ClusterConfig) -> dict[str, str]:
    """Return what `kvctl status` says about each rebuilding node, by node name."""
    streaming = _streaming_notes(snapshots, config)
    return {
        name: "; ".join(filter(None, (*_problems(snapshot, config.storage), streaming.get(name))))
        for name, snapshot in snapshots.items()
        if snapshot.state == "rebuilding"
    }


def _loss_warnings(directory: ClusterDirectory, names: Sequence[str]) -> dict[str, str]:
    """Return a warning for each node that has a loss in `lost+found`, or may have one."""
    try:
        notes = [note for _, note in LostFound(directory.path).entries() if note.is_loss]
    except OSError:
        return dict.fromkeys(names, LOSS_WARNINGS["unknown"])
    warnings: dict[str, str] = {}
    for note in notes:
        affected = [note.node] if note.node else names  # An unreadable note names no node.
        for name in affected:
            # A proven loss takes precedence over a possible one.
            if name not in warnings or note.state == "missing":
                warnings[name] = LOSS_WARNINGS[note.state]
    return warnings


def _describe_rejection(snapshot: NodeSnapshot, storage: StorageConfig) -> str:
    if has_flush_backlog(snapshot, storage):
        return "rejecting writes because too many memtables are waiting to be flushed"
    return "rejecting writes because its disk is full"


def write_rejection_warnings(snapshots: Snapshots, storage: StorageConfig) -> dict[str, str]:
    """Return a warning for each node that rejects writes, by node name."""
    return {
        name: f"{name} is {_describe_rejection(snapshot, storage)}"
        for name, snapshot in snapshots.items()
        if not snapshot.accepts_writes
    }


def _node_health(
    directory: ClusterDirectory,
    name: str,
    run: ClusterRun,
    state: ProcessState,
    snapshot: NodeSnapshot | None,
    storage: StorageConfig,
) -> tuple[str, str]:
    """Return a node's state, and the reason if the node is unhealthy or degraded."""
    if state is ProcessState.GONE:
        if run.node(name).wanted != RUNNING:
            return STOPPED, ""
        if is_missing(directory.node(name)):
            return DEAD, f"data directory is missing; run `kvctl start {name}` to create a new one"
        if run.node(name).was_killed:
            return DEAD, "killed by `kvctl kill`"
        exit_record = read_exit_reason(directory, name, run.node(name).nonce)
        reason = (
            f"{exit_record.message.rstrip('.')}; {exit_record.hint}"
            if exit_record.hint
            else exit_record.message
        )
        return DEAD, reason or "the process was killed or the machine restarted"
    if state is ProcessState.PAUSED:
        return PAUSED, ""
    if snapshot is None:
        return UNRESPONSIVE, "the process is running but not responding"
    if responding_state(snapshot) != UP:
        return snapshot.state, ""
    return UP, "; ".join(filter(None, (*_problems(snapshot, storage), _clock_warning(snapshot))))


def _problems(snapshot: NodeSnapshot, storage: StorageConfig) -> list[str]:
    """Return the problems of a node's storage, with "" for those that do not apply."""
    problems = [
        _HEALTH_WARNINGS.get(snapshot.state, ""),
        "" if snapshot.accepts_writes else _describe_rejection(snapshot, storage),
    ]
    if any(problems):
        problems += _problem_details(snapshot)
    return problems


def _problem_details(snapshot: NodeSnapshot) -> tuple[str, ...]:
    """Return the details of a node's problems, with "" for those that do not apply."""
    quarantine_reason = snapshot.quarantine_kept
    return (
        snapshot.storage.background_error,
        snapshot.rebuilding,
        snapshot.screening,
        f"the corrupt SSTables cannot be replaced yet: {quarantine_reason}"
        if quarantine_reason
        else "",
    )


def _clock_warning(snapshot: NodeSnapshot) -> str:
    """Describe the node's clock skew, or return "" if there is none."""
    if snapshot.clock_disputed:
        return "clock differs from the other nodes; rejecting requests until a majority agrees"
    behind_ms = snapshot.clock_correction_ms
    if not behind_ms:
        return ""
    size, side = f"{abs(behind_ms) / 1000:,.1f}", "behind" if behind_ms > 0 else "ahead of"
    return f"clock is {size}s {side} the other nodes; using their time instead"
