"""Waiting for started nodes to become ready.

A node is ready when it responds with the nonce that it was started with, and has links to and from
every other running node, except links that an injected fault cuts. A node with a restored disk does
not count toward read quorums until it has rebuilt from its peers, so the wait covers that too. If
the process exits during the wait, its own error message is raised.

A leaving node counts like any other member until its removal is complete, because a write to a
moving range needs a quorum of the old replicas too.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from kvctl.cluster.faults.fault_files import stored_faults
from kvctl.cluster.membership.restore_votes import stranded_nodes
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.monitoring.admin_connections import Snapshots, poll_interval_s
from kvctl.cluster.processes.spawn import read_exit_reason
from kvctl.cluster.slow_motion import timeout_clause
from kvctl.engine.caller import ignore_message, ignore_progress
from kvctl.engine.reports import JOINING, LEAVING
from kvctl.errors import NodeStartError, PortTakenError, WaitTimeoutError
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import ProcessIdentity, ProcessState, process_state
from kvctl.processes.polling import poll
from kvctl.text.node_names import sort_names, summarize_list
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_layout import EXIT_PORT_TAKEN
from kvctl_node.protocol.admin_messages import CHANGES
from kvctl_node.protocol.status import NodeSnapshot

_REQUEST_TIMEOUT_S = 0.25
"""The timeout for one round of status queries. A node that is starting is retried in the next."""
_TIMEOUT_PER_NODE_S = 0.05
"""Many starting nodes get a longer round, because all of them must respond within the same one."""
_POLL_INTERVAL_S = 0.02
_STALL_PER_NODE_S = 1.0
"""Starting nodes report no progress until most of their handshakes are done."""
_UNSYNCED_STATES = ("rebuilding", JOINING)
"""The states in which a node may not know the current membership."""


class _StartupProgress:
    """The most peers that each node has reported as reachable, which never decreases."""

    def __init__(self) -> None:
        self._links: dict[str, int] = {}

    @property
    def steps(self) -> int:
        """The number of nodes that have responded, plus the number of their links."""
        return len(self._links) + sum(self._links.values())

    def update(self, snapshots: Snapshots) -> bool:
        """Record the nodes' links. Return True if there was progress."""
        before = self.steps
        for name, snapshot in snapshots.items():
            links = sum(peer.reachable for peer in snapshot.peers.values())
            self._links[name] = max(links, self._links.get(name, 0))
        return self.steps > before

    def describe(self, nodes: int) -> tuple[str, float]:
        """Return a description and the completed fraction, given the number of running nodes."""
        text = (
            f"starting: {len(self._links)}/{nodes} nodes, "
            f"{sum(self._links.values()):,}/{nodes * (nodes - 1):,} links"
        )
        return text, min(1.0, self.steps / max(1, nodes) ** 2)

    def poll_until_stalled(self, timeout_s: float, *, every_s: float) -> Iterator[None]:
        """Yield like `poll`, but restart the timeout whenever there is progress."""
        steps = -1
        while steps < self.steps:
            steps = self.steps
            for round_number, _ in enumerate(poll(timeout_s, every_s=every_s)):
                if round_number or not steps:  # After a restart, pause before the next round.
                    yield
                if steps < self.steps:
                    break


