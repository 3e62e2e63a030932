"""The copies of keys in one cluster: hints, comparisons by Merkle trees, repair.

The nodes do the work, and go on when nobody listens any more. So whatever is begun here can also be
left alone, as the dashboard does.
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
    """Every method raises `ClusterUnreachableError` if no node answers that is asked."""

    def __init__(self, directory: ClusterDirectory) -> None:
        self._directory = directory

    # ------------------------------------------------------------------ hints

    def hints(self) -> HintsDocument:
        """The writes that nodes keep for others."""
        with self._nodes() as nodes:
            return hints_document(nodes.ask_all(HINTS, NoArguments()), nodes.names)

    def hold_hints(self, held: bool) -> HintsDocument:
        """Stop their delivery, or resume it; a node that restarts delivers again."""
        with self._nodes() as nodes:
            return hints_document(nodes.ask_all(HINTS_HOLD, HoldHints(held)), nodes.names)

    def push_hints(self, *holders: str, timeout_s: float = 0.0) -> HintsDocument:
        """Deliver the hints of these nodes now (default: of all).

        Returns those that are left when the time is over, or as soon as none of them can be
        delivered: they are held, or their target is away.
        """
        with self._nodes() as nodes:
            names = _checked(nodes, holders)
            answers = nodes.told(HANDOFF, names)
            if not answers:
                verb = "is" if len(names) == 1 else "are"
                raise ClusterUnreachableError(
                    f"{', '.join(names)} {verb} not responding",
                    hint="run `kvctl status` to see why",
                )
            for _ in looks(timeout_s, every_s=POLL_INTERVAL_S):
                if not timeout_s or _are_stuck(nodes, answers):
                    break
                answers = {**answers, **nodes.told(HANDOFF, answers)}
        return hints_document(answers, names)

    # ------------------------------------------------------------------ keys

    def delete_all(self) -> None:
        """Delete every key at all its owners, so that nothing comes back later."""
        with self._connected() as client:
            n = client.describe().quorum.n
            delete_found(client, client.scan(r=n), w=n)

    # ------------------------------------------------------------------ comparisons

    def begin_comparison(self, one: str, other: str) -> None:
        """Start to compare the Merkle trees of two nodes; it changes nothing."""
        with self._nodes() as nodes:
            next(compare(nodes, one, other, None, timeout_s=None))

    def compare(
        self, one: str, other: str, partition: int | None = None, *, timeout_s: float | None = None
    ) -> ComparisonRow | None:
        """Compare two nodes, or one partition of theirs; None if they share nothing.

        Raises `InvalidRequestError`, `WaitTimeoutError`.
        """
        found = None
        with self._nodes() as nodes:
            _checked(nodes, [one, other])
            for rows in compare(nodes, one, other, partition, timeout_s=timeout_s):
                found = next(iter(rows.values()), found)
        return found

    def begin_repair(self, *nodes: str) -> None:
        """Start to compare these nodes (default: all) with all others, and merge what differs."""
        with self._nodes() as asked:
            next(repair(asked, _checked(asked, nodes), timeout_s=None))

    def repair(
        self,
        *nodes: str,
        dc: str = "",
        timeout_s: float | None = None,
        on_progress: Callable[[Rows], None] = lambda rows: None,
    ) -> tuple[ComparisonRow, ...]:
        """Compare nodes (default: all) with all others, and merge what differs, both ways.

        `dc`: bring to this data center all that it lacks. `on_progress` is called now and then.
        Returns a row for each pair. Raises `InvalidRequestError`, `WaitTimeoutError`.
        """
        rows: Rows = {}
        with self._nodes() as asked:
            if dc and nodes:
                raise InvalidRequestError(
                    "--dc cannot be combined with node names",
                    hint="omit the node names; --dc repairs every node in the data center",
                )
            if dc:
                progress = repair_center(asked, dc, self._owners(asked, dc), timeout_s=timeout_s)
            else:
                progress = repair(asked, _checked(asked, nodes), timeout_s=timeout_s)
            for rows in progress:
                on_progress(rows)
        return tuple(rows.values())

    def _owners(self, nodes: NodeCommands, dc: str) -> Sequence[Sequence[str]]:
        """Of each partition. Raises `InvalidRequestError` if there is no such data center."""
        centers = sorted(set(nodes.centers.values()) - {""})
        if dc not in centers:
            raise no_such_center(dc, centers)
        with self._connected() as client:
            return client.describe().ring.owners

    def _connected(self) -> Client:
        return connect(self._directory.name, home=self._directory.home)

    def _nodes(self) -> NodeCommands:
        return NodeCommands(self._directory, self._directory.load())


def _checked(nodes: NodeCommands, given: Sequence[str]) -> Sequence[str]:
    """The named nodes, all if none is. Raises `InvalidRequestError` for one that does not exist."""
    names = split_list(given)
    check_names(nodes.names, names)
    return names or nodes.names


def hints_document(answers: Mapping[str, HintsAnswer], asked: Sequence[str]) -> HintsDocument:
    queues = _queues(answers)
    return HintsDocument(
        total=sum(queue.count for queue in queues),
        queues=tuple(queues),
        dropped=sum(answer.dropped for answer in answers.values()),
        silent=tuple(name for name in asked if name not in answers),
    )


def _queues(answers: Mapping[str, HintsAnswer]) -> list[HintQueueRow]:
    """All queues of all holders that hold something."""
    return [
        replace(queue, holder=holder)
        for holder, answer in sorted(answers.items())
        for queue in answer.queues
        if queue.count
    ]


def _are_stuck(nodes: NodeCommands, answers: Mapping[str, HintsAnswer]) -> bool:
    """Whether nothing that is left can be delivered: held, or its target is away."""
    rows = nodes.told(GOSSIP, answers)

    def is_away(queue: HintQueueRow) -> bool:
        beliefs = rows.get(queue.holder, {})
        targets = [name for name, dc in nodes.centers.items() if queue.target in (name, f"@{dc}")]
        return bool(targets) and all(
            name in beliefs and beliefs[name].state != "up" for name in targets
        )

    return all(queue.held or is_away(queue) for queue in _queues(answers))
