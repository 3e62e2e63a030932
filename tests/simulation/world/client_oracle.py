"""The history of the clients' calls, and the checks on what the client library reported."""

from collections import defaultdict
from typing import TYPE_CHECKING

from kvctl.errors import ClusterUnreachableError
from kvctl_node.causality.crdt import elements_of, total_of
from kvctl_node.causality.dvvset import EMPTY_OBJECT
from kvctl_node.coordinator.put_responses import not_replaced
from kvctl_node.errors import (
    ConditionFailedError,
    IndeterminateError,
    TooLargeError,
    UnavailableError,
    WrongTypeError,
)
from kvctl_node.protocol.client_messages import ClientPut, ClientUpdate, PutKind
from tests.simulation.world.calls import Call
from tests.simulation.world.keys import LINEARIZABLE, Kind, kind_of
from tests.simulation.world.oracle import decode_cached
from tests.simulation.world.register_oracle import check_register, check_unexpired
from tests.simulation.world.update_oracle import check_counter, check_sequence, check_set
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

OUTAGES = (UnavailableError, ClusterUnreachableError, IndeterminateError)
"""The errors with which any valid request may fail under faults."""
REJECTIONS = {
    Kind.SET: (TooLargeError,),
    Kind.MIXED: (TooLargeError, WrongTypeError),
    Kind.REGISTER: (ConditionFailedError,),
    Kind.SEQUENCE: (ConditionFailedError,),
}
"""The errors that the value of a key can cause."""


class ClientOracle:
    """The calls on every key."""

    def __init__(self, world: Simulation) -> None:
        self._world, self._oracle = world, world.oracle
        self.calls: dict[bytes, list[Call]] = defaultdict(list)
        self.is_fault_free = world.options.is_fault_free
        """Whether nothing has happened yet that excuses an unknown outcome."""
        self._not_replaced: list[Call] = []
        """The overwrites that left an older value without a fault. The guarantees allow this only
        if another write superseded them in flight, and that write may finish later."""
        self._quorums_overlap = True
        """Whether every update so far has read a quorum that overlaps every write quorum."""

    def on_call(self, call: Call) -> None:
        """Check a finished call, and add it to the history."""
        key, error, quorum = call.request.key, call.error, self._oracle.quorums.config.quorum
        kind = kind_of(key)
        self.calls[key].append(call)
        self._quorums_overlap &= quorum.mode == "strict" and quorum.r + quorum.w > quorum.n
        if error is not None and not isinstance(error, OUTAGES + REJECTIONS.get(kind, ())):
            raise Violation(0, key, f"a valid request was rejected: {call}")
        proposers_compete = kind in LINEARIZABLE and self._world.options.via_share
        if self.is_fault_free and isinstance(error, IndeterminateError) and not proposers_compete:
            if error.message != not_replaced(0).message:
                raise Violation(36, key, str(call))
            self._not_replaced.append(call)
        if kind is Kind.REGISTER:
            check_unexpired(call, self._oracle.times)
        elif kind is Kind.PLAIN and isinstance(call.request, ClientPut):
            self._oracle.on_call(call)

    def check_final_state(self) -> None:
        """Check each key's calls against the value on which its replicas have converged."""
        for call in self._not_replaced:
            if not self._has_concurrent_successor(call):
                raise Violation(36, call.request.key, str(call))
        for key, calls in self.calls.items():
            kind = kind_of(key)
            writes = [call for call in calls if isinstance(call.request, ClientPut)]
            if kind is Kind.REGISTER:
                check_register(key, calls, self._oracle.times)
            elif kind in (Kind.COUNTER, Kind.SET, Kind.SEQUENCE) and all(
                isinstance(call.request, ClientUpdate) for call in writes
            ):  # The result of a restore that is concurrent with updates is not defined.
                self._check_updates(key, kind, writes)

    def _has_concurrent_successor(self, call: Call) -> bool:
        """Return whether another write superseded `call` while it was in flight."""
        key = call.request.key
        concurrent = [
            (other.request.client, other.request.sequence)
            for other in self.calls[key]
            if other is not call
            and isinstance(other.request, ClientPut)
            and other.request.kind != PutKind.BLIND
            and other.started_s < call.ended_s
            and call.started_s < other.ended_s
        ]
        if kind_of(key) is not Kind.PLAIN:  # Only plain keys have a history of their versions.
            return bool(concurrent)
        dots_of = self._oracle.dots_of
        superseded = self._oracle.history(key).superseded_closure(dots_of(concurrent))
        return bool(superseded & dots_of([(call.request.client, call.request.sequence)]))

    def _check_updates(self, key: bytes, kind: Kind, updates: list[Call]) -> None:
        content = self._world.content_at(self._world.replicas_of(key)[0], key)
        stored = decode_cached(content) if content else EMPTY_OBJECT
        if len(stored.versions) > 1:
            raise Violation(31, key, f"the key has a conflict: {stored}")
        if kind is Kind.SET:
            elements = elements_of(stored.siblings)
            check_set(key, updates, elements, quorums_overlap=self._quorums_overlap)
        elif kind is Kind.COUNTER:
            check_counter(key, updates, total_of(stored.siblings))
        else:
            check_sequence(key, updates)
            check_counter(key, updates, sum(int(sibling.value or 0) for sibling in stored.siblings))