def wait_until_ready(
    directory: ClusterDirectory,
    config: ClusterConfig,
    processes: Mapping[str, ProcessIdentity],
    awaited: Iterable[str],
    *,
    timeout_s: float,
    warn: Callable[[str], None] = ignore_message,
    show_progress: Callable[[str, float], None] = ignore_progress,
    extends_timeout: bool = False,
    unblock: Callable[[AdminClient, Sequence[str]], None] | None = None,
    find_blocked: Callable[[AdminClient, Sequence[str]], list[str]] = lambda *_: [],
) -> Snapshots:
    """Wait until the awaited nodes are serving and linked to all other running nodes.

    This also waits until rebuilds have progressed enough for every read to reach its quorum. A
    node that needs stopped nodes to become ready is not waited for, and is reported to `warn`. With
    `extends_timeout`, the timeout counts from the last progress. While a node has a stale or new
    disk, or no new link comes up, `unblock` is called in each round with the nodes that responded.
    So is `find_blocked`, which returns the force-removed nodes that cannot become ready.

    `processes` contains all running nodes, including the awaited ones. Other nodes are ignored if
    they are paused or unresponsive. Returns the last snapshots. Raises `NodeStartError` if an
    awaited process exits, and `WaitTimeoutError` with the reason that the nodes were not ready.
    """
    awaited_names = list(awaited)
    # Do not shorten the last round, because busy nodes would then appear unresponsive.
    round_s = max(_REQUEST_TIMEOUT_S, _TIMEOUT_PER_NODE_S * len(awaited_names))
    round_s = min(round_s, max(0.01, timeout_s))
    progress, every_s = _StartupProgress(), poll_interval_s(_POLL_INTERVAL_S, len(processes))
    if extends_timeout:
        timeout_s = max(timeout_s, _STALL_PER_NODE_S * len(processes))
        rounds = progress.poll_until_stalled(timeout_s, every_s=every_s)
        problem = f"is not ready and made no progress for {timeout_s:g} s"
    else:
        rounds = poll(timeout_s, every_s=every_s)
        problem = f"was not ready within {timeout_s:g} s"
    show_progress(*progress.describe(len(processes)))
    with AdminClient(directory, config) as nodes:
        for _ in rounds:
            running = _running(directory, processes, awaited_names)
            snapshots = nodes.connections.query_status(running, timeout_s=round_s)
            # Until the first membership change, a node takes its ring from the configuration.
            stranded = _stranded(nodes, processes, snapshots) if config.members_changed else []
            if blocked := find_blocked(nodes, tuple(snapshots)):
                # Their removal may have completed since the snapshots were taken.
                snapshots = nodes.connections.query_status(tuple(snapshots), timeout_s=round_s)
            stranded = [name for name in stranded if name not in blocked]
            with_cuts = _with_hidden_cuts(directory, snapshots)
            missing = check_readiness(awaited_names, processes, with_cuts, stranded + blocked)
            missing = missing or check_read_quorums(config, with_cuts)
            if not missing:
                if stranded:
                    warn(_stranded_warning(stranded, nodes.unresponsive(processes)))
                return snapshots
            is_stuck = not progress.update(snapshots) and len(snapshots) == len(running)
            if unblock and (is_stuck or _has_stale_disk(snapshots)):
                unblock(nodes, tuple(snapshots))
            show_progress(*progress.describe(len(running)))
    if any(node.rebuilding for node in snapshots.values()):
        missing += timeout_clause(directory)
    raise WaitTimeoutError(
        f"cluster {config.name!r} {problem}: {missing}",
        hint=Advice(
            "run {}, {} and {} for details, or {} to check for injected faults",
            ("status",),
            ("doctor",),
            ("logs",),
            ("faults",),
        ),
    )


def _with_hidden_cuts(directory: ClusterDirectory, snapshots: Snapshots) -> Snapshots:
    """Add the links that hidden faults cut to `cut_peers`, from which the nodes omit them."""
    completed = dict(snapshots)
    for name, snapshot in snapshots.items():
        cuts = [fault for fault in stored_faults(directory, [name]) if fault.hidden and fault.cuts]
        if ends := {end for fault in cuts for link in fault.node_links for end in link}:
            cut_peers = tuple(ends.union(snapshot.transport.cut_peers) - {name})
            transport = replace(snapshot.transport, cut_peers=cut_peers)
            completed[name] = replace(snapshot, transport=transport)
    return completed


def _has_stale_disk(snapshots: Snapshots) -> bool:
    return any(snapshot.rebuilding or snapshot.screening for snapshot in snapshots.values())


def _stranded(nodes: AdminClient, processes: Collection[str], snapshots: Snapshots) -> list[str]:
    """Return the running nodes that cannot become ready while the others are stopped."""
    if not _has_stale_disk(snapshots) or not nodes.unresponsive(processes):
        return []
    responses = nodes.broadcast(CHANGES, snapshots)
    return stranded_nodes(responses) if len(responses) == len(processes) else []


def _stranded_warning(stranded: Iterable[str], stopped: Iterable[str]) -> str:
    names = " ".join(stopped)
    return (
        f"{', '.join(stranded)} cannot serve requests until more nodes confirm the topology; run "
        f"`kvctl start {names}`, or `kvctl node rm {names} --lost --force` if the failure is "
        "permanent"
    )


def _running(
    directory: ClusterDirectory, processes: Mapping[str, ProcessIdentity], awaited: Iterable[str]
) -> list[str]:
    """Return the nodes that can respond. Raises `NodeStartError` if an awaited one has exited."""
    states = {name: process_state(identity) for name, identity in processes.items()}
    for name in awaited:
        if states[name] is ProcessState.GONE:
            raise start_failure(directory, name, processes[name].nonce)
    return [name for name, state in states.items() if state is ProcessState.RUNNING]


