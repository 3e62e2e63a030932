"""The comparison of the copies that the nodes hold of one key.

All copies are merged as a read would merge them, and each is then compared with the result. Wall
clocks play no part, except in marking versions as expired.

Dots and vector clocks are displayed relative to the merged context. A node that lost its disk
counts from 1 again, so relative to each copy's own context, two different writes could both appear
as `n1:1`.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from kvctl.client.results import TYPE_NAMES, encode_value
from kvctl.engine.concurrent_versions import held_versions, visible_versions
from kvctl.schemas.copies import (
    CopyResult,
    CopyRole,
    InspectDocument,
    KeyVerdict,
    NodeCopy,
    StoredVersion,
)
from kvctl_node.causality.causal_context import CausalContext, Dot, fold_dot
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    Sibling,
    StoredObject,
    decode_object,
    merge_objects,
)
from kvctl_node.causality.expiry import has_expired
from kvctl_node.causality.idempotency import decode_idempotency_log
from kvctl_node.causality.register import ACTOR as PAXOS_ACTOR
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.inspect_messages import CopyAnswer
from kvctl_node.ring.partitioner import partition_of


class Reading(NamedTuple):
    """The outcome of querying one node, or of reading its disk."""

    state: str
    answer: CopyAnswer | None = None
    problem: str = ""
    """Why there is no answer."""


_REMOVED = Reading("removed", problem="it has been removed from the cluster")


class KeyCopies:
    """Every node's copy of one key, and how it compares with the others."""

    def __init__(
        self, config: ClusterConfig, key: bytes, readings: Mapping[str, Reading], now_ms: int
    ) -> None:
        """Compare the copies. `now_ms` is used only if no node reported its clock."""
        answers = {node: reading.answer for node, reading in readings.items() if reading.answer}
        clocks = sorted(answer.now_ms for answer in answers.values() if answer.now_ms is not None)
        self.now_ms = clocks[len(clocks) // 2] if clocks else now_ms
        self.node_names = config.names
        self._dcs = config.centers
        self.objects = {
            node: decode_object(answer.content) if answer.content else EMPTY_OBJECT
            for node, answer in answers.items()
            if not answer.error
        }
        """The object of each node that could be read. It is empty if the node has no copy."""
        requests = [
            request
            for answer in answers.values()
            for request in decode_idempotency_log(answer.recent).applied
        ]
        self.merged = EMPTY_OBJECT
        for stored in self.objects.values():
            self.merged = merge_objects(self.merged, stored, requests)
        self.versions = visible_versions(self.merged, self.now_ms)
        """The versions that a read of every copy would return."""
        self.held = {
            node: held_versions(stored, self.versions, self.now_ms)
            for node, stored in self.objects.items()
        }
        """The part of `versions` that each node holds."""

        roles = _replica_roles(answers.values())
        other_role: CopyRole = "fallback" if roles else "unknown"
        copies = [
            self._compare(node, roles.get(node, other_role), readings.get(node, _REMOVED))
            for node in dict.fromkeys([*roles, *readings])
        ]
        self.document = InspectDocument(
            key=key.decode(),
            partition=partition_of(key, config.partitions),
            linearizable=key.decode().startswith(tuple(config.linearizable)),
            converged=all(copy.current for copy in copies if copy.role != "fallback"),
            nodes={
                copy.node: copy
                for copy in copies
                if copy.role != "fallback" or copy.result != "no copy"
            },
            verdict=self._verdict(copies),
        )

    @property
    def unread(self) -> list[NodeCopy]:
        """The nodes that did not answer or are unreadable."""
        return [copy for copy in self.document.nodes.values() if copy.current is None]

    def _verdict(self, copies: Sequence[NodeCopy]) -> KeyVerdict:
        if len(self.versions) > 1:
            return "siblings" if self.versions in self.held.values() else "concurrent"
        if not self.merged.siblings:
            return "unknown" if any(copy.current is None for copy in copies) else "absent"
        replicas = {copy.current for copy in copies if copy.role != "fallback"}
        if False in replicas:
            return "stale"
        return "unknown" if None in replicas else "converged"

    def _compare(self, node: str, role: CopyRole, reading: Reading) -> NodeCopy:
        answer = reading.answer or CopyAnswer()
        is_known = node in self.objects
        stored = self.objects.get(node, EMPTY_OBJECT)
        lacks = self._dots_only_in(self.merged, stored) if is_known else ()
        superseded = self._dots_only_in(stored, self.merged)
        clock, unseen = display_clock(stored.context, self.merged.context)
        return NodeCopy(
            node=node,
            dc=self._dcs.get(node),
            role=role,
            state=reading.state,
            result=_result(reading.answer),
            problem=reading.problem or answer.error or None,
            versions=stored_versions(stored, self.merged.context, self.now_ms),
            hints=answer.hints,
            stored_in=answer.stored_in,
            current=not (lacks or superseded) if is_known else None,
            lacks=lacks,
            superseded=superseded,
            clock=clock if is_known else None,
            unseen=unseen,
            rebuilding=answer.rebuilding if answer.rebuilding and role != "fallback" else None,
        )

    def _dots_only_in(
        self, stored: StoredObject, other: StoredObject
    ) -> tuple[tuple[str, int], ...]:
        shared = {sibling.dot for sibling in other.siblings}
        return tuple(
            display_dot(sibling, self.merged.context)
            for sibling in stored.siblings
            if sibling.dot not in shared
        )


def stored_versions(
    stored: StoredObject, context: CausalContext, now_ms: int
) -> tuple[StoredVersion, ...]:
    """Return all versions of an object, with their dots numbered as in `context`."""
    versions = []
    for sibling in stored.siblings:
        value, encoding = encode_value(sibling.value)
        versions.append(
            StoredVersion(
                dot=display_dot(sibling, context),
                type=TYPE_NAMES[sibling.type],
                value=value,
                enc=encoding,
                deleted=value is None,
                expires_ms=sibling.expires_ms,
                expired=has_expired(sibling, now_ms),
                revision=sibling.basis if sibling.actor == PAXOS_ACTOR else None,
            )
        )
    return tuple(versions)


def display_dot(sibling: Sibling, context: CausalContext) -> tuple[str, int]:
    """Return a version's dot in display form, or the ballot of a Paxos proposal."""
    if sibling.actor == PAXOS_ACTOR:
        return "ballot", sibling.counter
    return fold_dot(sibling.dot, context)


def display_clock(
    context: CausalContext, numbering: CausalContext
) -> tuple[tuple[tuple[str, int], ...], tuple[tuple[str, int, int], ...]]:
    """Return the vector clock of `context` and its gaps, with counters as in `numbering`.

    The context of a Paxos proposal has a ballot instead of a vector clock, so its clock is empty.
    """
    runs = [(actor, 1, highest) for actor, highest, _ in context.vector]
    runs += [(actor, counter, counter) for actor, counter, _ in context.detached]
    spans = sorted(
        (*fold_dot(Dot(actor, first), numbering), last - first)
        for actor, first, last in runs
        if actor != PAXOS_ACTOR
    )
    clock: dict[str, int] = {}
    unseen = []
    for node, first, further in spans:
        if first > (expected := clock.get(node, 0) + 1):
            unseen.append((node, expected, first - 1))
        clock[node] = first + further
    return tuple(clock.items()), tuple(unseen)


def _result(answer: CopyAnswer | None) -> CopyResult:
    if answer is None:
        return "no answer"
    if answer.error:
        return "unreadable"
    return "copy" if answer.content else "no copy"


def _replica_roles(answers: Iterable[CopyAnswer]) -> dict[str, CopyRole]:
    """Return the key's replicas in the newest topology that any node knows."""
    roles: dict[str, CopyRole] = {}
    if placements := [answer.placement for answer in answers if answer.placement]:
        newest = max(placements, key=lambda placement: placement.epoch)
        roles.update(dict.fromkeys(newest.replicas, "replica"))
        roles.update(dict.fromkeys(newest.pending, "pending"))
        roles.update(dict.fromkeys(newest.former, "former"))
    return roles
