"""The response for each possible outcome of a request for a linearizable key."""

from collections.abc import Mapping, Sequence
from typing import Any

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext
from kvctl_node.causality.dvvset import encode_context, encode_object
from kvctl_node.causality.register import ACTOR, Proposal, decode_proposal
from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.coordinator.errors import VOTES, describe_shortfall, shortfall_cause, unavailable
from kvctl_node.coordinator.put_responses import failure_kind_of
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.errors import FailureKind, StoreError
from kvctl_node.protocol.client_messages import (
    ClientPut,
    ClientUpdate,
    Failed,
    FailureCause,
    PutDone,
)

_UNKNOWN_HINT = "read the key to check whether the write was applied before you repeat it"


def visible_content(chosen: Proposal) -> bytes:
    """Return the encoded object that a client receives, or b"" if the key does not exist."""
    return b"" if chosen.value is None else encode_object(chosen.client_view())


def put_done(
    request: ClientPut,
    chosen: Proposal,
    coordinator: str,
    quorum: Quorum,
    plan: ReplicaPlan,
    was_absent: bool,
) -> PutDone:
    """Return the response for a write that was chosen."""
    context = EMPTY_CONTEXT
    if chosen.value is not None:
        context = CausalContext(((ACTOR, chosen.revision, chosen.stamp_ms),))
    return PutDone(
        request.id,
        encode_context(context),
        1,
        coordinator,
        tuple(quorum.acked),
        {},
        plan.degraded,
        dict.fromkeys(plan.missing, coordinator),
        chosen.revision,
        chosen.value or b"" if isinstance(request, ClientUpdate) else b"",
        was_absent,
    )


def not_applicable(request_id: int, error: StoreError, chosen: Proposal) -> Failed:
    """Return the failure for a write that does not apply to `chosen`."""
    kind = failure_kind_of(error)
    current = visible_content(chosen) if kind is FailureKind.CONDITION_FAILED else b""
    return Failed(request_id, kind, error.message, error.hint, current=current)


def no_majority(request_id: int, quorum: Quorum, plan: ReplicaPlan) -> Failed:
    """Return the failure for a round that too few replicas took part in."""
    shortfall = describe_shortfall(quorum, plan, VOTES, timed_out=not quorum.is_missed)
    message = f"no quorum for a linearizable key: {shortfall}"
    return unavailable(request_id, message, shortfall_cause(timed_out=not quorum.is_missed))


def contended(request_id: int, *, busy: bool = False) -> Failed:
    """Return the failure for a request that timed out behind (`busy`) or against others."""
    return Failed(
        request_id,
        FailureKind.UNAVAILABLE,
        "timed out waiting for other requests for the same linearizable key",
        "retry the request, or use a longer timeout",
        busy=busy,
        cause=FailureCause.CONTENTION,
    )


def may_not_vote(request_id: int, node: str) -> Failed:
    """Return the failure for a coordinator that has lost its right to vote."""
    return unavailable(
        request_id,
        f"{node} cannot coordinate a linearizable key until it has caught up with all the key's "
        "other replicas",
        FailureCause.NOT_SERVING,
    )


def outcome_unknown(request_id: int, reason: str, cause: int = FailureCause.OTHER) -> Failed:
    """Return the failure for a write that was proposed, but is not known to have been chosen."""
    message = f"{reason}; the write may or may not take effect"
    return Failed(request_id, FailureKind.INDETERMINATE, message, _UNKNOWN_HINT, cause=cause)


def not_current(request_id: int) -> Failed:
    """Return the failure for an interrupted write that is not the key's chosen proposal."""
    message = (
        "the write was interrupted, and the key does not hold it; it may have been lost, or "
        "applied and then replaced"
    )
    return Failed(request_id, FailureKind.INDETERMINATE, message, _UNKNOWN_HINT)


def explain_read(
    here: CoordinatingNode,
    partition: int,
    chosen: Proposal,
    quorum: Quorum,
    held: Mapping[str, bytes],
    rounds: Sequence[str],
) -> dict[str, Any]:
    """Return the `--explain` data: the rounds, and the proposal that each replica reported."""
    preference = here.ring.preference_list(partition)
    proposals = {node: decode_proposal(content) for node, content in held.items()}
    return {
        "partition": partition,
        "primaries": list(preference.primaries),
        "fallbacks": list(preference.fallbacks),
        "unreachable": [node for node in preference.primaries if node not in quorum.nodes],
        "r": quorum.groups[0].needed,
        "answers": {
            node: {
                "version": [(ACTOR, proposal.revision)] if proposal.ballot else None,
                "current": proposal.revision == chosen.revision,
            }
            for node, proposal in proposals.items()
        },
        "stand_ins": {},
        "silent": [node for node in quorum.nodes if node not in held],
        "repair": [],
        "rounds": list(rounds),
        "ballot": chosen.ballot,
    }