def start_failure(directory: ClusterDirectory, name: str, nonce: str = "") -> NodeStartError:
    """Return the error for a node that exited during startup, with the node's own message."""
    exit_record = read_exit_reason(directory, name, nonce)
    reason = exit_record.message.rstrip(".") or "no error was logged"
    kind = PortTakenError if exit_record.code == EXIT_PORT_TAKEN else NodeStartError
    return kind(
        f"{name} exited during startup: {reason}",
        hint=exit_record.hint or f"see the log in {directory.node(name)}",
    )


def check_readiness(
    awaited: Iterable[str],
    processes: Mapping[str, ProcessIdentity],
    snapshots: Snapshots,
    stranded: Collection[str] = (),
) -> str:
    """Return the reason that the awaited nodes are not ready, or "" if they are.

    Links are not required for a node that is `stranded`, has left or never joined.
    """
    awaited_names = dict.fromkeys(awaited)
    if silent := [name for name in awaited_names if name not in snapshots]:
        return f"{summarize_list(silent)} {'is' if len(silent) == 1 else 'are'} not responding"
    for name in awaited_names:
        if snapshots[name].nonce != processes[name].nonce:
            return f"an unexpected process is responding as {name}"
    members = [name for name in _members(snapshots) if name not in stranded]
    for node in members:
        if snapshots[node].blocked and not any(_is_cut(snapshots, node, peer) for peer in members):
            return f"{node} has not rejoined since its force-removal began"
        for peer in members:
            if node == peer or (node not in awaited_names and peer not in awaited_names):
                continue
            if missing := _check_link(snapshots, node, peer):
                return missing
    return ""


def _check_link(snapshots: Snapshots, node: str, peer: str) -> str:
    """Return the reason that one member cannot use another as a replica yet, or ""."""
    if _is_cut(snapshots, node, peer):
        return ""
    own, other = snapshots[node], snapshots[peer]
    if not can_reach(own, peer):
        if other.screening:
            return f"{peer} is waiting for other replicas to check its stale disk"
        return f"{node} cannot reach {peer}"
    if own.ring_epoch < other.ring_epoch and own.state not in _UNSYNCED_STATES:
        return f"{node} has not received the newest topology from {peer}"
    return ""


def check_read_quorums(config: ClusterConfig, snapshots: Snapshots) -> str:
    """Return a message if too many nodes are rebuilding for reads to succeed, otherwise "".

    This applies only if all nodes are running and no link is cut. Otherwise the rebuild cannot
    finish, and waiting would not help.
    """
    if len(snapshots) < len(config.nodes):
        return ""
    if any(snapshot.transport.cut_peers for snapshot in snapshots.values()):
        return ""
    rebuilding = sort_names(name for name in _members(snapshots) if snapshots[name].rebuilding)
    if len(rebuilding) <= config.quorum.n - config.quorum.r:
        return ""
    return f"reads cannot reach a quorum until the rebuild of {summarize_list(rebuilding)} finishes"


def _members(snapshots: Snapshots) -> list[str]:
    """Return the nodes that are members, according to the nodes that know the membership.

    A node that was removed while it was down never learns of it, so only the newest ring counts.
    A node still reports itself as leaving after it has left, so only its peers can tell.
    """
    synced = {
        name: snapshot
        for name, snapshot in snapshots.items()
        if snapshot.state not in _UNSYNCED_STATES
    }
    epoch = max((snapshot.ring_epoch for snapshot in synced.values()), default=0)
    synced = {name: snapshot for name, snapshot in synced.items() if snapshot.ring_epoch == epoch}
    known = {*synced, *(peer for snapshot in synced.values() for peer in snapshot.peers)} or {
        *snapshots
    }
    listed = _listed_peers(snapshots)
    return [
        name
        for name, snapshot in snapshots.items()
        if name in (listed if snapshot.state == LEAVING else known)
    ]


def _listed_peers(snapshots: Snapshots) -> set[str]:
    """Return the peers of the nodes whose ring is at least as new as that of every staying node."""
    staying = (snapshot for snapshot in snapshots.values() if snapshot.state != LEAVING)
    epoch = max((snapshot.ring_epoch for snapshot in staying), default=0)
    current = (snapshot for snapshot in snapshots.values() if snapshot.ring_epoch >= epoch)
    return {peer for snapshot in current for peer in snapshot.peers}


def _is_cut(snapshots: Snapshots, node: str, peer: str) -> bool:
    """Return True if an injected fault separates two nodes. The readiness wait skips such links."""
    return (
        peer in snapshots[node].transport.cut_peers or node in snapshots[peer].transport.cut_peers
    )


def can_reach(snapshot: NodeSnapshot, peer: str) -> bool:
    """Return True if the node reports the peer as reachable."""
    return peer in snapshot.peers and snapshot.peers[peer].reachable
