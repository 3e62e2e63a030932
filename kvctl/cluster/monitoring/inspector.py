"""Fetching the nodes' own records for `kvctl inspect`.

Every node is queried first. Only if one does not answer is its process examined: a slow node gets
more time, a paused one does not, and one that is down is read from its files (`offline_nodes`).

A copied cluster is read only from its files, because its ports and keys lead to the original.
"""

import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import cache, cached_property, partial
from statistics import median_high
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from kvctl.client.arguments import check_key
from kvctl.cluster.monitoring.admin_client import admin_request, rejection_error
from kvctl.cluster.monitoring.admin_connections import AdminConnections
from kvctl.engine.key_copies import KeyCopies, Reading
from kvctl.paths import ClusterDirectory
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice, Hint
from kvctl_node.causality.expiry import may_expire
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import ConfigError, UnavailableError
from kvctl_node.protocol.admin_messages import AdminCommand
from kvctl_node.protocol.client_messages import AdminDone, Failed
from kvctl_node.protocol.inspect_messages import (
    INSPECT_KEY,
    INSPECT_RECORDS,
    CopyRequest,
    RecordsAnswer,
    RecordsRequest,
)

if TYPE_CHECKING:
    from kvctl.cluster.monitoring.offline_nodes import OfflineNodes

_FIRST_WAIT_S = 0.5
"""How long to wait for a node before examining its process."""
_WITHOUT_PROCESS = ("dead", "stopped")


class _Responses[Answer](NamedTuple):
    """The outcome of one command."""

    answers: dict[str, Answer]
    silent: dict[str, str]
    """The state of each node that did not respond."""


class Inspector:
    """Reads the records of one cluster's nodes, whether or not they are running."""

    def __init__(self, directory: ClusterDirectory) -> None:
        self._directory = directory

    @cached_property
    def _offline(self) -> OfflineNodes:
        from kvctl.cluster.monitoring.offline_nodes import OfflineNodes  # noqa: PLC0415 - fast startup

        return OfflineNodes(self._directory)

    def copies(self, config: ClusterConfig, key: bytes, timeout_s: float) -> KeyCopies:
        """Return each node's copy of a key."""
        check_key(key, config.limits.key_bytes_max)
        with self._connect(config) as connections:
            answers, silent = self._query(
                connections, config, config.names, INSPECT_KEY, CopyRequest(key), timeout_s
            )
        readings = {}
        for node in config.names:
            if node in answers:
                readings[node] = Reading("up", answers[node])
            elif (state := silent[node]) in _WITHOUT_PROCESS:
                readings[node] = self._offline.reading(config, node, state, key)
            else:
                readings[node] = Reading(state, problem=f"it is {state}")
        return KeyCopies(config, key, readings, time.time_ns() // 1_000_000)

    def records(
        self, config: ClusterConfig, node: str, prefix: bytes, timeout_s: float
    ) -> Iterator[RecordsAnswer]:
        """Yield a node's records in pages. If it exits meanwhile, the rest come from its files.

        Raises `UnavailableError` if the node does not answer or its files are unreadable, or after
        the last page if records were skipped.
        """
        unreadable: set[int] = set()
        problems: set[str] = set()
        for page in self._pages(config, node, prefix, timeout_s):
            unreadable.update(page.unreadable)
            problems.update(page.problems)
            yield page
        if not unreadable:
            return
        ranges = pluralize(len(unreadable), "token range")
        summary = f"the list is incomplete: {node} has unreadable records in up to {ranges}"
        is_down = self._offline.states(config, [node])[node] in _WITHOUT_PROCESS
        raise UnavailableError(
            "; ".join([summary, *sorted(problems)]),
            hint=self._offline.recovery_hint(config, node)
            if is_down
            else _running_hint(config, node),
        )

    def _pages(
        self, config: ClusterConfig, node: str, prefix: bytes, timeout_s: float
    ) -> Iterator[RecordsAnswer]:
        request = RecordsRequest(prefix)
        with self._connect(config) as connections:
            while True:
                answers, silent = self._query(
                    connections, config, [node], INSPECT_RECORDS, request, timeout_s
                )
                if (page := answers.get(node)) is None:
                    break
                yield page
                if page.next is None:
                    return
                request = RecordsRequest(prefix, page.next)
        if (state := silent[node]) not in _WITHOUT_PROCESS:
            remedy = ("resume", node) if state == "paused" else ("status",)
            raise UnavailableError(
                f"no answer from {node}: it is {state}",
                hint=Advice("run {}, and try again", remedy),
            )
        cluster_ms = cache(partial(self._cluster_ms, config))
        for page in self._offline.records(config, node, request):
            has_expiry = any(map(may_expire, page.contents))
            yield replace(page, now_ms=cluster_ms() or page.now_ms) if has_expiry else page

    def _cluster_ms(self, config: ClusterConfig) -> int | None:
        """Return the median cluster time of the nodes that answer promptly, if there are any."""
        with self._connect(config) as connections:
            answers, _ = self._query(
                connections, config, config.names, INSPECT_KEY, CopyRequest(b"any"), _FIRST_WAIT_S
            )
        return median_high(answer.now_ms or 0 for answer in answers.values()) if answers else None

    def _connect(self, config: ClusterConfig) -> AbstractContextManager[AdminConnections | None]:
        """Return connections to the nodes, or a context that yields None if only files are read."""
        if self._directory.is_copy(config):
            return nullcontext()
        try:
            return AdminConnections(config, self._directory.keys)
        except ConfigError:  # The client key is unreadable, which matters only if a node runs.
            if set(self._offline.states(config, config.names).values()) <= {*_WITHOUT_PROCESS}:
                return nullcontext()
            raise

    def _query[Arguments, Answer](
        self,
        connections: AdminConnections | None,
        config: ClusterConfig,
        nodes: Sequence[str],
        command: AdminCommand[Arguments, Answer],
        arguments: Arguments,
        timeout_s: float,
    ) -> _Responses[Answer]:
        if connections is None:
            return _Responses({}, self._offline.states(config, nodes))
        request = admin_request(command, arguments)
        first_wait_s = min(timeout_s, _FIRST_WAIT_S)
        replies = connections.query(
            dict.fromkeys(nodes, request), timeout_s=first_wait_s, waits_for_start=False
        )
        missing = [node for node in nodes if replies[node] is None]
        states = self._offline.states(config, missing) if missing else {}
        slow = [node for node in missing if states[node] == "unresponsive"]
        if slow and timeout_s > first_wait_s:
            retries = dict.fromkeys(slow, request)
            replies |= connections.query(retries, timeout_s=timeout_s - first_wait_s)
            states |= self._offline.states(config, slow)  # A node may have been shutting down.
        answers = {}
        for node, reply in replies.items():
            if isinstance(reply, AdminDone):
                answers[node] = command.read_answer(reply.result)
            elif isinstance(reply, Failed):
                raise rejection_error(node, reply)
        return _Responses(answers, {node: states[node] for node in nodes if replies[node] is None})


def _running_hint(config: ClusterConfig, node: str) -> Hint:
    """Return the hint for a running node that has skipped corrupt records."""
    if config.quorum.n == 1:
        return Advice(
            "no other replica has these records; run {} to accept the loss", ("salvage", node)
        )
    return Advice(
        "run {} while {node} rebuilds them from the other replicas",
        ("wait", "converged"),
        node=node,
    )
