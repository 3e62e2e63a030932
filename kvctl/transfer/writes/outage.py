"""Detection of a store that has stopped acknowledging a load's writes."""

from typing import TYPE_CHECKING, ClassVar

from kvctl.errors import ClusterUnreachableError
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice, Hint
from kvctl_node.errors import IndeterminateError, StoreError

if TYPE_CHECKING:
    from kvctl.client.batch_protocols import BatchRequest

FAILURE_MARGIN = 10
"""How far consecutive unanswered writes may exceed the in-flight limit before a load aborts."""


class StalledError(Exception):
    """Raised to leave a batch without waiting for the writes that it has queued."""


class OutageDetector:
    """A count of consecutive failed writes, which aborts the load if it grows too large."""

    symptoms: ClassVar[tuple[type[StoreError], ...]] = (IndeterminateError,)
    """The errors that indicate an outage if many occur consecutively."""
    hint: Hint = Advice("check {} and {} for the cause", ("status",), ("faults",))

    def __init__(self, in_flight: int) -> None:
        self.consecutive_failures = 0
        """The number of consecutive writes that failed with one of `symptoms`."""
        self.error: ClusterUnreachableError | None = None
        """The error that aborts the load, once the store has become unreachable."""
        self._failures_max = in_flight + FAILURE_MARGIN

    def on_failure(self, error: StoreError) -> None:
        is_symptom = isinstance(error, self.symptoms)
        self.consecutive_failures = self.consecutive_failures + 1 if is_symptom else 0

    def is_stalled(self, failed: BatchRequest) -> bool:
        """Return whether to abandon the queued writes. Subclasses can override this hook."""
        return False

    def check(self, *, is_stalled: bool = False) -> None:
        """Set `error` if the failures so far amount to an outage."""
        if self.error is None and (is_stalled or self.consecutive_failures > self._failures_max):
            self.error = ClusterUnreachableError(
                "the store has stopped acknowledging writes", hint=self.hint
            )

    def raise_if_detected(self, indeterminate: int) -> None:
        """Raise `error`, or `IndeterminateError` if the load has indeterminate records."""
        if self.error is None:
            return
        if not indeterminate:
            raise self.error
        raise IndeterminateError(
            f"{self.error.message.rstrip('.')}; "
            f"{pluralize(indeterminate, 'record')} may or may not have been stored",
            hint=Advice.join("repeat the load when the nodes are reachable", self.error.advice),
        )
