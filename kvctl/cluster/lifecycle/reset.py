"""Returning a cluster to the state of a new one, which the pytest fixtures do before each test.

Deleting every key is not enough, because tombstones, Paxos revisions, idempotency records, hints,
host faults and statistics would remain. Instead, the nodes found the cluster again on empty disks:

1. Each node receives SIGUSR1. It closes its storage and sockets, and pauses itself.
2. Once no node is running, so that none can replicate old data, the node directories are emptied.
3. The caller resumes the nodes, which start from `cluster.json` as new processes would.

Keeping the processes saves importing Python modules, which is most of a node's startup time. A node
that exits or does not pause is started in the usual way.

Before step 3, the gateways discard the requests that a fault has delayed or that they are still
retrying, which would otherwise reach the empty cluster.

The cluster keeps its ID, keys and ports, so existing clients reconnect as after any restart. Actor
epochs keep growing, so a causal context from before the reset cannot supersede a later write.
"""

import shutil
import signal
from collections.abc import Iterable
from pathlib import Path

from msgspec.structs import replace

from kvctl.cluster.faults.gateway_faults import GatewayFaults
from kvctl.cluster.lifecycle.erasures import record_erasure
from kvctl.cluster.lifecycle.nodes import record_identity, resume_nodes
from kvctl.cluster.state.autoscale import STATE_FILE
from kvctl.cluster.state.locked_state import LockedState
from kvctl.cluster.state.process_registry import NodeRun, Registry
from kvctl.engine.config_diff import with_quorum
from kvctl.errors import HomeError
from kvctl.processes.discovery import (
    ProcessState,
    find_background_processes,
    kill_processes,
    process_state,
    send_signal,
)
from kvctl.processes.operator_log import erase_log
from kvctl.processes.polling import poll
from kvctl.processes.ports import find_ports
from kvctl.processes.supervisor import RUNNING
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.node_layout import STDERR_FILE
from kvctl_node.config.permissions import is_missing
from kvctl_node.runtime.curve_keys import create_keys
from kvctl_node.storage.disk import durable_file
from kvctl_node.storage.lost_found import LostFound

_PAUSE_TIMEOUT_S = 2.0
_POLL_INTERVAL_S = 0.002


def erase_cluster(state: LockedState, quorum: QuorumConfig | None) -> None:
    """Erase all data, faults and history, and leave each node paused or stopped.

    The current nodes become the founding members. `quorum` supplies the R, W and mode to restore.
    """
    state.reject_other_releases()
    _stop_membership_changes(state)
    with GatewayFaults(state.directory).discarding_requests():
        _release_directories(state)
        record_erasure(state.directory, "the cluster's data was reset")
        for name in state.config.names:
            _empty_directory(state, name)
        _erase_folder(LostFound(state.directory.path).path)
        _erase_folder(state.directory.history_path)
        erase_log(state.directory.operator_log_path)
        erase_log(state.directory.client_load_path)
        state.record_removals({})
    config = replace(state.config, members_changed=False)
    if quorum is not None:
        n = config.quorum.n  # It follows the number of members in a small cluster.
        config = with_quorum(config, replace(quorum, n=n, r=min(quorum.r, n), w=min(quorum.w, n)))
    if config != state.config:
        state.save(config)


def restore_config(state: LockedState, saved: ClusterConfig) -> None:
    """Return to the nodes and settings of `saved`. Call `erase_cluster` next, to apply them.

    `saved` may describe a deleted cluster, so the current ID and ports are kept.
    """
    state.reject_other_releases()
    _stop_membership_changes(state)
    current = state.config
    added = [name for name in current.names if name not in saved.names]
    kill_processes(list(state.processes(added).values()))
    for name in added:
        record_identity(state, name)
        _empty_directory(state, name, keep=())
    nodes = tuple(_with_current_ports(spec, current) for spec in saved.nodes)
    create_keys(state.directory.keys, saved.names)
    state.save(
        replace(
            saved,
            nodes=find_ports(state.directory, nodes),
            cluster_id=current.cluster_id,
            made_at=current.made_at,
        )
    )


def _with_current_ports(spec: NodeSpec, current: ClusterConfig) -> NodeSpec:
    """Return the node with the ports that it has now, or with none if it has been removed."""
    client, peer, event = current.node(spec.name).ports if spec.name in current.names else (0, 0, 0)
    return replace(spec, client_port=client, peer_port=peer, event_port=event)


def _stop_membership_changes(state: LockedState) -> None:
    """Kill the processes that could add or remove nodes, and discard the autoscaler's state."""
    path = state.directory.path
    if state.config.members_changed or state.config.autoscale.enabled:
        for flag in ("--autoscale", "--see-members-through"):
            kill_processes(find_background_processes(path, flag))
    durable_file.remove_file(path / STATE_FILE)


def _release_directories(state: LockedState) -> None:
    """Make every node close its files and sockets, and clear the cluster's run state."""
    processes = state.processes()
    if any(process_state(process) is ProcessState.PAUSED for process in processes.values()):
        resume_nodes(state, ())
    running = [process for process in processes.values() if send_signal(process, signal.SIGUSR1)]
    for _ in poll(_PAUSE_TIMEOUT_S, every_s=_POLL_INTERVAL_S):
        running = [process for process in running if process_state(process) is ProcessState.RUNNING]
        if not running:
            break
    kill_processes(running)
    alive = state.processes()
    for name in state.config.names:
        if name not in alive:  # The other nodes remember their own actor epochs.
            record_identity(state, name)
    nodes = {name: NodeRun(actor_epoch=node.actor_epoch) for name, node in state.run.nodes.items()}
    for name, process in alive.items():
        nodes[name] = replace(nodes.get(name, NodeRun()), wanted=RUNNING, **process._asdict())
    run = replace(state.run, nodes=nodes, faults={}, faults_made=0, forced_epoch=0, was_split=False)
    state.run = Registry(state.directory.home).update(state.directory.name, lambda _: run)


def _erase_folder(path: Path) -> None:
    try:
        if path.exists():
            shutil.rmtree(path)
    except OSError as error:
        raise HomeError(f"cannot erase {path}: {error.strerror}") from error


def _empty_directory(state: LockedState, name: str, keep: Iterable[str] = (STDERR_FILE,)) -> None:
    """Delete a node's files, except by default the one that its process still has open."""
    path = state.directory.node(name)
    try:
        for entry in () if is_missing(path) else list(path.iterdir()):
            if entry.is_dir():
                shutil.rmtree(entry)
            elif entry.name not in keep:
                entry.unlink()
        if not keep and path.exists():
            path.rmdir()
    except OSError as error:
        raise HomeError(f"cannot erase {path}: {error.strerror}") from error
