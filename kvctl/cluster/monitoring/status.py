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

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from kvctl.cluster.monitoring.poll import polled_status
from kvctl.cluster.processes.elsewhere import nodes_elsewhere
from kvctl.cluster.processes.spawn import read_exit_reason
from kvctl.cluster.processes.version_skew import other_releases
from kvctl.cluster.state.process_registry import ClusterRun
from kvctl.engine.problems import Problem, ProblemKind
from kvctl.engine.reports import DEAD, PAUSED, STOPPED, ClusterStatus, NodeReply, NodeStatus
from kvctl.gateway.gateway_types import GATEWAYS
from kvctl.health.node_problems import storage_problems, streaming_problems, write_rejection
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import (
    NodeProcess,
    ProcessIdentity,
    ProcessState,
    find_nodes,
    process_state,
)
from kvctl.processes.supervisor import RUNNING
from kvctl.text.command_hints import format_hint
from kvctl_node.config import ClusterConfig, StorageConfig
from kvctl_node.config.forced_removals import block_hint
from kvctl_node.config.loader import read_removals
from kvctl_node.config.permissions import is_missing
from kvctl_node.errors import ConfigError
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.ring.ownership import replica_shares
from kvctl_node.storage.lost_found import LostFound
from kvctl_node.topology.initial import initial_topology

Poll = Callable[[ClusterDirectory, ClusterConfig, list[str]], Mapping[str, NodeReply]]
"""A function that returns the replies of the named nodes."""
_LOSSES = {"missing": ProblemKind.DATA_LOST, "unknown": ProblemKind.DATA_MAYBE_LOST}
"""The problem of a node, by the state of its entry in `lost+found`."""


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
    directory: ClusterDirectory, config: ClusterConfig, run: ClusterRun, poll: Poll
) -> ClusterStatus:
    """Poll the running nodes, and add what their processes and files show."""
    processes = locate_processes(directory, run, config.names)
    states = {name: process_state(processes.get(name)) for name in config.names}
    running = [name for name, state in states.items() if state is ProcessState.RUNNING]
    elsewhere = [name for name in nodes_elsewhere(directory, processes) if name in states]
    states |= dict.fromkeys(elsewhere, ProcessState.RUNNING)
    replies = {
        name: reply
        for name, reply in poll(directory, config, running + elsewhere).items()
        if name not in processes or reply.snapshot.nonce == processes[name].nonce
    }
    status = polled_status(config, replies)
    outdated = other_releases({name: processes[name] for name in running})
    has_silent_nodes = len(replies) < len(config.names)  # The others report their own shares.
    shares = replica_shares(initial_topology(config).old.rows) if has_silent_nodes else {}
    problems = [
        *map(ProblemKind.ELSEWHERE, elsewhere),
        *_losses(directory, config.names),
        *(ProblemKind.OTHER_VERSION(name, version=version) for name, version in outdated.items()),
        *(
            ProblemKind.BLOCKED(name, hint=_block_hint(directory, config, running))
            for name, reply in replies.items()
            if reply.snapshot.blocked
        ),
    ]

    def with_process(node: NodeStatus) -> NodeStatus:
        name, state = node.id, states[node.id]
        if name in processes and state is not ProcessState.GONE:
            node = replace(node, pid=processes[name].pid)
        if name not in replies:
            node = _explain_silence(
                replace(node, share=shares.get(name, 0.0)), directory, run, state
            )
        return node.with_problems(*(problem for problem in problems if problem.node == name))

    status = replace(status, nodes=tuple(map(with_process, status.nodes)))
    if not replies:
        epochs = (run.node(name).ring_epoch for name in config.names)
        status = replace(status, epoch=max([1, *epochs]))
    return status.with_problems(*_tcp_problems(replies))


