"""The lines of a history, and the operations and faults that they describe.

Each client operation is recorded as an invocation and a completion:

    {"index":6,"process":2,"type":"invoke","f":"write","key":"k1","value":"2.1","time":41250000}
    {"index":9,"process":2,"type":"ok","f":"write","key":"k1","value":"2.1","time":43810000}

The format and its semantics are Jepsen's. `ok` means that the operation took effect, `fail` that it
definitely did not, and `info` that the outcome is unknown and it may still take effect at any later
time. A process runs one operation at a time. After an `info`, the process ends and its client
continues under a new process number.

Lines of the `nemesis` process describe faults; see `Fault`.
"""

from enum import Enum, StrEnum
from typing import Any

import msgspec

from kvctl.schemas.history import HistoryLine

NEMESIS = "nemesis"
"""The process that injects faults."""
DISPLAYED_ELEMENTS_MAX = 8
"""The maximum number of list elements that `format_value` includes."""


class Outcome(StrEnum):
    """The outcome of an operation, as Jepsen defines it.

    `OK` means that the operation took effect, and `FAIL` that it definitely did not. `INFO` means
    that it is indeterminate: it may take effect at any time after its invocation, or never. An
    operation without a completion has the outcome `INFO`.
    """

    OK = "ok"
    FAIL = "fail"
    INFO = "info"


def parse_line(fields: Any, position: int) -> HistoryLine:
    """Convert the fields that another tool wrote to the line at `position` in the history.

    The conversion is lenient because data frames write integers as floats and missing fields as
    null, and some tools omit the index and time. Raise `msgspec.ValidationError` if the fields are
    invalid.
    """
    if not isinstance(fields, dict):
        raise msgspec.ValidationError("expected an object")
    present = {name: value for name, value in fields.items() if value is not None}
    key = _int_if_integral(present.get("key"))
    complete = {
        "index": position,
        "time": position,
        "value": None,
        **present,
        "key": None if key is None else str(key),
    }
    return msgspec.convert(complete, HistoryLine, strict=False)


class Operation(msgspec.Struct, frozen=True):
    """An invocation paired with its completion. Instances are immutable.

    `str(operation)` returns a description such as `process 3 write 3.7 (ok)`.
    """

    process: int | str
    """The client process that ran the operation."""
    f: str
    """The operation name: read, write, delete, cas, add, remove or append."""
    key: str | None
    """The key, or None in a single-key history."""
    value: Any
    """The value in the completion if the outcome is `ok`, and in the invocation otherwise.

    Lists, sets and maps are converted to tuples, and booleans to enum members that differ from 1
    and 0.
    """
    outcome: Outcome
    """Whether the operation succeeded, failed or is indeterminate."""
    invoked: int
    """The history index of the invocation, which also identifies the operation."""
    completed: int | None
    """The history index of the completion, or None if the operation is indeterminate."""
    invoked_ns: int = 0
    """The time of the invocation, in nanoseconds since the start of the run."""
    completed_ns: int | None = None
    """The time of the completion, whatever the outcome, or None if no completion was recorded."""
    siblings: tuple[Any, ...] | None = None
    """All values, if a read returned several. A None element is a tombstone."""
    saw: tuple[Any, ...] | None = None
    """The values that this write supersedes: () for a blind write, None for the current value."""
    node: str | None = None
    """The node that coordinated the request, if known."""
    replicas: tuple[str, ...] | None = None
    """The replicas that acknowledged the write or responded to the read, if known."""
    final: bool = False
    """Whether this is a final read, made after all faults ended and the store converged."""
    error: str | None = None
    """The error message in the completion, if any."""
    transaction: int | None = None
    """For a step of a multi-step transaction, the position at which the transaction began."""
    found: tuple[Any] | None = None
    """For a `cas` whose condition failed, the value that the store reported, as a 1-tuple."""

    def precedes(self, other: Operation) -> bool:
        """Return whether this operation completed before the `other` operation was invoked.

        An indeterminate operation precedes no other operation.
        """
        return self.completed is not None and self.completed < other.invoked

    @property
    def shown(self) -> str:
        """The value or siblings formatted for display, with long lists truncated."""
        return format_value(self.siblings if self.siblings is not None else self.value)

    def __str__(self) -> str:
        """Return a description such as `process 3 write 3.7 (ok)`."""
        action = self.f if self.f == "delete" else f"{self.f} {self.shown}"
        return f"process {self.process} {action} ({self.outcome})"


