"""Starting anti-entropy sessions on nodes, and polling their progress.

A node runs an exchange with a peer in the background. The command that starts the exchange
immediately returns a session number, which is then used to query its progress. Only one node of
each pair runs the exchange, because a repair merges in both directions.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.engine.reports import Rows
from kvctl.errors import ClusterUnreachableError, WaitTimeoutError
from kvctl.processes.polling import poll
from kvctl.text.node_names import summarize_list
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import (
    MERKLE,
    REPAIR,
    REPAIR_STATUS,
    CompareRequest,
    ComparisonRow,
    RepairRequest,
    SessionsRequest,
)

INTERRUPTED = "interrupted"
_POLL_INTERVAL_S = 0.05
_MISSES_MAX = 5
"""The number of consecutive missed polls after which a node's sessions count as interrupted."""

Pair = tuple[str, str]
ReplicaSet = Sequence[str]


def check_pair(node: str, peer: str) -> None:
    """Raise `InvalidRequestError` unless a comparison names two nodes."""
    if node == peer:
        raise InvalidRequestError(f"cannot compare {node} with itself")


def check_repair_scope(nodes: Sequence[str], dc: str) -> None:
    """Raise `InvalidRequestError` if a repair names both nodes and a data center."""
    if dc and nodes:
        raise InvalidRequestError(
            "--dc cannot be combined with node names",
            hint="omit the node names; --dc repairs every node in the data center",
        )


def compare(
    nodes: AdminClient, node: str, peer: str, partition: int | None, *, timeout_s: float | None
) -> Iterator[Rows]:
    """Compare two nodes without repairing them, yielding progress until the session finishes.

    Raises `InvalidRequestError`, `ClusterUnreachableError` or `WaitTimeoutError`.
    """
    check_pair(node, peer)
    session = nodes.query_one(node, MERKLE, CompareRequest(peer, partition)).session
    tracker = _SessionTracker(nodes, {node: {peer: session}}, {})
    yield from tracker.until_finished(timeout_s)


def repair(
    nodes: AdminClient, selected: Sequence[str], *, timeout_s: float | None
) -> Iterator[Rows]:
    """Repair each selected node (default: all) against every other node.

    Yields the rows of all pairs after each poll, until all are finished. A pair whose node does not
    respond gets an `interrupted` row. Raises `ClusterUnreachableError` if no node responds, and
    `WaitTimeoutError`.
    """
    yield from _repair_pairs(nodes, _all_pairs(selected or nodes.names, nodes.names), timeout_s)


def repair_dc(
    nodes: AdminClient, dc: str, replica_sets: Iterable[ReplicaSet], *, timeout_s: float | None
) -> Iterator[Rows]:
    """Bring a data center up to date with the others, then repair its nodes against each other.

    Each range is transferred only once from each remote data center. `replica_sets` lists the
    replicas of each range. Yields and raises as `repair` does.
    """
    local_nodes = [name for name in nodes.names if nodes.dcs[name] == dc]
    cross_dc: Rows = {}
    for cross_dc in _repair_pairs(nodes, cross_dc_pairs(replica_sets, nodes.dcs, dc), timeout_s):
        yield cross_dc
    for progress in _repair_pairs(nodes, _all_pairs(local_nodes, local_nodes), timeout_s):
        yield {**cross_dc, **progress}


def cross_dc_pairs(
    replica_sets: Iterable[ReplicaSet], dcs: Mapping[str, str], dc: str
) -> dict[str, list[str]]:
    """Return the remote peers that each node in a data center should be repaired against.

    The pairs are chosen greedily, so that a few of them cover every range for each remote data
    center.
    """
    pairs: dict[str, list[str]] = {}
    shared: dict[str, dict[Pair, set[int]]] = {}
    for partition, replicas in enumerate(replica_sets):
        for remote in replicas:
            for local in replicas:
                if dcs[local] == dc != dcs[remote]:
                    ranges_by_pair = shared.setdefault(dcs[remote], {})
                    ranges_by_pair.setdefault((local, remote), set()).add(partition)
    for ranges_by_pair in shared.values():
        uncovered = set().union(*ranges_by_pair.values())
        while uncovered:
            local, remote = max(
                ranges_by_pair, key=lambda pair: len(ranges_by_pair[pair] & uncovered)
            )
            uncovered -= ranges_by_pair[local, remote]
            pairs.setdefault(local, []).append(remote)
    return pairs


