"""Replica maintenance: hinted handoff, Merkle tree comparison and anti-entropy repair.

The nodes do the work, and continue even if the caller disconnects. A caller such as the dashboard
can therefore start an operation without waiting for it.
"""

from collections.abc import Callable, Mapping, Sequence

from msgspec.structs import replace

from kvctl.client import Client, connect
from kvctl.cluster.hint_states import HintDiagnoser
from kvctl.cluster.monitoring.admin_client import RESPONSE_TIMEOUT_S, AdminClient
from kvctl.cluster.repair_sessions import check_repair_scope, compare, repair, repair_dc
from kvctl.cluster.slow_motion import timeout_clause
from kvctl.engine.base import Engine
from kvctl.engine.node_selectors import check_names
from kvctl.engine.reports import Rows
from kvctl.errors import ClusterUnreachableError, WaitTimeoutError
from kvctl.health.status_report import assess_status
from kvctl.paths import ClusterDirectory
from kvctl.processes.polling import poll
from kvctl.schemas.replication import HintsDocument
from kvctl.text.node_names import sorted_by_name, split_list, summarize_list
from kvctl_node.advice import Advice
from kvctl_node.config.data_centers import unknown_dc_error
from kvctl_node.protocol.admin_messages import (
    FAULTS,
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

    def __init__(self, engine: Engine, directory: ClusterDirectory) -> None:
        self._engine, self._directory = engine, directory

    # ------------------------------------------------------------------ hints

    def hints(self, *, timeout_s: float | None = None) -> HintsDocument:
        """Return the hints that are pending on each node that responds in time (default: 1s)."""
        with self._admin_client(timeout_s) as nodes:
            responses = nodes.query_all(HINTS, NoArguments())
        return hints_document(self._engine, responses, nodes.names)

    def hold_hints(self, held: bool) -> HintsDocument:
        """Pause hint delivery, or resume it if `held` is false. A restart also resumes it."""
        with self._admin_client() as nodes:
            responses = nodes.query_all(HINTS_HOLD, HoldHints(held))
        return hints_document(self._engine, responses, nodes.names)

    def push_hints(self, *holders: str, timeout_s: float = 0.0) -> HintsDocument:
        """Deliver the hints stored on `holders` (default: all nodes) immediately.

        Returns the hints that remain. The wait ends at the timeout, or as soon as every remaining
        queue is stuck, for example because delivery is paused or its target is down or full.
        """
        with self._admin_client() as nodes:
            names = _resolve_names(nodes, holders)
            responses = nodes.broadcast(HANDOFF, names)
            if not responses:
                verb = "is" if len(names) == 1 else "are"
                raise ClusterUnreachableError(
                    f"{summarize_list(names)} {verb} not responding",
                    hint=Advice("run {} to see why", ("status",)),
                    nodes=names,
                )
            pending_before = 0
            for _ in poll(timeout_s, every_s=POLL_INTERVAL_S):
                queues = _pending_queues(responses)
                pending = sum(queue.count for queue in queues)
                if not (timeout_s and pending):
                    break
                if pending >= pending_before > 0 and _are_stuck(self._engine, nodes, queues):
                    break
                pending_before = pending
                responses = {**responses, **nodes.broadcast(HANDOFF, responses)}
        return hints_document(self._engine, responses, names)

    # ------------------------------------------------------------------ comparisons

    def begin_comparison(self, one: str, other: str) -> None:
        """Start a read-only comparison of two nodes' Merkle trees, without waiting for it."""
        with self._admin_client() as nodes:
            next(compare(nodes, one, other, None, timeout_s=None))

    def compare(
        self, one: str, other: str, partition: int | None = None, *, timeout_s: float | None = None
    ) -> ComparisonRow | None:
        """Compare the Merkle trees of two nodes, optionally for a single token range.

        Returns None if the nodes share no ranges. Raises `InvalidRequestError` for an unknown node,
        and `WaitTimeoutError`.
        """
        result = None
        with self._admin_client() as nodes:
            _resolve_names(nodes, [one, other])
            for rows in compare(nodes, one, other, partition, timeout_s=timeout_s):
                result = next(iter(rows.values()), result)
        return result

    def begin_repair(self, *nodes: str) -> None:
        """Start a repair between `nodes` (default: all) and their peers, without waiting for it."""
        with self._admin_client() as admin:
            next(repair(admin, _resolve_names(admin, nodes), timeout_s=None))

    def repair(
        self,
        *nodes: str,
        dc: str = "",
        timeout_s: float | None = None,
        on_progress: Callable[[Rows], None] = lambda rows: None,
    ) -> tuple[ComparisonRow, ...]:
        """Run a two-way anti-entropy repair between each of `nodes` and its peers.

        By default, all nodes are repaired. With `dc`, bring that data center up to date with the
        others instead. `on_progress` is called after each poll.

        Returns one row per pair of nodes. Raises `InvalidRequestError` for an unknown node or data
        center, and `WaitTimeoutError`.
        """
        rows: Rows = {}
        with self._admin_client() as admin:
            check_repair_scope(nodes, dc)
            if dc:
                progress = repair_dc(admin, dc, self._replica_sets(admin, dc), timeout_s=timeout_s)
            else:
                progress = repair(admin, _resolve_names(admin, nodes), timeout_s=timeout_s)
            try:
                for rows in progress:
                    on_progress(rows)
            except WaitTimeoutError as error:
                message = error.message + timeout_clause(self._directory)
                raise WaitTimeoutError(message, error.advice) from error
        return tuple(rows.values())

    def _replica_sets(self, nodes: AdminClient, dc: str) -> Sequence[Sequence[str]]:
        """Return each range's replicas. Raises `InvalidRequestError` if `dc` is unknown."""
        dcs = sorted(set(nodes.dcs.values()) - {""})
        if dc not in dcs:
            raise unknown_dc_error(dc, dcs)
        with self._connect() as client:
            return client.describe().ring.owners

    def _connect(self) -> Client:
        return connect(self._directory.name, home=self._directory.home)

    def _admin_client(self, timeout_s: float | None = None) -> AdminClient:
        config = self._directory.load()
        return AdminClient(self._directory, config, timeout_s=timeout_s or RESPONSE_TIMEOUT_S)


def _resolve_names(nodes: AdminClient, given: Sequence[str]) -> Sequence[str]:
    """Return the given nodes, or all nodes if `given` is empty.

    Raises `InvalidRequestError` for an unknown node.
    """
    names = split_list(given)
    check_names(nodes.names, names)
    return names or nodes.names


def hints_document(
    engine: Engine, responses: Mapping[str, HintsAnswer], queried: Sequence[str]
) -> HintsDocument:
    """Return the pending hints in the responses of the `queried` nodes, with each queue's state."""
    queues = _pending_queues(responses)
    return HintsDocument(
        total=sum(queue.count for queue in queues),
        queues=tuple(map(_diagnoser(engine).diagnose, queues)) if queues else (),
        dropped=sum(response.dropped for response in responses.values()),
        silent=tuple(name for name in queried if name not in responses),
    )


def _pending_queues(responses: Mapping[str, HintsAnswer]) -> list[HintQueueRow]:
    return [
        replace(queue, holder=holder)
        for holder, response in sorted_by_name(responses)
        for queue in response.queues
        if queue.count
    ]


def _diagnoser(engine: Engine) -> HintDiagnoser:
    status, config = engine.status(timeout_s=RESPONSE_TIMEOUT_S), engine.config
    return HintDiagnoser(assess_status(status, config), config.centers)


def _are_stuck(engine: Engine, nodes: AdminClient, queues: Sequence[HintQueueRow]) -> bool:
    """Return whether none of the queues can drain without an intervention."""
    reports = nodes.broadcast(FAULTS, {queue.holder for queue in queues}).values()
    cuts = (fault for report in reports for fault in report.including_hidden if fault.cuts)
    cut, diagnoser = {link for fault in cuts for link in fault.node_links}, _diagnoser(engine)
    return all(diagnoser.is_stuck(diagnoser.diagnose(queue), cut) for queue in queues)
