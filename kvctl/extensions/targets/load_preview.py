"""The part of `load --dry-run` that counts the records an external store cannot hold."""

import time
from collections import Counter

from kvctl.extensions.targets.cassandra.ttl import PORTABLE_EXPIRY_MS_MAX, TTL_S_MAX
from kvctl.terminal.output import Output
from kvctl.text.plural import pluralize
from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord, quote_text
from kvctl_node.advice import Advice, Hint
from kvctl_node.causality.dvvset import ValueType

_SIBLINGS, _MIXED, _COUNTER, _SET, _INVALID = (
    "{} with siblings",
    "{} with siblings of different types",
    "{} with a counter",
    "{} with a set",
    "{} that cannot be read",
)
_LONG_TTL = "{} with a TTL of more than 20 years"
_EXPIRY_HINT = "lower the field `expires_ms`, or remove it to store the value permanently"
_HINTS: dict[str, Hint] = {
    _LONG_TTL: _EXPIRY_HINT,
    _SIBLINGS: Advice(
        "in the source cluster, list them with {} and run {} on each, or pass `--merge "
        "CMD` to merge them during the load",
        ("conflicts",),
        ("resolve", "KEY"),
    ),
    _MIXED: Advice(
        "in the source cluster, run {} on each; --merge does not apply", ("resolve", "KEY")
    ),
    _COUNTER: "to store each total as a plain value, rename the field `total` to `value`; "
    "`incr` is not available there",
    _SET: "to store each set as a JSON array, rename the field `elements` to `value`, and remove "
    "`enc`; `set add` is not available there",
}


class LoadPreview:
    """A count of the input's records, by the reason that `ExternalLoader` would reject them."""

    def __init__(self, *, has_merge: bool, is_cassandra: bool) -> None:
        self._records = 0
        self._has_merge = has_merge
        self._is_cassandra = is_cassandra
        self._late_expiries = 0
        self._first_late_expiry = ""
        self._expired = 0
        self._to_merge = 0
        self._rejected: Counter[str] = Counter()
        """The number of rejected records, by message template."""
        self._first: dict[str, InputEntry] = {}

    @property
    def rejected(self) -> int:
        """The number of records that a load would reject."""
        return self._rejected.total()

    def add(self, entry: InputEntry) -> None:
        self._records += 1
        if not isinstance(entry.record, LoadedRecord):
            self._reject(_INVALID, entry)
            return
        record = entry.record.without_expired(time.time() * 1000)
        if record is None:
            self._expired += 1
        elif len(set(record.types)) > 1:
            self._reject(_MIXED, entry)
        elif record.types:
            self._reject(_SET if ValueType.SET in record.types else _COUNTER, entry)
        elif len(record.versions) > 1 and self._has_merge:
            self._to_merge += 1
        elif len(record.versions) > 1:
            self._reject(_SIBLINGS, entry)
        elif self._is_cassandra and record.expires_ms:
            self._check_expiry(entry, record)

    def _check_expiry(self, entry: InputEntry, record: LoadedRecord) -> None:
        expires_ms = record.expires_ms[0] or 0
        if expires_ms > (time.time() + TTL_S_MAX) * 1000:
            self._reject(_LONG_TTL, entry)
        elif expires_ms > PORTABLE_EXPIRY_MS_MAX:
            if not self._late_expiries:
                self._first_late_expiry = f"line {entry.line}: key {quote_text(record.key)}"
            self._late_expiries += 1

    def _reject(self, reason: str, entry: InputEntry) -> None:
        self._rejected[reason] += 1
        self._first.setdefault(reason, entry)

    def report(self, out: Output) -> None:
        """Print a warning for each reason, and then the totals, all to stderr."""
        for reason, count in self._rejected.items():
            line, _, record = self._first[reason]
            if isinstance(record, LoadedRecord):
                example, hint = f"key {quote_text(record.key)}", _HINTS[reason]
            else:
                example, hint = record.message, record.advice
            records = reason.format(pluralize(count, "record"))
            out.warn(f"would reject {records}, first on line {line}: {example}", hint)
        if self._late_expiries:
            out.warn(
                f"Cassandra may reject {pluralize(self._late_expiries, 'record')} with an expiry "
                f"after 2038-01-19, first on {self._first_late_expiry}",
                "unless the cluster runs Cassandra 5.0 or later with `storage_compatibility_mode: "
                f"NONE`, {_EXPIRY_HINT}",
            )
        parts = [
            f"read {pluralize(self._records, 'record')}",
            f"{self.rejected:,} would be rejected",
        ]
        if self._to_merge:
            parts.append(f"{self._to_merge:,} would go to --merge, which was not run")
        if self._expired:
            parts.append(f"{self._expired:,} expired")
        out.note(f"dry run: {', '.join(parts)}")
