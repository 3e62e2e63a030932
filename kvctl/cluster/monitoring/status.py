"""The status of a cluster: facts from processes and answers, not beliefs.

Three questions, in this order. Is there a process of the node (by identity, else found by its
command line)? Does it run, or stand still? Does it answer on its socket with the nonce it was
started with? The registry contributes what was *asked for*, which tells `stopped` from `dead`, and
the last reported epoch if no node responds.

Every command may observe at any time: nothing here takes a lock or writes anything.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kvctl.cluster.monitoring.admin_connections import AdminConnections, Snapshots
from kvctl.cluster.monitoring.models import (
    DEAD,
    JOINING,
    LEAVING,
    PAUSED,
    STOPPED,
    UNRESPONSIVE,
    UP,
    ClusterStatus,
    NodeStatus,
)
from kvctl.cluster.processes.discovery import (
    FoundNode,
    ProcessIdentity,
    ProcessState,
    find_nodes,
    state_of,
)
from kvctl.cluster.processes.spawn import last_words
from kvctl.cluster.processes.version_skew import other_releases
from kvctl.cluster.state.registry import RUNNING, ClusterRun
from kvctl.paths import ClusterDirectory
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.ring.ownership import shares_of
from kvctl_node.topology.initial import founding_map

_TROUBLES = {
    "corrupt": "some records are corrupt and cannot be served",
    "rebuilding": "some ranges are being rebuilt from peers and do not count toward read quorums",
}
"""What a node that serves may say is wrong with it (`kvctl_node.core.admin.status`)."""
_NO_WRITES = "rejecting writes because its disk is full or it cannot flush"


def locate(
    directory: ClusterDirectory,
    run: ClusterRun,
    names: Iterable[str],
    *,
    search: Callable[[], list[FoundNode]] = find_nodes,
) -> dict[str, ProcessIdentity]:
    """The processes of those of the named nodes that have one.

    The registry is asked first and not trusted: what it says is verified, and for nodes it knows no
    living process of, the machine's processes are searched (by `search`): those of this cluster's
    id, or of any in this directory if the registry does not know the cluster.
    """
    found: dict[str, ProcessIdentity] = {}
    unverified: set[str] = set()
    for name in names:
        identity = run.node(name).identity
        if identity is not None and state_of(identity) is not ProcessState.GONE:
            found[name] = identity
        else:
            unverified.add(name)
    if unverified:
        for node in search():
            known_id = run.cluster_id in ("", node.cluster_id) or not node.cluster_id
            if node.name in unverified and node.directory == directory.path and known_id:
                found[node.name] = node.identity
    return found


def observe(
    directory: ClusterDirectory, config: ClusterConfig, run: ClusterRun, *, timeout_s: float
) -> ClusterStatus:
    """The status of a cluster. A node that does not answer costs `timeout_s` seconds, once."""
    processes = locate(directory, run, config.names)
    states = {name: state_of(processes.get(name)) for name in config.names}
    running = [name for name, state in states.items() if state is ProcessState.RUNNING]
    snapshots: Snapshots = {}
    if running:
        with AdminConnections(config, directory.keys) as connections:
            snapshots = connections.ask_status(running, timeout_s=timeout_s)
    others = other_releases({name: processes[name] for name in running})
    founding = founding_map(config)
    shares = shares_of(founding.old.rows)
    epochs = [snapshot.ring_epoch for snapshot in snapshots.values()]
    epochs = epochs or [run.node(name).ring_epoch for name in config.names]

    def status_of(spec: NodeSpec) -> NodeStatus:
        name, state = spec.name, states[spec.name]
        process, snapshot = processes.get(name), snapshots.get(name)
        if process is not None and snapshot is not None and snapshot.nonce != process.nonce:
            snapshot = None  # somebody answers, and it is not this process
        word, reason = _state_word(directory, name, run, state, snapshot)
        if name in others:
            version = others[name].version
            still = f"still running kvctl {version}; run `kvctl restart --all` to switch versions"
            reason = "; ".join(filter(None, (reason, still)))
        return NodeStatus(
            id=name,
            node=name,
            state=word,
            pid=process.pid if process is not None and state is not ProcessState.GONE else None,
            endpoint=spec.client_endpoint,
            zone=spec.zone,
            dc=spec.dc,
            capacity=spec.capacity,
            share=snapshot.share if snapshot else shares.get(name, 0.0),
            keys=snapshot.keys if snapshot else None,
            hints=snapshot.hints if snapshot else None,
            conflicts=snapshot.conflicts if snapshot else None,
            reason=reason,
            snapshot=snapshot,
        )

    return ClusterStatus(
        cluster=config.name,
        quorum=config.quorum,
        epoch=max([founding.epoch, *epochs]),
        nodes=tuple(map(status_of, config.nodes)),
    )


def without_writes(snapshots: Snapshots) -> dict[str, str]:
    """Each node that refuses writes → a sentence that says so."""
    return {
        name: f"{name} is {_NO_WRITES}" for name, one in snapshots.items() if not one.accepts_writes
    }


def _state_word(
    directory: ClusterDirectory,
    name: str,
    run: ClusterRun,
    state: ProcessState,
    snapshot: NodeSnapshot | None,
) -> tuple[str, str]:
    """The state of a node and, where it is not as it should be, why."""
    if state is ProcessState.GONE:
        if run.node(name).wanted != RUNNING:
            return STOPPED, ""
        if not directory.node(name).is_dir():
            return DEAD, f"data directory is missing; run `kvctl start {name}` to create a new one"
        last = last_words(directory, name, run.node(name).nonce)
        words = f"{last.message.rstrip('.')}; {last.hint}" if last.hint else last.message
        return DEAD, words or "the process was killed or the machine restarted"
    if state is ProcessState.PAUSED:
        return PAUSED, ""
    if snapshot is None:
        return UNRESPONSIVE, "the process is running but not responding"
    if snapshot.state in (JOINING, LEAVING):
        return snapshot.state, ""
    troubles = [_TROUBLES.get(snapshot.state, ""), "" if snapshot.accepts_writes else _NO_WRITES]
    if any(troubles):
        troubles += _details(snapshot)
    return UP, "; ".join(filter(None, (*troubles, _clock_trouble(snapshot))))


def _details(snapshot: NodeSnapshot) -> tuple[str, ...]:
    """What stands behind a trouble; "" for what does not apply."""
    kept = snapshot.quarantine_kept
    return (
        snapshot.storage.background_error,
        snapshot.rebuilding,
        snapshot.screening,
        f"the corrupt SSTables cannot be replaced yet: {kept}" if kept else "",
    )


def _clock_trouble(snapshot: NodeSnapshot) -> str:
    """What is wrong with the node's clock, "" if nothing."""
    behind_ms = snapshot.clock_correction_ms
    if not behind_ms:
        return ""
    size, side = f"{abs(behind_ms) / 1000:,.1f}", "behind" if behind_ms > 0 else "ahead of"
    return f"clock is {size}s {side} the other nodes; using their time instead"