class FaultNote(msgspec.Struct, frozen=True):
    """The `value` of a nemesis line that `kvctl check` wrote.

    A fault starts with `{"id": 3, "what": "n1", "phase": "begin"}` and ends with
    `"phase": "end", "hits": 12`. After the last fault, `{"settled": true, "seconds": 1.4}` records
    convergence. With `"settled": false`, `"disturbed": true` means that something outside the run
    broke or stopped the store.
    """

    id: int | str | None = None
    what: str = ""
    phase: str = ""
    hits: int = 0
    settled: bool = False
    disturbed: bool = False
    seconds: float = 0.0


def parse_fault_note(line: HistoryLine) -> FaultNote | None:
    """Return the note in a nemesis line, or None for a client's line or another tool's format.

    Raise `msgspec.ValidationError` if the note is malformed.
    """
    is_ours = isinstance(line.value, dict) and line.value.keys() & {"id", "settled"}
    return msgspec.convert(line.value, FaultNote) if line.process == NEMESIS and is_ours else None


class Fault(msgspec.Struct, frozen=True):
    """An injected fault, built from the nemesis lines for its start and its end."""

    kind: str
    """The kind of fault, such as `kill` or `partition`."""
    what: str
    """The affected nodes or links."""
    began_ns: int
    """The start time, in nanoseconds since the start of the run."""
    ended_ns: int | None
    """The end time, or None if the fault lasted until the end of the history."""
    error: str | None
    """The reason that the fault had no effect, or that a step of it was skipped, if known."""
    hits: int
    """The number of messages or processes that the fault affected."""


def describe_key_and_time(operation: Operation) -> str:
    """Return a suffix such as ` (key k, at 1.250 s)`, without what the history lacks."""
    details = [] if operation.key is None else [f"key {operation.key}"]
    # An entry without a time has its position instead.
    if operation.completed_ns and operation.completed_ns != operation.completed:
        details.append(f"at {operation.completed_ns / 1e9:.3f} s")
    return f" ({', '.join(details)})" if details else ""


def format_value(value: Any) -> str:
    """Format a value for display. None becomes `nothing`, and a long list is truncated."""
    if value is None:
        return "nothing"
    if isinstance(value, tuple | list):
        parts = [format_value(item) for item in value[:DISPLAYED_ELEMENTS_MAX]]
        if len(value) > DISPLAYED_ELEMENTS_MAX:
            parts.append(f"and {len(value) - DISPLAYED_ELEMENTS_MAX} more")
        return "[" + ", ".join(parts) + "]"
    return str(value)


class Truth(Enum):
    """A boolean that, unlike Python's `True` and `False`, is not equal to 1 or 0."""

    TRUE = "true"
    FALSE = "false"

    def __str__(self) -> str:
        return self.value


def freeze_value(value: Any) -> Any:
    """Return a hashable form of `value`, with lists, sets and maps converted to tuples."""
    if isinstance(value, bool):
        return Truth.TRUE if value else Truth.FALSE
    if isinstance(value, list | tuple):
        return tuple(freeze_value(item) for item in value)
    if isinstance(value, dict):
        return freeze_value(set(freeze_value(list(value.items()))))
    if isinstance(value, set | frozenset):
        return tuple(sorted((freeze_value(item) for item in value), key=repr))
    return _int_if_integral(value)


def _int_if_integral(value: Any) -> Any:
    """Convert a float such as 3.0 to an int, and return any other value unchanged."""
    return int(value) if isinstance(value, float) and value.is_integer() else value
