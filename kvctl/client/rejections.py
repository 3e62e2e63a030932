"""The cases of a node's `Failed` reply, each of which calls for another step of the client."""

from enum import Enum, auto

from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed, FailureCause


class Rejection(Enum):
    """The reason for which an attempt did not succeed."""

    STOPPING = auto()
    """The node is stopping, and rejects every further request."""
    NOT_A_REPLICA = auto()
    """The node would have to forward the put."""
    LACKS_PRIMARIES = auto()
    """The node reaches too few of the `primary_quorums`."""
    SLOW = auto()
    """The node's disk or peers would delay the request."""
    QUORUM_TOO_LARGE = auto()
    """R or W exceeds `n`."""
    RECORD_TOO_LARGE = auto()
    """The record's `size_bytes` exceed the read's limit."""
    STALE_TTL = auto()
    """The put's TTL does not count from the cluster time, which is `wall_ms`."""
    WRONG_TIME = auto()
    """The request's timestamps are not valid at `wall_ms`."""
    KEY_BUSY = auto()
    """Other requests for the same linearizable key kept this one from running."""
    UNFINISHED = auto()
    """The `coordinator` stored the write, and one of the `silent` replicas could finish it."""
    OTHER = auto()
    """Only the reply's `kind` says whether another node may succeed (`is_retryable`)."""


def classify(failed: Failed) -> Rejection:
    """Return the case of a reply. A node sets the fields of at most one."""
    is_stale_ttl = failed.cause == FailureCause.STALE_TTL
    cases = {
        Rejection.STOPPING: failed.stopping,
        Rejection.NOT_A_REPLICA: failed.kind == FailureKind.NOT_OWNER,
        Rejection.LACKS_PRIMARIES: failed.redirect and failed.primary_quorums,
        Rejection.SLOW: failed.redirect and not failed.primary_quorums,
        Rejection.QUORUM_TOO_LARGE: failed.n,
        Rejection.RECORD_TOO_LARGE: failed.size_bytes,
        Rejection.STALE_TTL: is_stale_ttl,
        Rejection.WRONG_TIME: failed.wall_ms and not is_stale_ttl,
        Rejection.KEY_BUSY: failed.busy,
        Rejection.UNFINISHED: failed.kind == FailureKind.INDETERMINATE and failed.silent,
    }
    return next((case for case, applies in cases.items() if applies), Rejection.OTHER)


def is_retryable(failed: Failed) -> bool:
    """Return whether a rejected request may succeed on another node.

    It may if the rejection is definite and specific to the node that sent it.
    """
    return failed.kind in (FailureKind.UNAVAILABLE, FailureKind.OVERLOADED)
