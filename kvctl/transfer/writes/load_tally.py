"""The outcomes of a load or a restore: a count of each, and the reasons for the failures."""

import re
from collections.abc import Callable

from kvctl.errors import ClusterUnreachableError
from kvctl.text.durations import format_duration
from kvctl.text.plural import pluralize
from kvctl.text.problem_summary import ProblemSummary
from kvctl.transfer.formats.reader_types import quote_text
from kvctl.transfer.writes.repeated_keys import RepeatedKeys
from kvctl_node.errors import IndeterminateError, StoreError

REPORTED_REJECTIONS_MAX = 20
"""The maximum number of `on_rejection` calls. `FailureLog.problems` still counts every failure."""
_DETAILS = re.compile(r"""(?<!\w)['"].*['"]|0x[0-9a-f]+|\d+""")
"""The parts of a message that vary between failures with the same cause."""

OnRejection = Callable[[int, str, StoreError], None]
"""A callback that receives a failed record's line number, its key if known, and the error."""


class FailureLog:
    """The failed records, grouped by cause. The first few are also passed to a callback."""

    def __init__(self, on_rejection: OnRejection) -> None:
        self.problems = ProblemSummary()
        self.hints: dict[str, None] = {}
        """The distinct hints for `problems`, in order."""
        self._on_rejection = on_rejection
        self._reported = 0
        self._indeterminate_messages: set[str] = set()
        """The messages already reported for indeterminate writes, so that each appears once."""

    def add(self, number: int, key: str, error: StoreError) -> None:
        message = f"{error.message} (at key {quote_text(key)})" if key else error.message
        is_new = self.problems.add(number, message, cause=_DETAILS.sub("", error.message))
        if is_new and error.hint:
            self.hints[error.hint] = None
        if isinstance(error, IndeterminateError):
            if error.message in self._indeterminate_messages:
                return
            self._indeterminate_messages.add(error.message)
        if self._reported < REPORTED_REJECTIONS_MAX:
            self._reported += 1
            self._on_rejection(number, key, error)


class LoadTally:
    """The number of records with each outcome."""

    def __init__(self, on_rejection: OnRejection = lambda number, key, error: None) -> None:
        self.loaded = 0
        """The number of records whose versions were all acknowledged."""
        self.rejected = 0
        self.indeterminate = 0
        self.expired = 0
        """The number of records that were skipped because all of their values had expired."""
        self.converted = 0
        """The number of loaded counters that became integers in linearizable keys."""
        self.replaced: int | None = None
        """The number of loaded records that overwrote an earlier record of the same input."""
        self.mismatched = 0
        """The number of keys for which verification read back a different value."""
        self.seconds = 0.0
        """The time spent sending the records."""
        self.repeated_keys = RepeatedKeys()
        self.failures = FailureLog(on_rejection)

    def count_loaded(self, key: str, *, is_converted: bool = False) -> None:
        self.loaded += 1
        self.converted += is_converted
        self.repeated_keys.add(key)

    def count_failed(self, number: int, key: str, error: StoreError) -> None:
        """Count and report a record that was not stored, or may not have been."""
        if isinstance(error, IndeterminateError):
            self.indeterminate += 1
        else:
            self.rejected += 1
        if not isinstance(error, ClusterUnreachableError):  # The load ends by raising that one.
            self.failures.add(number, key, error)

    def close(self, records: int, seconds: float) -> None:
        """Complete the counts of a load that has read this many records.

        An exception abandons the writes in flight, so any uncounted record is indeterminate.
        """
        self.replaced = self.repeated_keys.finish()
        self.seconds = seconds
        self.indeterminate = records - self.loaded - self.rejected - self.expired

    def counts(self) -> dict[str, int]:
        """Return the counts under the names that they have in JSON output."""
        return {
            "loaded": self.loaded,
            "refused": self.rejected,
            "indeterminate": self.indeterminate,
            "expired": self.expired,
        }

    def summary(self) -> str:
        """Return the counts and the duration as a status line."""
        records = "1 record" if self.loaded == 1 else f"{self.loaded} records"
        parts = [f"{records} loaded in {format_duration(max(self.seconds, 0.001))}"]
        if self.replaced:
            parts.append(f"{self.replaced} replaced an earlier record with the same key")
        if self.converted:
            counters = pluralize(self.converted, "counter")
            parts.append(f"{counters} converted to the integer value of a linearizable key")
        if self.expired:
            parts.append(f"{self.expired} expired (skipped)")
        if self.rejected:
            parts.append(f"{self.rejected} rejected")
        if self.indeterminate:
            parts.append(f"{self.indeterminate} may or may not have been stored (load them again)")
        return ", ".join(parts)