def _explain_silence(
    node: NodeStatus, directory: ClusterDirectory, run: ClusterRun, state: ProcessState
) -> NodeStatus:
    """Return the status of a node without a reply, with the state of its process."""
    if state is ProcessState.RUNNING:
        return node.with_problems(ProblemKind.UNRESPONSIVE(node.id))
    if state is ProcessState.PAUSED:
        return replace(node, state=PAUSED)
    if run.node(node.id).wanted != RUNNING:
        return replace(node, state=STOPPED)
    return replace(node, state=DEAD).with_problems(_cause_of_death(directory, run, node.id))


def _cause_of_death(directory: ClusterDirectory, run: ClusterRun, name: str) -> Problem:
    if is_missing(directory.node(name)):
        return ProblemKind.DIRECTORY_MISSING(name)
    if run.node(name).was_killed:
        return ProblemKind.KILLED(name)
    record = read_exit_reason(directory, name, run.node(name).nonce)
    if record.hint:
        return ProblemKind.CANNOT_START(name, message=record.message.rstrip("."), hint=record.hint)
    if record.message:
        return ProblemKind.EXITED(name, message=record.message)
    return ProblemKind.VANISHED(name)


def _block_hint(directory: ClusterDirectory, config: ClusterConfig, running: list[str]) -> str:
    """Return how to go on with a node that a force-removal keeps from serving."""
    try:
        removals = read_removals(directory.path)
    except ConfigError as error:
        return error.message
    return format_hint(block_hint(config.names, removals, running), config.name)


def _losses(directory: ClusterDirectory, names: Sequence[str]) -> Iterable[Problem]:
    """Return a problem for each node that has a loss in `lost+found`, or may have one."""
    try:
        notes = [note for _, note in LostFound(directory.path).entries() if note.is_loss]
    except OSError:
        return map(ProblemKind.DATA_MAYBE_LOST, names)
    losses: dict[str, Problem] = {}
    for note in notes:
        affected = [note.node] if note.node else names  # An unreadable note names no node.
        for name in affected:
            # A proven loss takes precedence over a possible one.
            if name not in losses or note.state == "missing":
                losses[name] = _LOSSES[note.state](name)
    return losses.values()


def _tcp_problems(replies: Mapping[str, NodeReply]) -> Iterator[Problem]:
    """Yield one problem for each reason that a Unix socket was not used."""
    by_reason: dict[str, list[str]] = {}
    for name, reply in replies.items():
        if reply.transport == "tcp":
            by_reason.setdefault(_tcp_reason(reply), []).append(name)
    for reason, names in by_reason.items():
        yield ProblemKind.USING_TCP(nodes=tuple(names), reason=reason)


def _tcp_reason(reply: NodeReply) -> str:
    if os.environ.get("KVCTL_TRANSPORT") == "tcp":
        return "KVCTL_TRANSPORT is set to tcp"
    return reply.snapshot.transport.tcp_reason or (
        "this command cannot find the socket; if that persists, run it as the node's user and with "
        "the same /tmp, or restart the node"
    )


def dead_sidecar(name: str) -> Problem:
    """Return the problem of a sidecar process that should be running but is not."""
    labels = {kind.sidecar: kind.label for kind in GATEWAYS}
    if name in labels:
        return ProblemKind.GATEWAY_DIED(gateway=labels[name])
    return ProblemKind.AUTOSCALER_DIED()


def rebuild_warnings(
    snapshots: Mapping[str, NodeSnapshot], config: ClusterConfig
) -> dict[str, str]:
    """Return what `kvctl status` says about each rebuilding node, by node name."""
    progress = {problem.node: [problem] for problem in streaming_problems(snapshots, config)}
    return {
        name: "; ".join(
            map(str, (*storage_problems(name, node, config.storage), *progress.get(name, ())))
        )
        for name, node in snapshots.items()
        if node.state == "rebuilding"
    }


def write_rejection_warnings(
    snapshots: Mapping[str, NodeSnapshot], storage: StorageConfig
) -> dict[str, str]:
    """Return a warning for each node that rejects writes, by node name."""
    return {
        name: f"{name} is {write_rejection(name, snapshot, storage)}"
        for name, snapshot in snapshots.items()
        if not snapshot.accepts_writes
    }
