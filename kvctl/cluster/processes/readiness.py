"""Waiting until a started node is ready.

A node is ready when it answers with the nonce it was started with, and when it and every other
running node have links to each other, except links that an injected fault cuts. A node with a
restored disk does not count in reads until it was compared with others, so that is awaited, too. If
the process ends meanwhile, its own error message is raised.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kvctl.cluster.monitoring.admin_connections import AdminConnections, Snapshots, looks
from kvctl.cluster.monitoring.models import JOINING, LEAVING
from kvctl.cluster.processes.discovery import ProcessIdentity, ProcessState, state_of
from kvctl.cluster.processes.spawn import last_words
from kvctl.errors import NodeStartError, PortTakenError, WaitTimeoutError
from kvctl.paths import ClusterDirectory
from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_layout import EXIT_PORT_TAKEN
from kvctl_node.protocol.status import NodeSnapshot

_ASK_S = 0.25
"""How long one round waits for answers; a starting node is asked again in the next."""
_PAUSE_S = 0.02
_UNSURE = ("rebuilding", JOINING)
"""States of a node that may not know who the members are."""


def wait_until_ready(
    directory: ClusterDirectory,
    config: ClusterConfig,
    processes: Mapping[str, ProcessIdentity],
    awaited: Iterable[str],
    *,
    timeout_s: float,
) -> Snapshots:
    """Wait until every awaited node serves, and it and the other running nodes see each other.

    It also waits until every read can have its quorum, whatever nodes are still being rebuilt.

    `processes` are all nodes that run (awaited ones among them). Nodes that run but are paused or
    do not answer at all, and are not awaited, are not waited for. Returns the last snapshots.
    Raises `NodeStartError` if an awaited process ends, `WaitTimeoutError` saying what is missing.
    """
    wanted = list(awaited)
    # The last round takes as long as the others: busy nodes would seem silent in a shorter one.
    round_s = min(_ASK_S, max(0.01, timeout_s))
    with AdminConnections(config, directory.keys) as connections:
        for _ in looks(timeout_s, every_s=_PAUSE_S):
            running = _running(directory, processes, wanted)
            snapshots = connections.ask_status(running, timeout_s=round_s)
            missing = missing_for_readiness(wanted, processes, snapshots)
            missing = missing or missing_for_reads(config, snapshots)
            if not missing:
                return snapshots
    raise WaitTimeoutError(
        f"cluster {config.name!r} was not ready within {timeout_s:g} s: {missing}",
        hint="run `kvctl status` and `kvctl logs` for details, or `kvctl faults` to check for "
        "injected faults",
    )


def _running(
    directory: ClusterDirectory, processes: Mapping[str, ProcessIdentity], awaited: Iterable[str]
) -> list[str]:
    """The nodes worth asking. Raises `NodeStartError` if an awaited one is gone."""
    states = {name: state_of(identity) for name, identity in processes.items()}
    for name in awaited:
        if states[name] is ProcessState.GONE:
            raise start_failure(directory, name, processes[name].nonce)
    return [name for name, state in states.items() if state is ProcessState.RUNNING]


def start_failure(directory: ClusterDirectory, name: str, nonce: str = "") -> NodeStartError:
    """The error for a node that ended although it should run, in the node's own words."""
    last = last_words(directory, name, nonce)
    reason = last.message.rstrip(".") or "no error was logged"
    kind = PortTakenError if last.code == EXIT_PORT_TAKEN else NodeStartError
    return kind(
        f"{name} exited during startup: {reason}",
        hint=last.hint or f"see the log in {directory.node(name)}",
    )


def missing_for_readiness(
    awaited: Iterable[str], processes: Mapping[str, ProcessIdentity], snapshots: Snapshots
) -> str:
    """What is missing, in words ("" if nothing is): `n2 does not answer`, `n1 does not see n3`.

    Nobody sees a node that has left, or was to join and never did, though its process is there.
    """
    wanted = list(awaited)
    for name in wanted:
        snapshot = snapshots.get(name)
        if snapshot is None:
            return f"{name} is not responding"
        if snapshot.nonce != processes[name].nonce:
            return f"an unexpected process is responding as {name}"
    members = _members(snapshots)
    for one in members:
        for other in members:
            if one == other or (one not in wanted and other not in wanted):
                continue
            if not sees(snapshots[one], other) and not _is_cut(snapshots, one, other):
                return f"{one} cannot reach {other}"
    return ""


def missing_for_reads(config: ClusterConfig, snapshots: Snapshots) -> str:
    """The nodes being rebuilt, if reads have to wait for them; "" if not.

    Only while all nodes run and no link is cut: otherwise they cannot end it by themselves.
    """
    if len(snapshots) < len(config.nodes):
        return ""
    if any(one.transport.cut_peers for one in snapshots.values()):
        return ""
    rebuilding = sorted(name for name in _members(snapshots) if snapshots[name].rebuilding)
    if len(rebuilding) <= config.quorum.n - config.quorum.r:
        return ""
    return f"reads cannot reach a quorum until the rebuild of {', '.join(rebuilding)} finishes"


def _members(snapshots: Snapshots) -> list[str]:
    """Those of the nodes that belong to the cluster, by the nodes that are sure."""
    sure = {name: one for name, one in snapshots.items() if one.state not in _UNSURE}
    known = {*sure, *(peer for one in sure.values() for peer in one.peers)} or {*snapshots}
    return [name for name, one in snapshots.items() if name in known and one.state != LEAVING]


def _is_cut(snapshots: Snapshots, one: str, other: str) -> bool:
    """Whether an injected fault keeps two nodes apart: it was asked for, and is not waited out."""
    return (
        other in snapshots[one].transport.cut_peers or one in snapshots[other].transport.cut_peers
    )


def sees(snapshot: NodeSnapshot, peer: str) -> bool:
    """Whether a node says it can reach a peer."""
    return peer in snapshot.peers and snapshot.peers[peer].reachable
