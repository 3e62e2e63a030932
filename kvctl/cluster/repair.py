"""Replica maintenance: hinted handoff, Merkle tree comparison and anti-entropy repair.

The nodes do the work, and continue even if the caller disconnects. A caller such as the dashboard
can therefore start an operation without waiting for it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from msgspec.structs import replace

from kvctl.client import Client, connect
from kvctl.cluster.monitoring.admin_client import NodeCommands
from kvctl.cluster.monitoring.admin_connections import looks
from kvctl.cluster.node_selectors import check_names
from kvctl.cluster.repair_sessions import Rows, compare, repair, repair_center
from kvctl.errors import ClusterUnreachableError
from kvctl.paths import ClusterDirectory
from kvctl.schemas.replication import HintsDocument
from kvctl.text.node_names import split_list
from kvctl.transfer.loader import delete_found
from kvctl_node.config.data_centers import no_such_center
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import (
    GOSSIP,
    HANDOFF,
    HINTS,
    HINTS_HOLD,
    ComparisonRow,
    HintQueueRow,
    HintsAnswer,
    HoldHints,
    NoArguments,
)

POLL_INTERVAL_S = 0.05


class Replicas:
    """The hint and repair operations of one cluster.

    Methods raise `ClusterUnreachableError` if none of the queried nodes responds.
    """

    def __init__(self, directory: ClusterDirectory) -> None:
        self._directory = directory

    # ------------------------------------------------------------------ hints

    def hints(self) -> HintsDocument:
        """Return the hints that are pending on each node."""
        with self._nodes() as nodes:
            return hints_document(nodes.ask_all(HINTS, NoArguments()), nodes.names)

    def hold_hints(self, held: bool) -> HintsDocument:
        """Pause hint delivery, or resume it if `held` is false. A restart also resumes it."""
        with self._nodes() as nodes:
            return hints_document(nodes.ask_all(HINTS_HOLD, HoldHints(held)), nodes.names)

    def push_hints(self, *holders: str, timeout_s: float = 0.0) -> HintsDocument:
        """Deliver the hints stored on `holders` (default: all nodes) immediately.

        Returns the remaining hints when the timeout expires, or as soon as none of them can be
        delivered because delivery is paused or their targets are down.
        """
        with self._nodes() as nodes:
            names = _checked(nodes, holders)
            responses = nodes.told(HANDOFF, names)
            if not responses:
                verb = "is" if len(names) == 1 else "are"
                raise ClusterUnreachableError(
                    f"{', '.join(names)} {verb} not responding",
                    hint="run `kvctl status` to see why",
                )
            for _ in looks(timeout_s, every_s=POLL_INTERVAL_S):
                if not timeout_s or _are_stuck(nodes, responses):
                    break
                responses = {**responses, **nodes.told(HANDOFF, responses)}
        return hints_document(responses, names)

    # ------------------------------------------------------------------ keys

    def delete_all(self) -> None:
        """Delete every key on all of its replicas, so that no value can reappear."""
        with self._connected() as client:
            n = client.describe().quorum.n
            delete_found(client, client.scan(r=n), w=n)

    # ------------------------------------------------------------------ comparisons

    def begin_comparison(self, one: str, other: str) -> None:
        """Start a read-only comparison of two nodes' Merkle trees, without waiting for it."""
        with self._nodes() as nodes:
            next(compare(nodes, one, other, None, timeout_s=None))

    def compare(
        self, one: str, other: str, partition: int | None = None, *, timeout_s: float | None = None
    ) -> ComparisonRow | None:
        """Compare the Merkle trees of two nodes, optionally for a single token range.

        Returns None if the nodes share no ranges. Raises `InvalidRequestError` for an unknown node,
        and `WaitTimeoutError`.
        """
        result = None
        with self._nodes() as nodes:
            _checked(nodes, [one, other])
            for rows in compare(nodes, one, other, partition, timeout_s=timeout_s):
                result = next(iter(rows.values()), result)
        return result

    def begin_repair(self, *nodes: str) -> None:
        """Start a repair between `nodes` (default: all) and their peers, without waiting for it."""
        with self._nodes() as admin:
            next(repair(admin, _checked(admin, nodes), timeout_s=None))

    def repair(
        self,
        *nodes: str,
        dc: str = "",
        timeout_s: float | None = None,
        on_progress: Callable[[Rows], None] = lambda rows: None,
    ) -> tuple[ComparisonRow, ...]:
        """Run a two-way anti-entropy repair between `nodes` (default: all) and their peers.

        With `dc`, bring that data center up to date with the others instead. `on_progress` is
        called after each poll. Returns one row per pair of nodes. Raises `InvalidRequestError` for
        an unknown node or data center, and `WaitTimeoutError`.
        """
        rows: Rows = {}
        with self._nodes() as admin:
            if dc and nodes:
                raise InvalidRequestError(
                    "--dc cannot be combined with node names",
                    hint="omit the node names; --dc repairs every node in the data center",
                )
            if dc:
                progress = repair_center(admin, dc, self._owners(admin, dc), timeout_s=timeout_s)
            else:
                progress = repair(admin, _checked(admin, nodes), timeout_s=timeout_s)
            for rows in progress:
                on_progress(rows)
        return tuple(rows.values())

    def _owners(self, nodes: NodeCommands, dc: str) -> Sequence[Sequence[str]]:
        """Return each range's replicas. Raises `InvalidRequestError` if `dc` is unknown."""
        dcs = sorted(set(nodes.centers.values()) - {""})
        if dc not in dcs:
            raise no_such_center(dc, dcs)
        with self._connected() as client:
            return client.describe().ring.owners

    def _connected(self) -> Client:
        return connect(self._directory.name, home=self._directory.home)

    def _nodes(self) -> NodeCommands:
        return NodeCommands(self._directory, self._directory.load())


def _checked(nodes: NodeCommands, given: Sequence[str]) -> Sequence[str]:
    """Return the given nodes, or all nodes if none. Raises `InvalidRequestError` if unknown."""
    names = split_list(given)
    check_names(nodes.names, names)
    return names or nodes.names


def hints_document(answers: Mapping[str, HintsAnswer], asked: Sequence[str]) -> HintsDocument:
    queues = _queues(answers)
    return HintsDocument(
        total=sum(queue.count for queue in queues),
        queues=tuple(queues),
        dropped=sum(response.dropped for response in answers.values()),
        silent=tuple(name for name in asked if name not in answers),
    )


def _queues(answers: Mapping[str, HintsAnswer]) -> list[HintQueueRow]:
    """Return the non-empty hint queues of all nodes, each labeled with its holder."""
    return [
        replace(queue, holder=holder)
        for holder, response in sorted(answers.items())
        for queue in response.queues
        if queue.count
    ]


def _are_stuck(nodes: NodeCommands, answers: Mapping[str, HintsAnswer]) -> bool:
    """Return True if every remaining hint queue is paused or its target is down."""
    rows = nodes.told(GOSSIP, answers)

    def is_target_down(queue: HintQueueRow) -> bool:
        liveness = rows.get(queue.holder, {})
        targets = [name for name, dc in nodes.centers.items() if queue.target in (name, f"@{dc}")]
        return bool(targets) and all(
            name in liveness and liveness[name].state != "up" for name in targets
        )

    return all(queue.held or is_target_down(queue) for queue in _queues(answers))
