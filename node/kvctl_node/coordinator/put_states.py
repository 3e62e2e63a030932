"""The states of a `PutCoordinator`, and the transitions between them."""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final


class PutState(Enum):
    """The state of a put. The machine can stop in any state, once the coordinator is `done`."""

    PREPARING = auto()
    """Checking the request. Nothing has been stored or sent."""
    READING = auto()
    """Reading from the replicas before writing. This attempt has not replicated anything."""
    REPLICATING = auto()
    """Stored locally, and waiting for W acks."""
    OVERWRITING = auto()
    """Stored locally, and waiting for W acks and for R replicas to report what they held."""
    SUPERSEDING = auto()
    """Replicating in rounds, because the record holds older versions that must be superseded."""
    REPLACING = auto()
    """Waiting for W acks in the last round, whose record replaces the one first sent."""
    DRAINING = auto()
    """Answered, and collecting the remaining acks to find the replicas that need a hint."""
    CONFIRMING = auto()
    """Draining a single round with reports. Its record is marked stable if all primaries ack."""


TRANSITIONS: Final[Mapping[tuple[PutState, PutState], str]] = {
    (
        PutState.PREPARING,
        PutState.READING,
    ): "a retry, an update, or an overwrite that cannot rely on the local record",
    (
        PutState.PREPARING,
        PutState.REPLICATING,
    ): "a blind put, a put with a context, or a restore was stored here",
    (PutState.PREPARING, PutState.OVERWRITING): "an overwrite superseded the local record",
    (PutState.READING, PutState.REPLICATING): "enough replicas responded",
    (
        PutState.READING,
        PutState.SUPERSEDING,
    ): "the read found an earlier attempt that left older versions",
    (PutState.REPLICATING, PutState.DRAINING): "the client was answered",
    (
        PutState.REPLICATING,
        PutState.CONFIRMING,
    ): "the client was answered, and the idempotency log is due for a trim or over its cap",
    (PutState.OVERWRITING, PutState.CONFIRMING): "the client was answered",
    (PutState.OVERWRITING, PutState.REPLACING): "a replica reported an unknown version",
    (
        PutState.OVERWRITING,
        PutState.SUPERSEDING,
    ): "older versions remain, and there is no replacement dot",
    (PutState.SUPERSEDING, PutState.SUPERSEDING): "a round ended, and older versions remain",
    (PutState.SUPERSEDING, PutState.REPLACING): "a round ended, and no older version remains",
    (
        PutState.SUPERSEDING,
        PutState.DRAINING,
    ): "the client was told that the outcome is indeterminate",
    (PutState.REPLACING, PutState.DRAINING): "the client was answered",
}
"""Every (from, to) transition and its cause.

Only `PutCoordinator._start_read`, `_replicate`, `resume` and `respond` change the state. Tests
check them against this table, so that requests do not pay for a lookup.
"""
