"""A finished request as its client saw it, after all retries."""

from typing import NamedTuple

from kvctl.extensions.check.history.operation import Outcome
from kvctl_node.errors import IndeterminateError, StoreError
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientReply


class Call(NamedTuple):
    """A get or a write, with either its reply or its error. Times are in simulated seconds."""

    request: ClientGet | ClientPut
    reply: ClientReply | None
    error: StoreError | None
    started_s: float
    ended_s: float

    @property
    def outcome(self) -> Outcome:
        if self.error is None:
            return Outcome.OK
        return Outcome.INFO if isinstance(self.error, IndeterminateError) else Outcome.FAIL

    def precedes(self, other: Call) -> bool:
        """Return True if this call had succeeded when `other` started."""
        return self.error is None and self.ended_s <= other.started_s
