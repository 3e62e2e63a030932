"""Following comparisons of Merkle trees that nodes were told to make.

A node compares itself with a peer in the background of its loop; the command that starts it answers
at once with a session number, and its progress is asked for under that number. A pair is compared
by one of its two nodes, since a repair merges both ways.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from kvctl.cluster.monitoring.admin_client import NodeCommands
from kvctl.cluster.monitoring.admin_connections import looks
from kvctl.errors import ClusterUnreachableError, WaitTimeoutError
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
_PAUSE_S = 0.05
_MISSES_MAX = 5
"""Questions in a row without an answer after which a node is given up."""

Pair = tuple[str, str]
Row = Sequence[str]
Rows = dict[Pair, ComparisonRow]


def compare(
    nodes: NodeCommands, one: str, other: str, partition: int | None, *, timeout_s: float | None
) -> Iterator[Rows]:
    """Compare two nodes and change nothing; the row as it proceeds, the last time finished.

    Raises `InvalidRequestError`, `ClusterUnreachableError`, `WaitTimeoutError`.
    """
    if one == other:
        raise InvalidRequestError(f"cannot compare {one} with itself")
    session = nodes.ask_one(one, MERKLE, CompareRequest(other, partition)).session
    followed = _Followed(nodes, {one: {other: session}}, {})
    yield from followed.until_finished(timeout_s)


def repair(
    nodes: NodeCommands, chosen: Sequence[str], *, timeout_s: float | None
) -> Iterator[Rows]:
    """Compare each chosen node (default: all) with every other and merge what differs.

    Yields the rows of all pairs as they proceed, the last time all finished. A pair whose node does
    not answer is a row, too: interrupted. Raises `ClusterUnreachableError` if none answers,
    `WaitTimeoutError`.
    """
    yield from _repair_pairs(nodes, _all_pairs(chosen or nodes.names, nodes.names), timeout_s)


def repair_center(
    nodes: NodeCommands, center: str, rows: Iterable[Row], *, timeout_s: float | None
) -> Iterator[Rows]:
    """Bring everything to a data center that it lacks, once over each link, and there to all.

    `rows`: the owners of each partition. Yields and raises as `repair` does.
    """
    there = [name for name in nodes.names if nodes.centers[name] == center]
    crossing: Rows = {}
    for crossing in _repair_pairs(nodes, pairs_across(rows, nodes.centers, center), timeout_s):
        yield crossing
    for progress in _repair_pairs(nodes, _all_pairs(there, there), timeout_s):
        yield {**crossing, **progress}


def pairs_across(
    rows: Iterable[Row], centers: Mapping[str, str], center: str
) -> dict[str, list[str]]:
    """Nodes of a data center, and with whom each is compared elsewhere: few pairs, which together
    share every partition once with each other center."""
    pairs: dict[str, list[str]] = {}
    shared: dict[str, dict[Pair, set[int]]] = {}
    for partition, row in enumerate(rows):
        for far in row:
            for near in row:
                if centers[near] == center != centers[far]:
                    among = shared.setdefault(centers[far], {})
                    among.setdefault((near, far), set()).add(partition)
    for among in shared.values():
        left = set().union(*among.values())
        while left:
            near, far = max(among, key=lambda pair: len(among[pair] & left))
            left -= among[near, far]
            pairs.setdefault(near, []).append(far)
    return pairs


def _all_pairs(chosen: Iterable[str], names: Iterable[str]) -> dict[str, list[str]]:
    """Each of the chosen with every other, by the first of the two."""
    wanted: dict[str, list[str]] = {}
    for name in chosen:
        wanted[name] = [peer for peer in names if peer != name and peer not in wanted]
    return {name: peers for name, peers in wanted.items() if peers}


def _repair_pairs(
    nodes: NodeCommands, wanted: Mapping[str, Sequence[str]], timeout_s: float | None
) -> Iterator[Rows]:
    """`wanted`: by the node that is told."""
    answers = nodes.ask(
        {name: RepairRequest(tuple(peers)) for name, peers in wanted.items()}, REPAIR
    )
    if wanted and not answers:
        raise ClusterUnreachableError(
            f"cannot start the repair: no response from {', '.join(wanted)}",
            hint="run `kvctl status` to see why",
        )
    sessions = {name: dict(answer.sessions) for name, answer in answers.items()}
    rows = {
        (name, peer): ComparisonRow(
            a=name, b=peer, state=INTERRUPTED, reason=f"{name} is not responding"
        )
        for name, peers in wanted.items()
        if name not in answers
        for peer in peers
    }
    yield from _Followed(nodes, sessions, rows).until_finished(timeout_s)


class _Followed:
    """Sessions under way, by the node that runs them and its peer."""

    def __init__(
        self, nodes: NodeCommands, sessions: dict[str, dict[str, int]], rows: Rows
    ) -> None:
        self._nodes = nodes
        self._sessions = sessions
        self._rows = rows
        self._misses = dict.fromkeys(sessions, 0)
        for name, peers in sessions.items():
            for peer in peers:
                rows[name, peer] = ComparisonRow(a=name, b=peer, state="waiting", finished=False)

    def until_finished(self, timeout_s: float | None) -> Iterator[Rows]:
        """The rows after every look, until none is under way."""
        for _ in looks(math.inf if timeout_s is None else timeout_s, every_s=_PAUSE_S):
            self._look()
            yield {
                pair: row
                for pair, row in self._rows.items()
                if row.partitions or row.state != "equal"  # they share nothing
            }
            if not self._sessions:
                return
        open_pairs = [f"{a}-{b}" for a, peers in self._sessions.items() for b in peers]
        raise WaitTimeoutError(
            f"timed out after {timeout_s:g}s waiting for these node pairs: {', '.join(open_pairs)}",
            hint="the nodes continue in the background; run `kvctl repair` to follow the progress",
        )

    def _look(self) -> None:
        asked = {name: SessionsRequest(tuple(one.values())) for name, one in self._sessions.items()}
        answers = self._nodes.ask(asked, REPAIR_STATUS) if asked else {}
        for name in list(self._sessions):
            if name in answers:
                self._misses[name] = 0
                self._take(name, answers[name].pairs)
            else:
                self._misses[name] += 1
                if self._misses[name] >= _MISSES_MAX:
                    self._give_up(name, list(self._sessions[name]), f"{name} is not responding")
            if not self._sessions[name]:
                del self._sessions[name]

    def _take(self, name: str, pairs: Sequence[ComparisonRow]) -> None:
        known = {row.session: row for row in pairs}
        for peer, session in list(self._sessions[name].items()):
            row = known.get(session)
            if row is None:
                self._give_up(name, [peer], f"{name} was restarted")
                continue
            self._rows[name, peer] = row
            if row.finished:
                del self._sessions[name][peer]

    def _give_up(self, name: str, peers: list[str], reason: str) -> None:
        for peer in peers:
            known = self._rows[name, peer]
            self._rows[name, peer] = replace(known, state=INTERRUPTED, reason=reason, finished=True)
            del self._sessions[name][peer]