def _all_pairs(selected: Iterable[str], names: Iterable[str]) -> dict[str, list[str]]:
    """Pair each selected node with every other node, listing each pair only once."""
    pairs: dict[str, list[str]] = {}
    for name in selected:
        pairs[name] = [peer for peer in names if peer != name and peer not in pairs]
    return {name: peers for name, peers in pairs.items() if peers}


def _repair_pairs(
    nodes: AdminClient, pairs: Mapping[str, Sequence[str]], timeout_s: float | None
) -> Iterator[Rows]:
    """Start and follow the repairs in `pairs`, which maps each initiating node to its peers."""
    responses = nodes.query(
        {name: RepairRequest(tuple(peers)) for name, peers in pairs.items()}, REPAIR
    )
    if pairs and not responses:
        raise ClusterUnreachableError(
            f"cannot start the repair: no response from {summarize_list(pairs)}",
            hint=Advice("run {} to see why", ("status",)),
            nodes=pairs,
        )
    sessions = {name: dict(response.sessions) for name, response in responses.items()}
    rows = {
        (name, peer): ComparisonRow(
            a=name, b=peer, state=INTERRUPTED, reason=f"{name} is not responding"
        )
        for name, peers in pairs.items()
        if name not in responses
        for peer in peers
    }
    yield from _SessionTracker(nodes, sessions, rows).until_finished(timeout_s)


class _SessionTracker:
    """The sessions in progress, indexed by initiating node and peer."""

    def __init__(self, nodes: AdminClient, sessions: dict[str, dict[str, int]], rows: Rows) -> None:
        self._nodes = nodes
        self._sessions = sessions
        self._rows = rows
        self._misses = dict.fromkeys(sessions, 0)
        for name, peers in sessions.items():
            for peer in peers:
                rows[name, peer] = ComparisonRow(a=name, b=peer, state="waiting", finished=False)

    def until_finished(self, timeout_s: float | None) -> Iterator[Rows]:
        """Yield the rows after every poll, until all sessions have finished."""
        for _ in poll(math.inf if timeout_s is None else timeout_s, every_s=_POLL_INTERVAL_S):
            self._poll()
            yield {
                pair: row
                for pair, row in self._rows.items()
                if row.partitions or row.state != "equal"  # omit pairs that share no ranges
            }
            if not self._sessions:
                return
        open_pairs = [f"{a}-{b}" for a, peers in self._sessions.items() for b in peers]
        raise WaitTimeoutError(
            f"timed out after {timeout_s:g}s waiting for these node pairs: "
            f"{summarize_list(open_pairs)}",
            hint="the nodes continue in the background; repeat this command to follow the progress",
        )

    def _poll(self) -> None:
        requests = {
            name: SessionsRequest(tuple(sessions.values()))
            for name, sessions in self._sessions.items()
        }
        responses = self._nodes.query(requests, REPAIR_STATUS) if requests else {}
        for name in list(self._sessions):
            if name in responses:
                self._misses[name] = 0
                self._update(name, responses[name].pairs)
            else:
                self._misses[name] += 1
                if self._misses[name] >= _MISSES_MAX:
                    self._mark_interrupted(
                        name, list(self._sessions[name]), f"{name} is not responding"
                    )
            if not self._sessions[name]:
                del self._sessions[name]

    def _update(self, name: str, pairs: Sequence[ComparisonRow]) -> None:
        by_session = {row.session: row for row in pairs}
        for peer, session in list(self._sessions[name].items()):
            row = by_session.get(session)
            if row is None:
                self._mark_interrupted(name, [peer], f"{name} was restarted")
                continue
            self._rows[name, peer] = row
            if row.finished:
                del self._sessions[name][peer]

    def _mark_interrupted(self, name: str, peers: list[str], reason: str) -> None:
        for peer in peers:
            row = self._rows[name, peer]
            self._rows[name, peer] = replace(row, state=INTERRUPTED, reason=reason, finished=True)
            del self._sessions[name][peer]
